package fsm

import (
	"cmp"

	"github.com/syscollective/saltpeter"
)

// ending is an outcome that is about to be written.
type ending struct {
	state   saltpeter.TargetState
	code    int // of the command, with Failed
	signal  int
	text    string
	assumed bool
	done    bool // the winner's final word
}

// move changes a target's state and the counts. The table of states decides what may follow; callers have checked.
func (a *applier) move(r *run, i uint32, to saltpeter.TargetState) *target {
	t := r.mutAt(i)
	from, held := t.State, t.holds()
	r.Counts[from]--
	r.Counts[to]++
	t.State = to
	a.noteUse(r, t, from, held)
	a.touch(r.Num)
	return t
}

// end writes a target's outcome. It doesn't finish the run: the caller does, once for all the targets that it ends.
func (a *applier) end(r *run, i uint32, e ending) {
	from := r.at(i).State
	if !from.CanBecome(e.state) {
		return
	}
	t := a.move(r, i, e.state)
	t.Ended = a.env.Millis
	if e.text != "" { // else a remark stays
		t.Text = e.text
	}
	a.setCode(r, t, e)
	a.s.noteResult(r, t)
	a.outcomeEvents(r, i)
}

func (a *applier) setCode(r *run, t *target, e ending) {
	t.Code = int32(e.state.Code())
	if e.state == saltpeter.Failed {
		t.Code = int32(e.code)
	}
	t.Signal = uint8(e.signal)
	t.Flags &^= flagAssumed
	if e.assumed { // a kill stays flagged: the winner may come back
		t.Flags |= flagAssumed
		r.assumed++
		a.s.noteDoubt(r)
	} else {
		t.Flags &^= flagKilling
	}
	if e.done {
		t.Flags |= flagDone
		t.nonce = nil
	}
}

// replace puts the winner's late word in the place of an assumed outcome: the run's outcome is computed anew, its end
// stays, and a second result is told.
func (a *applier) replace(r *run, i uint32, e ending) {
	from := r.at(i).State
	t := a.move(r, i, e.state)
	r.assumed--
	a.s.noteDoubt(r)
	t.Text = e.text
	a.setCode(r, t, e)
	t.Flags |= flagReplaced
	a.setBack(r, t, false)
	if t.State == saltpeter.OK {
		a.s.settle(r.Job, t.machine.Value(), r.Num)
	}
	a.resultEvent(r, i, true)
	if r.State.Final() {
		a.reassess(r)
	}
	a.correctAttempts(r, i, from)
}

// setBack notes that a lost winner's command still runs, or not any more: its word came, or it is silent again. While one
// does, the run counts for overlap.
func (a *applier) setBack(r *run, t *target, back bool) {
	if t.has(flagBack) == back {
		return
	}
	held := t.holds()
	t.Flags ^= flagBack
	j := a.s.mutJob(r.Job)
	was := r.blocksOverlap()
	if back {
		r.Backs++
		a.s.backs.Set(r.Num, struct{}{})
	} else if r.Backs--; r.Backs == 0 {
		a.s.backs.Delete(r.Num)
	}
	a.s.noteGoing(r)
	if j != nil {
		j.Going += btoi(r.blocksOverlap()) - btoi(was)
	}
	a.noteUse(r, t, t.State, held)
	a.touch(r.Num)
	if was && !r.blocksOverlap() {
		a.release(r)
	} else if !back {
		a.wakeQueuedStarts(r)
	}
}

// blocksOverlap reports whether the run counts for overlap.
func (r *run) blocksOverlap() bool { return !r.State.Final() || r.Backs > 0 }

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// finishIfDone is called after targets have ended. It finishes the run if all have, or else wakes what waited for them.
func (a *applier) finishIfDone(r *run) {
	switch {
	case r.State != saltpeter.RunRunning:
	case r.Counts.Unfinished() == 0:
		a.finish(r, a.decide(r))
	default:
		a.advanceSplay(r)
		a.wakeQueuedStarts(r)
	}
}

