package untidy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/app/alerts"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file simulates the scheduler and the wrappers. It proposes the commands that they would propose.

const (
	misfireGrace = 2 * time.Minute
	lostAfter    = time.Minute
	noLimit      = 1000
)

// run connects a run of the product with its attempt in the history.
type run struct {
	*attempt
	num      uint64
	job      *jobHistory
	start    *start
	seen     *model.Run // the run when it was last observed
	wrappers []*wrapper // those that have not delivered their results
}

// wrapper runs one command on a machine.
type wrapper struct {
	ref      model.TargetRef
	machine  *machine
	command  *period // its end is in the future while the command runs
	code     int
	cause    model.EndCause
	lastSeen instant
	isLost   bool
	rebooted bool
}

// unansweredLaunch is a launch on a machine that is off.
type unansweredLaunch struct {
	ref      model.TargetRef
	deadline instant
}

func (w *world) expireUnansweredLaunches() {
	for len(w.unanswered) > 0 && w.unanswered[0].deadline <= w.now {
		w.endTarget(w.unanswered[0].ref, model.Launched, model.Unreachable, nil)
		w.unanswered = w.unanswered[1:]
	}
}

// lead does everything that is due, except for reports.
func (w *world) lead() {
	for _, r := range slices.Clone(w.active) {
		r.wrappers = slices.DeleteFunc(r.wrappers, func(wr *wrapper) bool { return w.stepWrapper(r, wr) })
	}
	w.expireUnansweredLaunches()
	w.claimTicks()

	nowMillis := w.wall().UnixMilli()
	if due, _ := w.store.View().DueRetries(nowMillis, noLimit); len(due) > 0 {
		w.mustApply(&fsm.RetryRuns{Runs: due})
	}
	w.store.View().CatchUpCandidates(nowMillis, func(job string, machines []string) {
		machines = slices.DeleteFunc(machines, func(name string) bool { return w.machines[name].isOff(w.now) })
		if len(machines) > 0 {
			w.apply(&fsm.CatchUp{Job: job, Machines: machines}, nil)
		}
	})

	for _, r := range slices.Clone(w.active) {
		w.advanceRun(r)
	}
	w.active = slices.DeleteFunc(w.active, func(r *run) bool { return r.ended != never && len(r.wrappers) == 0 })
}

// report marks late runs, proposes the reports that are due, and delivers the messages.
func (w *world) report() {
	if command := alerts.OverdueRuns(w.store.View(), w.wall()); command != nil {
		w.mustApply(command)
	}
	// The real leader looks twenty times in each step, so one report can follow another at once.
	for range 3 {
		command := alerts.DueReports(w.store.View(), w.wall())
		if command == nil || !w.store.View().RulesActive(fsm.CodeRules6) { // older rules raise alerts by themselves
			break
		}
		w.mustApply(command)
	}
	w.deliver()
}

func (w *world) claimTicks() {
	from, until := w.tickedUntil, min(w.now, w.ticksEnd)
	w.tickedUntil = until
	for _, job := range w.jobs {
		every := job.keysAt(w.now).every
		if every == 0 || job.keysAt(w.now).isRemoved {
			continue
		}
		for due := from.Truncate(every) + every; due <= until; due += every {
			w.claimTick(job, due)
		}
	}
}

func (w *world) claimTick(job *jobHistory, due instant) {
	status, _ := w.store.View().Job(job.name)
	claim := model.Claim{
		Job: job.name, Digest: status.Digest, Tick: origin.Add(due).Unix(), Cause: model.CauseTick,
	}
	if w.now-due > misfireGrace {
		claim.Skip = model.SkipMissed
	}
	startsBefore := len(job.starts)
	w.mustApply(&fsm.ClaimRuns{Claims: []model.Claim{claim}})

	switch {
	case claim.Skip != 0:
		job.missed = append(job.missed, w.now)
		w.note(job.name, "the start at %s was missed", formatInstant(due))
	case len(job.starts) == startsBefore:
		job.ticks = append(job.ticks, tick{at: w.now, lostCommand: w.onlyLostCommand(job)})
		w.note(job.name, "the start is skipped")
	default:
		job.ticks = append(job.ticks, tick{at: w.now, start: job.starts[startsBefore]})
	}
}

