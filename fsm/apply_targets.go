package fsm

import (
	"cmp"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
)

var noSight = unique.Make(sight{})

func (c *SetTargets) apply(a *applier) any {
	if r := a.stale(); r != nil {
		return r
	}
	r := a.s.mutRun(c.Run)
	if r == nil {
		return refuseRun(c.Run)
	}
	if r.State != saltpeter.RunClaimed || r.UsedAttempt != "" && r.UsedAttempt == c.Attempt {
		return Done{} // a complete list was first, or the run was ended
	}
	if by := a.s.heldBy(r); by != nil {
		return refuse(saltpeter.CodeConflict, "%s waits for the end of %s", r.ID, by.ID)
	}
	draft := targetDraft{Attempt: c.Attempt}
	if c.Part != 0 && r.draft != nil {
		draft = *r.draft
	}
	if draft.Attempt != c.Attempt || c.Part < 0 || draft.Next < c.Part {
		return refuse(saltpeter.CodeConflict, "part %d of the targets of %s without the parts before it", c.Part, r.ID)
	}
	if draft.Next == c.Part {
		down := make([]bool, len(c.Machines))
		for _, i := range c.Down {
			if i >= 0 && i < len(down) {
				down[i] = true
			}
		}
		draft.Machines = slices.Concat(draft.Machines, c.Machines)
		draft.Down = slices.Concat(draft.Down, down)
		draft.Next++
	}
	r.draft = &draft
	if c.Last && (!a.s.replacesByMachine(r) || a.replaceOnMachines(r)) {
		a.takeTargets(r)
	}
	return Done{}
}

// takeTargets decides who of the complete list is a target: who is under maintenance or not up is recorded with that
// outcome, and so is who was asked for by name and did not match; of the others the first number_of_targets are taken, or all where
// somebody named them. Who is not up is left out where number_of_targets others were found.
func (a *applier) takeTargets(r *run) {
	draft := r.draft
	def := a.s.definition(r.Digest).job
	limit := def.NumberOfTargets
	if len(r.Machines) > 0 {
		limit = 0
	}
	again := r.Attempt != nil && len(r.Attempt.Instead) > 0
	if again {
		limit = len(r.Attempt.Instead)
		a.drawOrder(r, draft, def.Retry.Lost)
	}
	r.draft, r.UsedAttempt = nil, ""
	r.State = saltpeter.RunRunning
	seen := make(map[string]bool, len(draft.Machines))
	list := make([]target, 0, len(draft.Machines))
	var busy map[unique.Handle[string]]string
	if !def.AllowOverlap && (def.Overlap == saltpeter.OverlapMachine || a.s.follows(CodeRules3)) {
		a.endOvertakenRetries(r, draft.Machines)
		busy = a.s.busyWith(r)
	}
	r.AllTaken = !again
	for i, name := range draft.Machines {
		if seen[name] {
			continue
		}
		seen[name] = true
		t := a.newTarget(name, draft.Down[i])
		if run := busy[t.machine]; run != "" && !t.State.LeftOut() {
			t.State, t.Code, t.Ended, t.Text = saltpeter.Overlapping, 0, a.env.Millis, run+" still goes on here"
		}
		if t.State.LeftOut() {
			t.State = a.s.skippedState(r, name, t.State)
			t.Code = int32(t.State.Code())
		}
		switch {
		case t.State.Final():
			r.AllTaken = false
		case limit > 0 && r.Taken >= limit:
			r.AllTaken = false
			continue
		default:
			r.Taken++
		}
		list = append(list, t)
	}
	if r.Taken > 0 && r.Taken == limit {
		list = slices.DeleteFunc(list, func(t target) bool { return t.State == saltpeter.Unreachable || t.State == saltpeter.Overlapping })
	}
	missing := r.Machines
	if again && len(list) == 0 {
		missing = r.Attempt.Instead
	}
	for _, name := range missing {
		if !seen[name] {
			seen[name] = true
			t := bareTarget(name)
			t.State, t.Code, t.Ended = saltpeter.NotStarted, int32(saltpeter.NotStarted.Code()), a.env.Millis
			t.Text = notMatched
			if a.s.isRetryOfEditedJob(r) { // the edit has removed the machine
				t.State, t.Code = saltpeter.Unmatched, 0
			}
			list = append(list, t)
		}
	}
	r.BatchSize = def.Batch.Of(r.Taken)
	if a.s.delaysLaunches(r) {
		r.Splay = new(saltpeter.SplayProgress)
		sortBySplay(list, def, r.BatchSize)
	}
	r.setTargets(list)
	if a.s.follows(CodeRules2) {
		r.Down = int(r.Counts[saltpeter.Unreachable])
	}
	if len(list) > 0 {
		a.s.named -= len(r.names())
	}
	a.s.targets += len(list)
	for i := range r.size() {
		a.s.noteResult(r, r.at(i))
		a.outcomeEvents(r, i)
	}
	a.enterLines(r, 0)
	a.touch(r.Num)
	a.finishIfDone(r)
}

