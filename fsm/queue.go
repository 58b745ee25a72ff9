package fsm

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/jobparams"
	"github.com/syscollective/saltpeter/internal/units"
)

// Where a job says so, a start waits for the last run to end, or ends it. It is a run like any other, which has its time and can be killed; what it
// waits for follows from the runs alone. One waits at most.

// fate says why a run ended as it did, where its state doesn't.
type fate uint8

const (
	fateReplaced fate = iota + 1 // killed, since the next start takes its place: a failure
	fateNeedless                 // its turn came when nothing was to start any more: no failure
)

// mayQueue reports whether a start may wait for the runs of its job that go on.
func (s *state) mayQueue(j *job, def *saltpeter.Job) bool {
	if def.Queue == "" || def.AllowOverlap {
		return false
	}
	waits := false
	s.eachGoing(j.Name, func(r *run) bool {
		waits = r.State == saltpeter.RunClaimed && s.heldBy(r) != nil
		return !waits
	})
	return !waits
}

// heldBy gives the run for whose end another one waits, nil for none.
func (s *state) heldBy(r *run) (first *run) {
	if r.State != saltpeter.RunClaimed || s.definition(r.Digest).job.Queue == "" {
		return nil
	}
	if r.retries() > 0 && s.follows(CodeRules5) {
		return nil // it skips the busy machines; if it waited, it would undo what the newer run has done there
	}
	s.eachGoing(r.Job, func(o *run) bool {
		if o.Num < r.Num && o.meets(r) && (!s.replacesByMachine(r) || o.blocksReplacement(r)) {
			first = o
		}
		return first == nil && o.Num < r.Num
	})
	return first
}

// meets reports whether a run may be on a machine that another one of its job is for, which begins later.
func (r *run) meets(next *run) bool {
	if len(next.Machines) == 0 || len(r.Machines) == 0 && r.size() == 0 {
		return true
	}
	return slices.ContainsFunc(next.Machines, func(name string) bool {
		_, on := r.find(name)
		return on || slices.Contains(r.Machines, name)
	})
}

// release lets the starts go on that waited only for this run.
func (a *applier) release(ended *run) {
	a.wakeQueuedStarts(ended)
	var next []uint64
	a.s.eachGoing(ended.Job, func(o *run) bool {
		queued := o.State == saltpeter.RunClaimed && a.s.definition(o.Digest).job.Queue != ""
		queued = queued && !a.s.replacesByMachine(o) && (o.retries() == 0 || !a.s.follows(CodeRules5))
		if o.Num > ended.Num && queued && ended.meets(o) && a.s.heldBy(o) == nil {
			next = append(next, o.Num)
		}
		return true
	})
	j := a.s.mutJob(ended.Job)
	if j == nil || a.restored {
		return
	}
	for _, num := range next {
		a.refreshQueued(j, a.s.mutRun(num))
	}
}

// wakeQueuedStarts tells the leader to look again at the starts that may be waiting for a run.
func (a *applier) wakeQueuedStarts(r *run) {
	if a.s.definition(r.Digest).job.AllowOverlap && !a.s.queues(r.Job) {
		return // with allow_overlap there may be thousands of runs, and none is queued
	}
	a.s.eachGoing(r.Job, func(o *run) bool {
		if o.Num > r.Num && o.State == saltpeter.RunClaimed {
			a.touch(o.Num)
		}
		return true
	})
}

// queues reports whether a job is active and may queue a start.
func (s *state) queues(job string) bool {
	j, ok := s.jobs.Get(job)
	return ok && j.Active && s.definition(j.Digest).job.Queue != ""
}

// refreshQueued gives a queued start its job's present definition. If the job can't start any more, it ends the run and
// returns false.
func (a *applier) refreshQueued(j *job, r *run) bool {
	a.touch(r.Num)
	if why := a.needless(j, r); why != "" {
		a.endWaiting(r, why)
		return false
	}
	if why := a.s.parameterMismatch(j, r); why != "" {
		r.Text = why
		a.finish(r, saltpeter.RunLaunchFailed)
		return false
	}
	if r.Digest != j.Digest {
		a.s.ref(r.Digest, -1)
		a.s.ref(j.Digest, +1)
		r.Digest, r.Group, r.draft = j.Digest, j.Group, nil
	}
	return true
}