func (a *applier) finish(r *run, state saltpeter.RunState) {
	s := a.s
	// Machines of a finished run are looked for rarely, and a million of them would need 31 MiB of maps (bench record).
	r.State, r.draft, r.byMachine = state, nil, nil
	r.Splay, r.UsedAttempt = nil, ""
	r.EndedMillis = a.env.Millis
	s.unfinished.Delete(r.Num)
	s.noteGoing(r)
	s.runs.finished(r)
	s.noteDoubt(r)
	if s.lineUp(r); r.size() > 0 {
		a.wakeWaiting(r, "")
	} else {
		s.empty++
	}
	defer a.release(r)
	j, well := s.mutJob(r.Job), false
	if j != nil {
		if !r.blocksOverlap() {
			j.Going--
		}
		if !s.follows(CodeRules3) {
			j.LastEnd = r.Num
		}
		s.sumUp(r)
		j.noteOutcome(r)
		a.planRetry(j, r)
		a.sayNoRetry(j, r)
		if r.awaitsRetry() && s.whole(r) {
			s.forgetSuccess(j.Name)
		}
		well = a.isWell(j, r) && (s.whole(r) || s.failsOrWaits(j) || s.isWholeRunUnresolved(j))
	}
	if state == saltpeter.RunNoTargets {
		r.Text = cmp.Or(r.Text, noTargetsText(r))
		a.runEvent(r, saltpeter.Event{Type: saltpeter.EventNoTargets, Text: r.Text})
	}
	a.touch(r.Num)
	all := r.Tally()
	end := saltpeter.Event{Type: saltpeter.EventRunFinished, State: state.String(), Text: r.Text,
		Code: btoi(state != saltpeter.RunOK), OK: int(all[saltpeter.OK]), Counted: all.Counted() - r.Ignored}
	if r.awaitsRetry() {
		end.RetryMillis = r.Attempt.RetryMillis
	}
	if s.follows(CodeRules3) && j != nil {
		end.Success = map[bool]string{true: "yes", false: "no"}[well]
		a.runEvent(r, end)
		a.conclude(j, r, true, false, well)
		return
	}
	a.runEvent(r, end)
	a.forgetKnown(r)
	a.tellOutcome(r, false)
	a.startFollowers(r)
}

func noTargetsText(r *run) string {
	switch {
	case r.size() == 0:
		return "no machine matched"
	case int(r.Counts[saltpeter.Unmatched]) == int(r.size()):
		return "no machine matched by its own data"
	case r.Counts[saltpeter.Unmatched] > 0:
		return "no machine that matched could take part"
	case r.Counts[saltpeter.InMaintenance] == 0:
		return "the job still runs on every machine that matched"
	case r.Counts[saltpeter.Overlapping] > 0:
		return "every machine that matched is under maintenance, or the job still runs there"
	default:
		return "every machine that matched is under maintenance"
	}
}

// reassess computes the outcome of a finished run anew after a late word or kill.
func (a *applier) reassess(r *run) {
	before := wentWrong(r)
	if a.s.follows(CodeRules3) {
		before = a.s.owes(r.Job, r.Num)
	}
	r.State = a.decide(r)
	j := a.s.mutJob(r.Job)
	if j != nil {
		j.noteOutcome(r)
	}
	a.s.sumUp(r)
	news := j != nil && a.s.failsOrWaits(j)
	if r.State == saltpeter.RunOK && r.awaitsRetry() {
		a.dropRetry(r, "it is ok after all")
	}
	if a.s.follows(CodeRules3) && j != nil {
		a.conclude(j, r, false, before, news && a.isWell(j, r))
		return
	}
	a.forgetKnown(r)
	a.tellOutcome(r, before)
	if j != nil && j.Runs[len(j.Runs)-1] == r.Num { // else the one after it decides
		a.startFollowers(r)
	}
}

// noteOutcome remembers the job's newest success and failure, which retention keeps longest.
func (j *job) noteOutcome(r *run) {
	switch {
	case r.State == saltpeter.RunOK:
		j.LastOK = max(j.LastOK, r.Num)
		if j.LastFail == r.Num {
			j.LastFail = 0
		}
	default:
		j.LastFail = max(j.LastFail, r.Num)
		if j.LastOK == r.Num {
			j.LastOK = 0
		}
	}
}
