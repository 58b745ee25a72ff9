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
	s.eachGoing(r.Job, func(o *run) bool {
		if o.Num < r.Num && o.meets(r) {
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

// replaceOthers ends the runs for which a new one waits, if its job wants that. A retry is no new start: it only waits.
func (a *applier) replaceOthers(r *run) {
	if a.s.definition(r.Digest).job.Queue != saltpeter.QueueReplace || r.retries() > 0 {
		return
	}
	var others []uint64
	a.s.eachGoing(r.Job, func(o *run) bool {
		if o.Num < r.Num && o.meets(r) {
			others = append(others, o.Num)
		}
		return true
	})
	by := saltpeter.KilledByNextStart + r.ID
	for _, num := range others {
		last := a.s.mutRun(num)
		if last.KilledBy == "" && !last.State.Final() { // else only a lost machine is back, and the outcome is there
			last.KilledBy, last.KilledMillis, last.Fate = by, a.env.Millis, fateReplaced
			a.runEvent(last, saltpeter.Event{Type: saltpeter.EventRunKilled, Actor: by})
		}
		which, _ := last.selectTargets(nil)
		a.kill(last, which, by)
		a.touch(num)
		if last.State == saltpeter.RunClaimed {
			a.finish(last, saltpeter.RunKilled)
		}
		a.finishIfDone(last)
	}
}

// release lets the starts go on that waited for a run alone. They are done as the job is defined by now, unless something keeps that from starting.
func (a *applier) release(ended *run) {
	var next []uint64
	a.s.eachGoing(ended.Job, func(o *run) bool {
		if o.Num > ended.Num && o.State == saltpeter.RunClaimed && a.s.definition(o.Digest).job.Queue != "" && ended.meets(o) && a.s.heldBy(o) == nil {
			next = append(next, o.Num)
		}
		return true
	})
	j := a.s.mutJob(ended.Job)
	if j == nil || a.restored {
		return
	}
	for _, num := range next {
		r := a.s.mutRun(num)
		a.touch(r.Num)
		if why := a.needless(j, r); why != "" {
			r.Text, r.Fate = why, fateNeedless
			a.finish(r, saltpeter.RunNoTargets)
			continue
		}
		if why := a.s.parameterMismatch(j, r); why != "" {
			r.Text = why
			a.finish(r, saltpeter.RunLaunchFailed)
			continue
		}
		if r.Digest != j.Digest {
			a.s.ref(r.Digest, -1)
			a.s.ref(j.Digest, +1)
			r.Digest, r.Group, r.draft = j.Digest, j.Group, nil
		}
	}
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
	return "the job's parameters have changed: " + problem.Message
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
	within := s.definition(r.Digest).job.StartWithin
	if within <= 0 {
		return 0
	}
	return s.due(r) + within.Milliseconds()
}

func (s *state) tooLate(r *run) string {
	return fmt.Sprintf("its turn did not come within %s (start_within)", units.ShowDuration(s.definition(r.Digest).job.StartWithin))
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
	if millis = v.s.startBy(r); millis == 0 {
		return 0, ""
	}
	return millis, v.s.tooLate(r)
}