// parameterMismatch returns why a run's parameters don't fit its job's present definition, or "" if they do.
func (s *state) parameterMismatch(j *job, r *run) string {
	if !s.follows(CodeRules5) || r.Digest == j.Digest {
		return ""
	}
	problem := jobparams.Check(s.definition(j.Digest).job, r.Parameters)
	if problem == nil {
		return ""
	}
	return fmt.Sprintf("the job's parameters have changed: %.300s", problem.Message) // it may quote a long value
}

// needless says why a start that has waited is not made any more, empty if it is. People may start a job that is paused.
func (a *applier) needless(j *job, r *run) string {
	if !j.Active {
		return "the job is no longer there"
	}
	byHand := r.Cause == saltpeter.CauseManual || r.Cause == saltpeter.CauseRerun
	w := a.s.windows.keeping(j.Name, j.Group, func(w *saltpeter.Window) bool { return windowOn(w, a.env.Millis) && !(byHand && w.Pause) })
	switch {
	case w != nil:
		return describeWindow(w)
	case a.s.shadowed(j.Group):
		return "another scheduler starts the jobs of this group"
	default:
		return ""
	}
}

// startBy gives until when a run's machines may start, in ms; 0 = there is no limit. It counts from the scheduled time, also for retries.
func (s *state) startBy(r *run) int64 {
	within := s.deadlineDefinition(r).StartWithin
	if within <= 0 {
		return 0
	}
	return s.due(r) + within.Milliseconds()
}

// deadlineDefinition returns the definition with a run's start_within. Since Rules5, for a queued start that is the
// job's latest one.
func (s *state) deadlineDefinition(r *run) *saltpeter.Job {
	if j, ok := s.jobs.Get(r.Job); ok && j.Active && s.follows(CodeRules5) && s.heldBy(r) != nil {
		return s.definition(j.Digest).job
	}
	return s.definition(r.Digest).job
}

// splayedBatches returns how many batches of a run have begun their splay delay.
func (r *run) splayedBatches() int64 {
	if r.Splay == nil {
		return int64(len(r.Batches))
	}
	size := int64(max(r.BatchSize, 1))
	return max((int64(r.Splay.BatchEnd)+size-1)/size, 1)
}

func (s *state) tooLate(r *run) string {
	within := units.ShowDuration(s.deadlineDefinition(r).StartWithin)
	if s.follows(CodeRules5) && r.Tick != 0 && r.ClaimedMillis >= s.startBy(r) {
		return fmt.Sprintf("no leader was ready to start it within %s (start_within)", within)
	}
	return fmt.Sprintf("its turn did not come within %s (start_within)", within)
}

// Held gives the run for whose end another one waits, nil for none.
func (v *View) Held(num uint64) *saltpeter.Run {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return nil
	}
	if by := v.s.heldBy(r); by != nil {
		return &by.Run
	}
	return nil
}

// StartBy gives until when a run's machines may start, in ms, and what is said of those that have not by then; 0 = there is no limit.
func (v *View) StartBy(num uint64) (millis int64, why string) {
	r, ok := v.s.runs.Get(num)
	if !ok || r.State.Final() {
		return 0, ""
	}
	if millis = v.s.startByWithSplay(r); millis == 0 {
		return 0, ""
	}
	return millis, v.s.tooLate(r)
}

// startByWithSplay returns startBy plus the splay delays that have begun, or 0 if there is no limit.
func (s *state) startByWithSplay(r *run) int64 {
	millis := s.startBy(r)
	if millis == 0 {
		return 0
	}
	return millis + r.splayedBatches()*s.definition(r.Digest).job.Splay.Milliseconds()
}

// launchGraceMillis is the time that a launch just within start_within has to reach its machine.
const launchGraceMillis = 5000

// lateGrantReason returns why a launched machine may no longer start, as after an outage, or "" if it still may.
func (s *state) lateGrantReason(r *run, millis int64) string {
	limit := s.startByWithSplay(r)
	if !s.follows(CodeRules5) || limit == 0 || millis <= limit+launchGraceMillis {
		return ""
	}
	within := units.ShowDuration(s.deadlineDefinition(r).StartWithin)
	return fmt.Sprintf("the machine did not reach a leader within %s (start_within)", within)
}
