package fsm

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
)

// What a retry needs to know of the attempts before it. Of a job that runs on some of the machines that it matches (number_of_targets) others can do
// the work, too: there a retry picks again.

// names gives the machines that a run is for, or in whose place it is, before it has targets.
func (r *run) names() []string {
	if r.Attempt != nil && len(r.Attempt.Instead) > 0 {
		return r.Attempt.Instead
	}
	return r.Machines
}

// redraws reports whether the retry of a run picks its machines again. A person who named machines meant those.
func (a *applier) redraws(def *saltpeter.Job, r *run) bool {
	return a.s.follows(CodeRules3) && def.NumberOfTargets > 0 && r.Attempt.Whole
}

// attempts gives the runs of a start from the first one up to this one, without those that history has dropped.
func (s *state) attempts(r *run, yield func(*run) bool) {
	id := r.ID
	if r.Attempt != nil {
		id = r.Attempt.First
	}
	for {
		at := s.runs.named(id)
		if at == nil || at.Num >= r.Num {
			yield(r)
			return
		}
		if !yield(at) || at.Attempt == nil {
			return
		}
		id = at.Attempt.Next
	}
}

// Ranks of machines for another draw: the lowest is taken first.
const (
	rankFailed = 1    // each time
	rankAway   = 1000 // it was lost, or not reached
)

// drawOrder sorts who matched for an attempt that picks again: who has not failed in this start comes first, who was lost or not reached last. It
// drops where the start succeeded, and where its command may still run, unless the job takes that into account.
func (a *applier) drawOrder(r *run, d *targetDraft, lost bool) {
	rank := make(map[string]int)
	a.s.attempts(r, func(at *run) bool {
		for i := range at.size() {
			switch t := at.at(i); {
			case t.State == saltpeter.OK, t.has(flagBack), t.has(flagAssumed) && !lost:
				rank[t.machine.Value()] = -1 << 40
			case t.State == saltpeter.Lost, t.State == saltpeter.Unreachable:
				rank[t.machine.Value()] += rankAway
			case t.State.Final() && !t.State.LeftOut():
				rank[t.machine.Value()] += rankFailed
			}
		}
		return true
	})
	var order []int
	for i, name := range d.Machines {
		if rank[name] >= 0 {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(x, y int) int { return rank[d.Machines[x]] - rank[d.Machines[y]] })
	machines, down := make([]string, len(order)), make([]bool, len(order))
	for to, from := range order {
		machines[to], down[to] = d.Machines[from], d.Down[from]
	}
	d.Machines, d.Down = machines, down
}

// sayNoRetry notes why a run that went wrong is not tried again though its job has retries.
func (a *applier) sayNoRetry(j *job, r *run) {
	retry := a.s.definition(r.Digest).job.Retry // the job may be gone, with its own
	if j.Active {
		retry = a.s.definition(j.Digest).job.Retry
	}
	wrong := r.State == saltpeter.RunFailed || r.State == saltpeter.RunLaunchFailed || r.State == saltpeter.RunKilled
	if !a.s.follows(CodeRules3) || !wrong || retry.Times == 0 || r.TriedAgain() || r.Attempt != nil && r.Attempt.Dropped != "" {
		return
	}
	attempt := saltpeter.Attempt{First: r.ID, Whole: len(r.Machines) == 0}
	if r.Attempt != nil {
		attempt = *r.Attempt
	}
	attempt.Dropped = a.whyNotAgain(j, r, &retry)
	r.Attempt = &attempt
}

func (a *applier) whyNotAgain(j *job, r *run, retry *saltpeter.Retry) string {
	switch {
	case r.KilledBy != "":
		return "killed by " + r.KilledBy
	case !j.Active:
		return "the job is no longer there"
	case a.restored:
		return "a backup was restored"
	}
	if lost := a.s.mayStillRun(r); lost != "" && !retry.Lost {
		return lost + ", and the command may still run there (`retry: {lost: true}` retries those too)"
	}
	if r.retries() >= retry.Times {
		return fmt.Sprintf("its job is tried again %s at most", times(retry.Times))
	}
	if r.Tally()[saltpeter.Killed] > 0 && a.s.follows(CodeRules5) {
		return "killed machines are not retried"
	}
	return a.s.noMachineToRetry()
}

func times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}

// mayStillRun names the machines on which the command of a start may still run, if nothing else of it has failed; else it is empty.
func (s *state) mayStillRun(r *run) string {
	var names []string
	others := false
	s.attempts(r, func(at *run) bool {
		for i := range at.size() {
			t := at.at(i)
			if t.has(flagAssumed) && t.State != saltpeter.OK {
				names = append(names, t.machine.Value())
			}
			others = others || at == r && t.again(false)
		}
		return true
	})
	switch {
	case others || len(names) == 0:
		return ""
	case len(names) == 1:
		return names[0] + " was lost"
	default:
		return fmt.Sprintf("%s and %d more were lost", names[0], len(names)-1)
	}
}
