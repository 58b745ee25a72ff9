package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A failed run can be retried. The original run and its retries are called attempts, and are linked through
// run.Attempt. Normally a retry runs on the machines that failed. A job with number_of_targets is different: any
// matching machine can do its work, so its retry picks machines again. This file uses the earlier attempts to decide
// which machines such a retry may pick. The retry's Attempt.ReplacedMachines lists the failed machines that it may
// replace.

// mayRetryOnOtherMachines reports whether r is a retry that may use different machines in place of the failed ones.
func (r *run) mayRetryOnOtherMachines() bool {
	return r.Attempt != nil && len(r.Attempt.ReplacedMachines) > 0
}

// requestedMachines returns the machines that were explicitly requested for the run, if any. A retry may substitute
// other machines for those that failed. In that case, the result lists the failed machines, not the substitutes.
func (r *run) requestedMachines() []string {
	if r.mayRetryOnOtherMachines() {
		return r.Attempt.ReplacedMachines
	}
	return r.Machines
}

// retryPicksNewMachines reports whether a retry of r selects machines from scratch, instead of reusing the machines
// that failed. That is the case if the job sets number_of_targets and no user named the machines.
func (a *applier) retryPicksNewMachines(def *model.Job, r *run) bool {
	// Clusters that haven't activated Rules3 always retry on the same machines.
	if !a.s.rulesActive(retriesOnOtherMachines) {
		return false
	}
	return def.NumberOfTargets > 0 && r.Attempt.OriginalCoveredAll // Whole is false if a user named the machines
}

// eachAttempt calls yield for the original run and then for each retry, ending with the given run. If an attempt has
// been deleted from the history, it skips ahead to the given run. It stops if yield returns false.
func (s *state) eachAttempt(r *run, yield func(*run) bool) {
	id := r.ID
	if r.Attempt != nil {
		id = r.Attempt.First
	}
	for {
		attempt := s.runs.findByID(id)
		isEarlierAttempt := attempt != nil && attempt.Num < r.Num
		if !isEarlierAttempt {
			yield(r)
			return
		}
		if !yield(attempt) {
			return
		}
		if attempt.Attempt == nil {
			return // the run has no link to a retry
		}
		id = attempt.Attempt.Next
	}
}

// These penalties rank the machines when a retry picks new ones. The machine with the lowest total is picked first.
const (
	// penaltyFailed makes a retry less likely to pick a machine on which the job has failed. It is added once per
	// failed attempt.
	penaltyFailed = 1
	// penaltyUnreachable makes a retry avoid machines that were lost or unreachable. It is added to a machine's penalty
	// once for each such attempt.
	penaltyUnreachable = 1000
	// penaltyNeverPick is the penalty for a machine that a retry must not use. A machine is excluded if its total
	// penalty is negative. This value is low enough to keep the total negative after other penalties are added.
	penaltyNeverPick = -1 << 40
)

// orderMachinesForRetry sorts the candidate machines in place, so that the best ones for the retry come first. It also
// removes the machines that the retry must not use. If the cluster lost contact with a machine during an earlier
// attempt, that machine is kept only if retryLost is true.
func (a *applier) orderMachinesForRetry(retry *run, draft *partialMachineList, retryLost bool) {
	penalty := a.s.machinePenaltiesForRetry(retry, retryLost)
	excluded := a.s.machinesExcludedFromRetry(retry)

	var order []int // indexes into draft.Machines
	for i, name := range draft.Machines {
		if penalty[name] >= 0 && !excluded[name] {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(x, y int) int { return penalty[draft.Machines[x]] - penalty[draft.Machines[y]] })

	// draft.Down[i] says whether draft.Machines[i] is unreachable, so reorder both alike.
	machines := make([]string, len(order))
	down := make([]bool, len(order))
	for newIndex, oldIndex := range order {
		machines[newIndex] = draft.Machines[oldIndex]
		down[newIndex] = draft.Down[oldIndex]
	}
	draft.Machines = machines
	draft.Down = down
}

// machinePenaltiesForRetry scores the machines by their results in all attempts so far. The retry prefers machines with
// a low penalty, but never uses a machine with a negative one.
func (s *state) machinePenaltiesForRetry(retry *run, retryLost bool) map[string]int {
	penalty := make(map[string]int)
	s.eachAttempt(retry, func(attempt *run) bool {
		for i := range attempt.numTargets() {
			t := attempt.targetAt(i)
			machine := t.machineName()
			isStillRunning := t.hasFlag(flagReconnected)
			mayBeRunning := t.hasFlag(flagAssumed) // the machine never reported, so the leader guessed its result
			switch {
			case t.State == model.OK, isStillRunning, mayBeRunning && !retryLost:
				penalty[machine] = penaltyNeverPick
			case t.State == model.Lost, t.State == model.Unreachable:
				penalty[machine] += penaltyUnreachable
			case t.State.Final() && !t.State.IsSkipped():
				penalty[machine] += penaltyFailed
			}
		}
		return true
	})
	return penalty
}

// machinesExcludedFromRetry returns the machines that the given retry must not pick, because they would run the job
// twice or be counted twice.
func (s *state) machinesExcludedFromRetry(retry *run) map[string]bool {
	// Clusters that haven't activated Rules5 exclude nothing.
	if !s.rulesActive(limitsRetryPicks) {
		return nil
	}

	// Exclude each machine that took part in an attempt, unless a later attempt was asked to retry it. Its result is
	// final, for example because a user killed the command or reran it manually.
	excluded := make(map[string]bool)
	firstRunNum := retry.Num
	s.eachAttempt(retry, func(attempt *run) bool {
		firstRunNum = min(firstRunNum, attempt.Num)
		for _, retried := range attempt.requestedMachines() {
			delete(excluded, retried)
		}
		for i := range attempt.numTargets() {
			if t := attempt.targetAt(i); !t.State.IsSkipped() {
				excluded[t.machineName()] = true
			}
		}
		return true
	})

	// Exclude the machines that have succeeded in another run since the first attempt.
	for _, machine := range s.machinesSucceededAfter(retry.Job, firstRunNum) {
		excluded[machine] = true
	}

	// Never exclude the failed machines that this retry was created for.
	for _, machine := range retry.Attempt.ReplacedMachines {
		delete(excluded, machine)
	}
	return excluded
}

// machinesSucceededAfter returns the machines on which the job succeeded in runs newer than runNum. It reads at most
// maxLookBackRuns runs, and may return duplicates.
func (s *state) machinesSucceededAfter(job string, runNum uint64) (machines []string) {
	j, ok := s.jobs.Get(job)
	if !ok {
		return nil
	}

	start := max(0, len(j.Runs)-maxLookBackRuns)
	for _, num := range slices.Backward(j.Runs[start:]) {
		r, ok := s.runs.Get(num)
		if !ok || num <= runNum {
			break
		}
		for i := range r.numTargets() {
			if t := r.targetAt(i); t.State == model.OK {
				machines = append(machines, t.machineName())
			}
		}
	}
	return machines
}