func bareTarget(name string) target {
	return target{machine: unique.Make(name), sight: noSight, progress: progress{Batch: -1, NextSeq: 1}}
}

// newTarget makes a target of a machine that matched: waiting, or with the outcome that it has by that already.
func (a *applier) newTarget(name string, down bool) target {
	t := bareTarget(name)
	if w := a.s.windows.activeForMachine(name, a.env.Millis); w != nil {
		t.State, t.Ended, t.Text = saltpeter.InMaintenance, a.env.Millis, describeWindow(w)
	} else if down {
		t.State, t.Code, t.Ended = saltpeter.Unreachable, int32(saltpeter.Unreachable.Code()), a.env.Millis
		t.Text = "did not answer the ping before the launch"
	}
	return t
}

// outcomeEvents tells of a target that ended before it was launched.
func (a *applier) outcomeEvents(r *run, i uint32) {
	t := r.at(i)
	switch {
	case t.State == saltpeter.InMaintenance:
		a.targetEvent(r, i, saltpeter.Event{Type: saltpeter.EventMachineMaintenance, Text: t.Text})
	case t.State.Final():
		a.resultEvent(r, i, false)
	}
}

// resultEvent tells a target's outcome, again if it took the place of an assumed one.
func (a *applier) resultEvent(r *run, i uint32, again bool) {
	t := r.at(i)
	a.targetEvent(r, i, saltpeter.Event{Type: saltpeter.EventMachineResult, Code: int(t.Code), State: t.State.String(), Text: t.Text,
		Again: again, Stored: t.Stored, LeftOut: t.LeftOut})
}

func (c *LaunchBatch) apply(a *applier) any { return a.launchBatch(c.Run, c.Batch, false) }

func (c *ExecuteBatch) apply(a *applier) any { return a.launchBatch(c.Run, c.Batch, true) }

// launchBatch launches a run's next batch; granted says that this is the grant, too.
func (a *applier) launchBatch(run uint64, batch int, granted bool) any {
	if refusal := a.stale(); refusal != nil {
		return refusal
	}
	s := a.s
	r := s.mutRun(run)
	switch {
	case r == nil:
		return refuseRun(run)
	case batch >= 0 && batch < len(r.Batches): // again
		r.unpack()
		return BatchLaunched{Launch: launchOf(r, batch)}
	case r.State != saltpeter.RunRunning:
		return BatchLaunched{}
	case batch != len(r.Batches) || !s.mayLaunch(r):
		return refuse(saltpeter.CodeConflict, "batch %d of %s is not next", batch, r.ID)
	}
	a.advanceSplay(r)
	if batch > 0 {
		a.stopAfterFailures(r)
	}
	picked := a.pickBatch(r)
	if len(picked) == 0 {
		isAllLeftOut := r.Counts.LeftOut() == r.Counts.Total()
		if r.Text == "" && batch == 0 && isAllLeftOut && s.follows(CodeRules5) {
			r.Text = "its machines came under maintenance while they waited"
		}
		a.finishIfDone(r)
		return BatchLaunched{}
	}
	s.LastLaunch = max(s.LastLaunch+1, saltpeter.LaunchID(a.env.Millis*1000))
	s.runs.launches.Set(int64(s.LastLaunch), r.Num)
	// Views share the slice: a new element lies beyond their length.
	r.Batches = append(r.Batches, saltpeter.RunBatch{Launch: s.LastLaunch, Millis: a.env.Millis, Targets: picked})
	for _, i := range picked {
		a.move(r, i, saltpeter.Launched).Batch = int32(batch)
		if granted {
			a.grantExecution(r, i)
		}
		a.targetEvent(r, i, saltpeter.Event{Type: saltpeter.EventMachineStarted})
	}
	if r.StartedMillis == 0 {
		r.StartedMillis = a.env.Millis
	}
	return BatchLaunched{Launch: launchOf(r, batch)}
}

// grantExecution grants a start that no wrapper asks for.
func (a *applier) grantExecution(r *run, i uint32) {
	t := a.move(r, i, saltpeter.Granted)
	nonce := saltpeter.ExecutionNonce(r.Batches[t.Batch].Launch)
	t.nonce, t.Granted = &nonce, a.env.Millis
}