// onlyLostCommand returns the job's command on a lost machine, or nil if the job has anything else in progress.
func (w *world) onlyLostCommand(job *jobHistory) (command *period) {
	for _, r := range w.active {
		if r.job != job {
			continue
		}
		if r.ended == never || slices.ContainsFunc(r.wrappers, func(wr *wrapper) bool { return !wr.isLost }) {
			return nil
		}
		for _, wr := range r.wrappers {
			command = wr.command
		}
	}
	return command
}

// advanceRun sets the run's machines, or launches its next batch.
func (w *world) advanceRun(r *run) {
	if r.seen.State == model.RunClaimed && w.store.View().BlockingRun(r.num) == nil && w.chance(80) {
		w.matchMachines(r)
	}
	counts := r.seen.Counts
	if r.seen.State != model.RunRunning || counts[model.Waiting] != uint32(counts.Unfinished()) {
		return
	}

	var launch *model.Launch
	w.apply(&fsm.LaunchBatch{Run: r.num, Batch: len(r.seen.Batches)}, func(result any) {
		launch = result.(fsm.BatchLaunched).Launch
	})
	if launch == nil {
		return
	}
	for i, name := range launch.Machines {
		w.startWrapper(r, launch.ID, model.TargetRef{Run: r.num, Target: launch.Targets[i]}, w.machines[name])
	}
}

func (w *world) matchMachines(r *run) {
	if r.keys.every > 0 && r.job.work == nil && w.chance(2) {
		w.apply(&fsm.EndRun{Run: r.num, State: model.RunLaunchFailed, Text: "Salt is down"}, func(any) {
			if len(r.seen.Machines) == 0 || len(r.start.attempts) > 1 {
				w.recordResult(r, wholeJob, failed)
				return
			}
			for _, name := range r.seen.Machines {
				w.recordResult(r, name, notStarted)
			}
		})
		return
	}

	// A queued run uses the job's latest definition.
	if definition, _ := w.store.View().Definition(r.seen.Digest); definition != nil {
		r.keys = r.job.keysOf(definition, r.keys)
	}
	machines := slices.Clone(r.keys.targets)
	if w.currentMachines != nil {
		machines = w.currentMachines()
	}
	needsPing := r.keys.batchSize > 0 || (r.keys.numberOfTargets > 0 && len(r.seen.Machines) == 0)
	if len(r.seen.Machines) > 0 {
		isUnmatched := func(name string) bool { return !slices.Contains(r.keys.targets, name) }
		machines = slices.DeleteFunc(slices.Clone(r.seen.Machines), isUnmatched)
	} else if needsPing {
		w.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
	}
	if len(machines) == 0 {
		w.apply(&fsm.EndRun{Run: r.num, State: model.RunNoTargets, Text: "no machine matches"}, func(any) {
			for _, name := range r.seen.Machines {
				w.recordResult(r, name, notTargeted)
			}
		})
		return
	}

	command := &fsm.SetTargets{Run: r.num, ListID: fmt.Sprint(w.index), Last: true, Machines: machines}
	for i, name := range machines {
		if needsPing && w.machines[name].isOff(w.now) {
			command.DownIndexes = append(command.DownIndexes, i)
		}
	}
	r.matched = machines
	w.apply(command, nil)
}

// keysOf returns the newest version of the job that has the definition, or fallback if there is none.
func (j *jobHistory) keysOf(definition *model.Job, fallback jobKeys) jobKeys {
	if len(j.versions) == 1 {
		return j.versions[0]
	}
	wanted, _ := definition.Encode()
	for _, keys := range slices.Backward(j.versions) {
		if encoded, _ := keys.definition(j.name).Encode(); slices.Equal(encoded, wanted) {
			return keys
		}
	}
	return fallback
}

