package fsm

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
)

// This file derives what a retry needs to know about earlier attempts. If a job runs on only some of its matching
// machines (number_of_targets), any of them can do the work, so its retry picks machines again.

// requestedMachines returns the machine names that r was created with, if any. Normally r runs on these machines. If r
// is a retry that picks new machines, they are instead the failed machines that it replaces.
func (r *run) requestedMachines() []string {
	if r.Attempt != nil && len(r.Attempt.Instead) > 0 {
		return r.Attempt.Instead
	}
	return r.Machines
}

// retryPicksNewMachines reports whether a retry of r chooses its machines again, instead of using those that failed.
// This applies to jobs with number_of_targets, once the cluster has upgraded to Rules3. It never applies if a user
// named the machines.
func (a *applier) retryPicksNewMachines(def *saltpeter.Job, r *run) bool {
	return a.s.rulesActive(CodeRules3) && def.NumberOfTargets > 0 && r.Attempt.Whole
}

// eachAttempt calls yield for the original run and each of its retries, up to and including r. It omits attempts that
// retention has deleted.
func (s *state) eachAttempt(r *run, yield func(*run) bool) {
	id := r.ID
	if r.Attempt != nil {
		id = r.Attempt.First
	}
	for {
		attempt := s.runs.findByID(id)
		if attempt == nil || attempt.Num >= r.Num {
			yield(r)
			return
		}
		if !yield(attempt) || attempt.Attempt == nil {
			return
		}
		id = attempt.Attempt.Next
	}
}

// Penalties that rank the machines when a retry picks new ones. The machine with the lowest total penalty is picked
// first.
const (
	penaltyFailed      = 1    // for each attempt in which the machine failed
	penaltyUnreachable = 1000 // for each attempt in which it was lost or unreachable
)

// orderMachinesForRetry sorts and filters the candidate machines in draft, for a retry that picks new machines.
//
//   - Machines that have not failed in an earlier attempt come first. Lost and unreachable ones come last.
//   - Machines that already succeeded, or may still be running the command, are removed.
//   - If retryLost is true, a lost machine is kept unless it has reconnected.
func (a *applier) orderMachinesForRetry(r *run, draft *partialMachineList, retryLost bool) {
	penalty := make(map[string]int)
	a.s.eachAttempt(r, func(attempt *run) bool {
		for i := range attempt.numTargets() {
			t := attempt.targetAt(i)
			switch {
			case t.State == saltpeter.OK, t.hasFlag(flagReconnected), t.hasFlag(flagAssumed) && !retryLost:
				penalty[t.machine.Value()] = -1 << 40
			case t.State == saltpeter.Lost, t.State == saltpeter.Unreachable:
				penalty[t.machine.Value()] += penaltyUnreachable
			case t.State.Final() && !t.State.IsSkipped():
				penalty[t.machine.Value()] += penaltyFailed
			}
		}
		return true
	})
	var order []int
	for i, name := range draft.Machines {
		if penalty[name] >= 0 {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(x, y int) int { return penalty[draft.Machines[x]] - penalty[draft.Machines[y]] })
	machines := make([]string, len(order))
	down := make([]bool, len(order))
	for to, from := range order {
		machines[to] = draft.Machines[from]
		down[to] = draft.Down[from]
	}
	draft.Machines, draft.Down = machines, down
}

// recordNoRetryReason stores in r.Attempt why a failed run is not retried, if its job has retries configured.
func (a *applier) recordNoRetryReason(j *job, r *run) {
	// Fall back to the run's own definition if the job was removed.
	retry := a.s.definitionByDigest(r.Digest).job.Retry
	if j.Active {
		retry = a.s.definitionByDigest(j.Digest).job.Retry
	}
	unsuccessful := r.State == saltpeter.RunFailed || r.State == saltpeter.RunLaunchFailed ||
		r.State == saltpeter.RunKilled
	hasReason := r.Attempt != nil && r.Attempt.Dropped != ""
	if !a.s.rulesActive(CodeRules3) || !unsuccessful || retry.Times == 0 || r.TriedAgain() || hasReason {
		return
	}
	attempt := saltpeter.Attempt{First: r.ID, Whole: len(r.Machines) == 0}
	if r.Attempt != nil {
		attempt = *r.Attempt
	}
	attempt.Dropped = a.noRetryReason(j, r, &retry)
	r.Attempt = &attempt
}

func (a *applier) noRetryReason(j *job, r *run, retry *saltpeter.Retry) string {
	switch {
	case r.KilledBy != "":
		return "killed by " + r.KilledBy
	case !j.Active:
		return a.s.textForActiveRules(jobRemovedText)
	case a.changingEpoch:
		return "a backup was restored"
	}
	if lostText := a.s.describeLostMachines(r); lostText != "" && !retry.Lost {
		return lostText + ", and the command may still run there (`retry: {lost: true}` retries those too)"
	}
	if r.retryNumber() >= retry.Times {
		return fmt.Sprintf(a.s.textForActiveRules(retryLimitFormat), formatRepeatCount(retry.Times))
	}
	if r.CumulativeCounts()[saltpeter.Killed] > 0 && a.s.rulesActive(CodeRules5) {
		return "killed machines are not retried"
	}
	return a.s.textForActiveRules(noMachineToRetryText)
}

func formatRepeatCount(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}

// describeLostMachines returns a text such as "web-1 was lost". It covers the machines that were lost in r or an
// earlier attempt, and may still be running the command.
//
// It returns "" if there are no such machines, or if r has other failures that could be retried.
func (s *state) describeLostMachines(r *run) string {
	var names []string
	hasOtherFailures := false
	s.eachAttempt(r, func(attempt *run) bool {
		for i := range attempt.numTargets() {
			t := attempt.targetAt(i)
			if t.hasFlag(flagAssumed) && t.State != saltpeter.OK {
				names = append(names, t.machine.Value())
			}
			if attempt == r && t.isRetryable(false) {
				hasOtherFailures = true
			}
		}
		return true
	})
	switch {
	case hasOtherFailures || len(names) == 0:
		return ""
	case len(names) == 1:
		return names[0] + " was lost"
	default:
		return fmt.Sprintf("%s and %d more were lost", names[0], len(names)-1)
	}
}