// pickBatch gives the next waiting targets; those that are under maintenance by now end so. What finds no place at a resource goes on waiting. If none
// has started yet, what keeps the job from starting by now keeps it too.
func (a *applier) pickBatch(r *run) []uint32 {
	picked := make([]uint32, 0, max(0, min(r.BatchSize, int(r.size()-r.cursor))))
	room, why := a.s.roomFor(r), a.explainDroppedRun(r)
	held := false // a target goes on waiting, and the cursor stays there
	end := r.dueEnd()
	if why != "" {
		end = r.size()
	}
	for i := r.cursor; i < end && len(picked) < r.BatchSize; i++ {
		switch t := r.at(i); {
		case t.State != saltpeter.Waiting, a.skipUnderMaintenance(r, i, why):
		case room.takes(t.machine.Value(), len(picked)):
			picked = append(picked, i)
		default:
			held = true
		}
		if !held {
			r.cursor = i + 1
		}
	}
	return picked
}

// explainDroppedRun returns why a run that has waited for its first resource may no longer start, or "" if it may.
// It also records that reason with the run.
func (a *applier) explainDroppedRun(r *run) string {
	if len(a.s.usesOf(r)) == 0 || len(r.Batches) > 0 {
		return ""
	}
	why := a.needless(a.s.mutJob(r.Job), r)
	if why != "" && a.s.follows(CodeRules5) {
		r.Text = why // otherwise the run would blame a maintenance of its machines
	}
	return why
}

// skipUnderMaintenance ends a waiting target if its machine is under maintenance, or if runReason, the result of
// explainDroppedRun, is set. It reports whether it did.
func (a *applier) skipUnderMaintenance(r *run, i uint32, runReason string) bool {
	machine, why := r.at(i).machine.Value(), runReason
	if why == "" {
		w := a.s.windows.activeForMachine(machine, a.env.Millis)
		if w == nil {
			return false
		}
		why = describeWindow(w)
	}
	r.AllTaken = false
	a.end(r, i, ending{state: a.s.skippedState(r, machine, saltpeter.InMaintenance), text: why})
	return true
}

func launchOf(r *run, batch int) *saltpeter.Launch {
	b := r.Batches[batch]
	l := &saltpeter.Launch{ID: b.Launch, Run: r.Num, RunID: r.ID, Job: r.Job, Targets: b.Targets,
		Variables:  r.Variables(),
		AllMatched: r.AllTaken && len(r.Machines) == 0 && len(b.Targets) == int(r.size())}
	for _, i := range b.Targets {
		l.Machines = append(l.Machines, r.at(i).machine.Value())
	}
	return l
}

func (c *EndTargets) apply(a *applier) any {
	if refusal := a.stale(); refusal != nil {
		return refusal
	}
	r := a.s.mutRun(c.Run)
	if r == nil {
		return refuseRun(c.Run)
	}
	// Since Rules5, a machine that maintenance keeps from starting doesn't fail for missing start_within.
	maySkip, runReason := a.s.follows(CodeRules5) && r.State == saltpeter.RunRunning, ""
	if maySkip {
		runReason = a.explainDroppedRun(r)
	}
	for _, e := range c.Ends {
		switch {
		case e.Target >= r.size() || r.at(e.Target).State != e.From:
		case maySkip && e.From == saltpeter.Waiting && a.skipUnderMaintenance(r, e.Target, runReason):
		case maySilence(e.From, e.State), e.From == saltpeter.Launched && e.State == saltpeter.Unmatched && a.s.follows(CodeRules2), mayForce(r.at(e.Target), e.State):
			a.end(r, e.Target, ending{state: e.State, text: e.Text, assumed: mayRun(e.From)})
		case e.State == saltpeter.Failed && a.s.mayBeRestarted(r.at(e.Target)):
			a.endRestarted(r, e.Target, e.Text)
		case e.From == e.State && r.at(e.Target).has(flagBack): // its winner came back and is silent again
			a.setBack(r, r.mutAt(e.Target), false)
		}
	}
	a.finishIfDone(r)
	return Done{}
}

// maySilence says which outcomes may rest on silence: 254 or 255 before the grant, always 253 after it.
func maySilence(from, to saltpeter.TargetState) bool {
	switch from {
	case saltpeter.Waiting, saltpeter.Launched:
		return to == saltpeter.NotStarted || to == saltpeter.Unreachable
	case saltpeter.Granted, saltpeter.Started:
		return to == saltpeter.Lost
	default:
		return false
	}
}

// mayRun reports whether the command may run, or have run, on a machine that is silent in a state. What follows from its silence is
// assumed then; else it is confirmed by the replicated state itself: no start was granted, and none will be.
func mayRun(from saltpeter.TargetState) bool {
	return from == saltpeter.Granted || from == saltpeter.Started
}

