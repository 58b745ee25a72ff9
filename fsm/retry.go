package fsm

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job can ask for its failed runs to be retried (see model.Retry). A retry is a new run on the machines that
// failed. The failed run stores when its retry is due, and the leader proposes RetryRuns at that time. The state
// machine decides exactly once whether the retry starts, so a change of leader neither loses nor repeats it.
//
// This file starts the retries that are due. See retry_schedule.go for when they are scheduled, retry_machines.go for
// where they run, and retry_supersede.go for how newer runs make them unnecessary.

// RetryRuns is the command that retries failed runs, given by their numbers. It ignores a run whose retry is not due.
type RetryRuns struct {
	Runs []uint64 `cbor:"1,keyasint"`
}

func (c *RetryRuns) apply(a *applier) any {
	// A maintenance window can block a retry, so first repair those that were canceled while a clock was ahead.
	nowSeconds := a.env.Tick()
	a.s.clampFutureWindowCancellations(nowSeconds * 1000)

	result := RetryRunsResult{Runs: make([]uint64, len(c.Runs))}
	for i, num := range c.Runs {
		r := a.s.mutableRun(num)
		if r == nil || r.Attempt == nil {
			continue
		}
		if r.awaitsRetry() && r.Attempt.RetryMillis <= a.env.Millis {
			a.handleDueRetry(r)
		}
		retryID := r.Attempt.Next // empty if no retry has started
		result.Runs[i] = a.s.runs.runNumByID(retryID)
	}
	return result
}

// awaitsRetry reports whether a retry of the run is scheduled.
func (r *run) awaitsRetry() bool { return r.AwaitsRetry() }

// retryNumber returns 0 if the run is a first attempt, 1 if it is the first retry, and so on.
func (r *run) retryNumber() int {
	if r.Attempt == nil {
		return 0
	}
	return r.Attempt.Number
}

// mutableAttempt replaces r.Attempt with a copy that no view shares, and returns it. A run that has none yet is its own
// first attempt.
func (r *run) mutableAttempt() *model.Attempt {
	attempt := model.Attempt{First: r.ID, OriginalCoveredAll: len(r.Machines) == 0}
	if r.Attempt != nil {
		attempt = *r.Attempt
	}
	r.Attempt = &attempt
	return r.Attempt
}

// handleDueRetry is called when it is time to retry a failed run. It starts, postpones or cancels the retry.
func (a *applier) handleDueRetry(r *run) {
	j := a.s.mutableJob(r.Job)
	if j == nil || !j.Active {
		a.cancelRetry(r, a.s.wordingForClusterVersion(jobRemovedText))
		return
	}
	// Wait while another run may still make the retry unnecessary.
	if a.s.catchUpBlocksRetry(r) || a.s.manualRunMaySupersedeRetry(r) {
		a.postponeRetry(r)
		return
	}

	// The retry uses the job's current definition. It leaves out the machines on which a newer run is in progress.
	def := a.s.definitionByDigest(j.Digest).job
	a.s.reassignFailuresToNewerRuns(r, def)
	retryLostMachines := def.Retry.IncludesLost
	machines, notRetried := a.s.partitionMachinesForRetry(r, retryLostMachines)

	if reason := a.retryCancelReason(j, def, r, machines); reason != "" {
		a.cancelRetry(r, reason)
		return
	}
	a.createRetryRun(j, def, r, machines, notRetried)
}

// createRetryRun creates a run that retries a failed run on the given machines. notRetried tallies the earlier results
// of all other machines. The outcome of the retry includes those results.
func (a *applier) createRetryRun(
	j *job, def *model.Job, failed *run, machines []string, notRetried model.Counts,
) {
	a.s.untrackRetry(failed)

	retry := a.newRun(j, def, a.env.Tick())
	retry.Machines = machines
	retry.Parent = failed.ID
	retry.Cause = model.CauseRetry
	retry.Actor = a.env.Actor
	retry.Origin = a.env.Origin
	retry.Parameters = failed.Parameters
	retry.Partial = failed.Partial
	a.s.inheritTriggeringRun(retry, failed)
	retry.Attempt = &model.Attempt{
		Number:             failed.Attempt.Number + 1,
		First:              failed.Attempt.First,
		OriginalCoveredAll: failed.Attempt.OriginalCoveredAll,
		EarlierCounts:      notRetried,
	}
	if a.retryPicksNewMachines(def, failed) {
		retry.Machines = nil
		retry.Attempt.ReplacedMachines = machines // the failed machines, which other machines may replace
	}
	retry.IdempotencyKey = fmt.Sprintf("retry %d of %s", retry.Attempt.Number, retry.Attempt.First)

	// Link the failed run to its retry.
	attempt := failed.mutableAttempt()
	attempt.RetryMillis = 0
	attempt.Next = retry.ID
	a.markRunChanged(failed.Num)

	a.s.namedMachines += len(machines) // counts the machine names in runs that have no targets yet
	a.s.reassignFailuresToRetry(failed, retry)
	a.registerNewRun(j, retry)
}