func (w *world) startWrapper(r *run, launch model.LaunchID, ref model.TargetRef, m *machine) {
	if m.isOff(w.now) {
		w.unanswered = append(w.unanswered, unansweredLaunch{ref, w.now + w.answerTimeout})
		w.expireUnansweredLaunches()
		return
	}
	if r.keys.overlap != "allow" && w.holdsLock(r.job, m) {
		w.endTarget(ref, model.Launched, model.NotStarted, nil)
		return
	}

	isGranted := false
	info := model.WrapperInfo{Launch: launch, Machine: m.name, BootID: "boot"}
	request := model.GrantRequest{Ref: ref, Nonce: nonce, RequestNum: 1, Wrapper: info}
	w.apply(&fsm.StartTarget{Request: request}, func(result any) { isGranted = result.(fsm.GrantResult).Granted })
	if !isGranted {
		return
	}

	wr := &wrapper{ref: ref, machine: m, lastSeen: w.now}
	duration := oneOf[time.Duration](w.dice, 5, 5, 15, 30, 50, 100) * time.Second
	if r.job.work != nil {
		duration = cmp.Or(m.takes, r.job.work())
	}
	if w.chance(m.hangPercent) {
		duration = oneOf(w.dice, w.minutes(5, 150), w.minutes(5, 150), never/2)
	}
	if w.chance(m.failPercent) || slices.ContainsFunc(m.broken, func(p period) bool { return p.contains(w.now) }) {
		wr.code = 1
	}
	if r.keys.timeout > 0 && duration > r.keys.timeout {
		duration = r.keys.timeout
		wr.cause = model.EndTimeout
	}
	wr.command = &period{w.now, w.now + duration}
	r.commands[m.name] = wr.command
	r.wrappers = append(r.wrappers, wr)
	if len(r.start.attempts) > 1 || duration > 2*time.Minute {
		w.note(r.job.name, "  %s begins on %s", r.id, m.name)
	}
	w.sendUpdate(wr, model.Update{Kind: model.UpdateStarted}, nil)
}

var nonce = model.Nonce{1}

func (w *world) holdsLock(job *jobHistory, m *machine) bool {
	isRunning := func(wr *wrapper) bool { return wr.machine == m && wr.command.to > w.now }
	return slices.ContainsFunc(w.active, func(r *run) bool {
		return r.job == job && slices.ContainsFunc(r.wrappers, isRunning)
	})
}

// stepWrapper reports what has become of a command, as far as the machine is reachable. It returns true once the
// result has been delivered.
func (w *world) stepWrapper(r *run, wr *wrapper) (isDone bool) {
	name := wr.machine.name
	if wr.machine.isOff(w.now) {
		if wr.machine.rebootsWhenOff && wr.command.to > w.now {
			wr.command.to = w.now
			wr.rebooted = true
		}
		if !wr.isLost && w.now-wr.lastSeen >= lostAfter {
			wr.isLost = true
			target, _ := w.store.View().Target(wr.ref)
			w.endTarget(wr.ref, target.State, model.Lost, nil)
		}
		return false
	}

	wr.lastSeen = w.now
	target, _ := w.store.View().Target(wr.ref)
	if target.Killing && wr.command.to > w.now {
		wr.command.to = w.now
		wr.cause = model.EndKill
	}
	if wr.command.to > w.now {
		if wr.isLost {
			wr.isLost = false
			w.sendUpdate(wr, model.Update{Kind: model.UpdateStarted}, nil)
		}
		return false
	}

	r.wasCutShort = r.wasCutShort || (wr.cause != model.EndExit && !wr.rebooted)
	result := failed
	switch {
	case r.killedAt != never && (wr.cause == model.EndKill || wr.rebooted):
		result = stopped
	case wr.code == 0 && wr.cause == model.EndExit && !wr.rebooted:
		result = succeeded
	}
	record := func(any) { w.recordResult(r, name, result) }
	if wr.rebooted {
		w.endTarget(wr.ref, target.State, model.Failed, record)
	} else {
		w.sendUpdate(wr, model.Update{Kind: model.UpdateResult, Seq: 1, Code: wr.code, Cause: wr.cause}, record)
	}
	wr.command.to = w.now
	return true
}

func (w *world) sendUpdate(wr *wrapper, update model.Update, record func(any)) {
	report := model.Report{Ref: wr.ref, Nonce: nonce, Updates: []model.Update{update}}
	w.apply(&fsm.Report{Reports: []model.Report{report}}, record)
}