// mayForce says which outcomes besides the loss may be assumed of a command that Salt alone runs: no wrapper is there that would end
// it and say so.
func mayForce(t *target, to saltpeter.TargetState) bool {
	if t.nonce == nil || !t.nonce.OfExecution() {
		return false
	}
	switch to {
	case saltpeter.TimedOut:
		return t.State == saltpeter.Started
	case saltpeter.Killed:
		return t.has(flagKilling) && (t.State == saltpeter.Granted || t.State == saltpeter.Started)
	default:
		return false
	}
}

func (c *EndRun) apply(a *applier) any {
	if refusal := a.stale(); refusal != nil {
		return refusal
	}
	r := a.s.mutRun(c.Run)
	if r == nil {
		return refuseRun(c.Run)
	}
	if r.State != saltpeter.RunClaimed || c.State != saltpeter.RunLaunchFailed && c.State != saltpeter.RunNoTargets {
		return Done{}
	}
	if a.s.follows(CodeRules5) && a.s.heldBy(r) != nil { // a queued start has missed start_within
		if why := a.needless(a.s.mutJob(r.Job), r); why != "" {
			a.endWaiting(r, why)
			return Done{}
		}
	}
	r.Text = c.Text
	if c.State == saltpeter.RunLaunchFailed {
		a.runEvent(r, saltpeter.Event{Type: saltpeter.EventLauncherError, Text: c.Text})
	}
	a.finish(r, c.State)
	return Done{}
}

func (c *Kill) apply(a *applier) any {
	r := a.s.mutRun(c.Run)
	if r == nil {
		return refuseRun(c.Run)
	}
	if refusal := a.outside("job "+r.Job, r.Group); refusal != nil {
		return refusal
	}
	which, refusal := r.selectTargets(c.Machines)
	if refusal != nil {
		return refusal
	}
	by := cmp.Or(a.env.Actor, "somebody")
	retry := r.awaitsRetry() && len(c.Machines) == 0 // that is ended, too
	if r.State.Final() && !retry && !a.killable(r, which) && (r.KilledBy != by || r.KilledMillis != a.env.Millis) {
		return refuse(saltpeter.CodeConflict, "run %s is finished (%s)", r.ID, r.State)
	}
	if len(c.Machines) == 0 && r.KilledBy == "" {
		r.KilledBy, r.KilledMillis = by, a.env.Millis
		a.runEvent(r, saltpeter.Event{Type: saltpeter.EventRunKilled, Actor: by})
	}
	if retry {
		a.dropRetry(r, "killed by "+by)
	}
	taken := a.kill(r, which, by)
	a.touch(r.Num)
	if r.State == saltpeter.RunClaimed {
		a.finish(r, saltpeter.RunKilled)
	}
	a.finishIfDone(r)
	if r.State.Final() && r.State != saltpeter.RunLaunchFailed { // a late kill counts as one that came in time
		a.reassess(r)
	}
	return taken
}

// killable reports whether a kill of these targets of a finished run has anything to do: a winner that was lost may still
// run. A kill that comes again counts too: it is to give the same answer.
func (a *applier) killable(r *run, which []uint32) bool {
	return slices.ContainsFunc(which, func(i uint32) bool { return r.at(i).nonce != nil || a.killedNow(r.at(i)) })
}

// killedNow reports whether this command, now or when it came first, ended a target before its start.
func (a *applier) killedNow(t *target) bool {
	return t.State == saltpeter.Killed && t.Granted == 0 && t.Ended == a.env.Millis
}

// kill ends the targets that are not granted and flags the others.
func (a *applier) kill(r *run, which []uint32, by string) KillTaken {
	var taken KillTaken
	for _, i := range which {
		if t := r.at(i); t.State == saltpeter.Waiting || t.State == saltpeter.Launched {
			a.end(r, i, ending{state: saltpeter.Killed, text: "killed before it was started, by " + by})
		}
		switch t := r.at(i); {
		case a.killedNow(t):
			taken.Ended++
		case t.nonce != nil: // granted, started, or lost and perhaps still running
			r.mutAt(i).Flags |= flagKilling
			a.changed.Kills = append(a.changed.Kills, saltpeter.TargetRef{Run: r.Num, Target: i})
			taken.Pending++
		}
	}
	return taken
}

// selectTargets gives the positions of the machines, of all for none.
func (r *run) selectTargets(machines []string) ([]uint32, *Refusal) {
	var which []uint32
	if len(machines) == 0 {
		for i := range r.size() {
			which = append(which, i)
		}
		return which, nil
	}
	for _, m := range machines {
		i, ok := r.find(m)
		if !ok {
			return nil, refuse(saltpeter.CodeNotFound, "machine %q is not a target of %s", m, r.ID)
		}
		which = append(which, i)
	}
	return which, nil
}

func refuseRun(num uint64) *Refusal {
	return refuse(saltpeter.CodeNotFound, "run number %d is not in the record", num)
}