// retryPostponementMillis is how long a retry is postponed while another run is in progress. That run may make the
// retry unnecessary.
const retryPostponementMillis = 30_000

// postponeRetry reschedules the retry of r for retryPostponementMillis from now.
func (a *applier) postponeRetry(r *run) {
	a.s.untrackRetry(r)
	r.mutableAttempt().RetryMillis = a.env.Millis + retryPostponementMillis
	a.s.trackRetry(r)
	a.markRunChanged(r.Num)
}

// nothingToRetryText tells users that a retry was canceled because other runs have handled all the failed machines.
const nothingToRetryText = "each of its machines has succeeded or failed in another run since"

// retryCancelReason returns the reason why the run can't be retried on the given machines now. It returns "" if the
// retry may start.
//
// The reason becomes part of the replicated state. Some reasons therefore keep their old wording until all nodes are
// upgraded.
func (a *applier) retryCancelReason(j *job, def *model.Job, r *run, machines []string) string {
	if len(machines) == 0 && a.s.otherRunsHandledAllFailures(r) {
		return nothingToRetryText
	}

	// Newer runs may have taken over all the failures without fixing them yet. Clusters that haven't activated the
	// rules version Rules5 don't hand failures over.
	maxRetries, retryLostMachines := def.Retry.Times, def.Retry.IncludesLost
	anyRetryable, anyLeftToRetry := a.s.hasRetryableTargets(r, retryLostMachines)
	allTakenOver := anyRetryable && !anyLeftToRetry
	if allTakenOver && a.s.rulesActive(prefersNewerRunsToRetries) {
		return "a newer run is in progress on its machines"
	}

	if reason := a.s.describeParameterMismatch(j, r); reason != "" {
		return reason
	}

	skip := a.checkJobCanStart(j, def, machines, r)
	switch {
	case r.retryNumber() >= maxRetries:
		return a.s.wordingForClusterVersion(noRetriesLeftText)
	case skip.Reason != 0: // for example, a maintenance window or an overlapping run blocks the start
		return skip.Detail
	case len(machines) == 0 && r.State == model.RunFailed:
		return a.s.wordingForClusterVersion(noMachineToRetryText)
	case a.s.namedMachines+len(machines) > a.s.maxInMemoryTargets():
		// Too many machine names are held by runs that have no targets yet.
		return a.s.wordingForClusterVersion(tooManyNamedMachinesText)
	default:
		return ""
	}
}

// otherRunsHandledAllFailures reports whether the given run needs no retry, because other runs have dealt with all of
// its failed machines. Call it only after finding no machines to retry.
func (s *state) otherRunsHandledAllFailures(r *run) bool {
	switch r.State {
	case model.RunFailed:
		if s.usesStarts() {
			return !r.hasUnresolvedFailure(s.failuresOf(r))
		}
		// Clusters that haven't activated Rules3 don't track failures, so they can't tell.
		return s.rulesActive(tracksFailuresByMachine) && !s.hasConfirmedFailure(r.Job, r.Num)
	case model.RunLaunchFailed:
		// If r named no machines, the empty list means that the retry runs on all of them.
		return len(r.Machines) > 0
	default:
		return false
	}
}

// catchUpBlocksRetry reports whether an unfinished catch-up run includes a machine on which failedRun needs a retry. A
// catch-up run starts a job late on machines that were unreachable.
func (s *state) catchUpBlocksRetry(failedRun *run) (found bool) {
	// Clusters that haven't activated Rules5 have no catch-up runs.
	if !s.rulesActive(allowsCatchUp) {
		return false
	}

	needsRetry := s.failuresOf(failedRun).isUnresolved
	s.eachActiveRun(failedRun.Job, func(other *run) bool {
		isUnfinishedCatchUp := other.Cause == model.CauseCatchUp && !other.State.Final()
		found = isUnfinishedCatchUp && slices.ContainsFunc(other.Machines, needsRetry)
		return !found
	})
	return found
}