func (w *world) endTarget(ref model.TargetRef, from, to model.TargetState, record func(any)) {
	end := model.TargetEnd{Target: ref.Target, From: from, State: to, Text: "the leader has decided"}
	w.apply(&fsm.EndTargets{Run: ref.Run, Ends: []model.TargetEnd{end}}, record)
}

func (w *world) recordResult(r *run, machine string, o outcome) {
	r.results = append(r.results, result{w.now, machine, o})
	w.note(r.job.name, "  %s on %s: %s", r.id, machine, o)
}

// observeRuns adds new runs to the history, along with the ends of runs and the machines on which no command reported.
func (w *world) observeRuns() {
	view := w.store.View()
	const epochGap = 1 << 32 // a restore skips that many run numbers
	if view.NextRunNumber()-w.nextRun >= epochGap {
		w.nextRun += (view.NextRunNumber() - w.nextRun) / epochGap * epochGap
	}
	for ; w.nextRun < view.NextRunNumber(); w.nextRun++ {
		if stored, ok := view.Run(w.nextRun); ok {
			w.addRun(stored)
		}
	}

	for _, r := range w.active {
		stored, _ := view.Run(r.num)
		if r.ended != never || stored == r.seen {
			continue
		}
		r.seen = stored
		if r.matchedAt == never && stored.Counts.Total() > 0 {
			r.matchedAt = w.now
		}
		view.TargetsOf(r.num, 0, func(t model.Target) bool {
			hasResult := slices.ContainsFunc(r.results, func(other result) bool { return other.machine == t.Machine })
			if t.State.Final() && !hasResult {
				w.recordResult(r, t.Machine, outcomeWithoutReport(r, &t))
			}
			return true
		})
		if stored.State.Final() {
			r.ended = w.now
			w.note(r.job.name, "%s has ended (%s)", r.id, stored.State)
		}
	}
}

func outcomeWithoutReport(r *run, t *model.Target) outcome {
	switch {
	case t.EndReason == model.ReasonRestored:
		return interrupted
	case t.State == model.Killed && r.killedAt != never:
		return stopped
	case t.State == model.Unmatched || t.WasRequestedButUnmatched():
		return notTargeted
	case t.State == model.NotStarted && t.EndReason == model.ReasonCanceled:
		return spared
	}
	return map[model.TargetState]outcome{
		model.Killed: failed, model.Lost: lost, model.NotStarted: notStarted, model.Unreachable: off,
		model.InMaintenance: inMaintenance, model.Overlapping: busy,
	}[t.State]
}

func (w *world) addRun(stored *model.Run) {
	job := w.job(stored.Job)
	r := &run{num: stored.Num, job: job, attempt: &attempt{
		id: stored.ID, keys: *job.keysAt(w.now), commands: map[string]*period{},
		began: w.now, ended: never, matchedAt: never, killedAt: never,
	}}
	if stored.Cause == model.CauseRetry {
		r.start = w.runs[slices.IndexFunc(w.runs, func(other *run) bool { return other.id == stored.Parent })].start
	} else {
		r.start = &start{
			index: len(job.starts), cause: stored.Cause, afterRun: stored.Variables()["SP_AFTER"],
			named: stored.Machines, hasParameters: stored.Parameters["VERSION"] == "beta", due: w.now,
			hasOlderRules: !w.store.View().RulesActive(fsm.CodeRules10),
		}
		if stored.Tick != 0 {
			r.start.due = time.Unix(stored.Tick, 0).Sub(origin)
		}
		job.starts = append(job.starts, r.start)
	}
	r.start.attempts = append(r.start.attempts, r.attempt)
	w.runs = append(w.runs, r)
	w.active = append(w.active, r)

	w.note(job.name, "%s is created (%s %s) %v %v",
		r.id, stored.Cause, stored.Parent, stored.Machines, stored.Parameters)
	if stored.Cause == model.CauseAfter {
		w.note(r.keys.after+r.keys.afterFailure, "=> %s starts after %s", r.id, stored.Parent)
	}
}
