package fsm

import "github.com/syscollective/saltpeter/internal/model"

// A retry is scheduled by storing its due time in the failed run (Attempt.RetryMillis). Two indexes list these runs:
// one by due time, for the leader, and one by job. A job can have several scheduled retries, for different machines.

// scheduleRetry schedules a retry of the finished run r, if r has failed and its job j allows another attempt.
func (a *applier) scheduleRetry(j *job, r *run) {
	failedOnMachines := r.State == model.RunFailed
	failed := failedOnMachines || r.State == model.RunLaunchFailed
	// a.changingEpoch is true while a restore or a recovery ends the unfinished runs.
	if !failed || r.KilledBy != "" || !j.Active || a.changingEpoch {
		return
	}
	policy := a.s.definitionByDigest(j.Digest).job.Retry
	maxRetries, retryLostMachines := policy.Times, policy.IncludesLost
	if r.retryNumber() >= maxRetries || a.s.describeDangerOfRetry(r) != "" {
		return
	}
	// anyRetryable: a machine failed in a way that allows a retry. anyLeftToRetry: at least one such failure has not
	// been cleared or taken over by another run. A run whose launch failed has no machines to check.
	anyRetryable, anyLeftToRetry := a.s.hasRetryableTargets(r, retryLostMachines)
	if failedOnMachines && !anyRetryable {
		return
	}

	attempt := r.mutableAttempt()

	// If the retry is unnecessary or too late, DropReason tells users why there is none.
	if newer := a.s.supersedingRun(j, r); newer != nil {
		attempt.DropReason = supersededRetryMessage(newer)
		return
	}
	if failedOnMachines && !anyLeftToRetry {
		attempt.DropReason = nothingToRetryText
		return
	}
	retryAt := a.env.Millis + policy.Delay.Milliseconds()
	if deadline := a.s.startDeadline(r); deadline != 0 && retryAt > deadline {
		attempt.DropReason = "a retry would start too late (start_within)"
		return
	}

	attempt.RetryMillis = retryAt
	a.s.trackRetry(r)
}

// trackRetry adds r to the indexes of scheduled retries.
func (s *state) trackRetry(r *run) {
	s.retriesByTime.Set(r.retryTimeKey())
	s.retriesByJob.Set(jobRunKey{r.Job, r.Num})
}

func (s *state) untrackRetry(r *run) {
	s.retriesByTime.Delete(r.retryTimeKey())
	s.retriesByJob.Delete(jobRunKey{r.Job, r.Num})
}

func (r *run) retryTimeKey() timeKey[uint64] { return timeKey[uint64]{r.Attempt.RetryMillis, r.Num} }

// runsAwaitingRetry returns the job's runs that have a scheduled retry, oldest first.
func (s *state) runsAwaitingRetry(job string) (nums []uint64) {
	treeOfSet(s.retriesByJob).Ascend(jobRunKey{job: job}, func(key jobRunKey) bool {
		if key.job != job {
			return false
		}
		nums = append(nums, key.num)
		return true
	})
	return nums
}

// cancelRetry cancels the scheduled retry of r and records the reason. This makes r's failure final.
func (a *applier) cancelRetry(r *run, reason string) {
	a.s.untrackRetry(r)
	attempt := r.mutableAttempt()
	attempt.RetryMillis = 0
	attempt.DropReason = reason
	a.markRunChanged(r.Num)
	a.emitRunEvent(r, model.Event{Type: model.EventRetryDropped, State: r.State.String(), Text: reason})

	if !a.s.usesStarts() {
		a.updateJobAfterCanceledRetryLegacy(r)
		return
	}
	var noNewResult *run
	a.markJobChanged(a.s.mutableJob(r.Job), noNewResult)
}

// cancelJobRetries cancels all scheduled retries of a job.
func (a *applier) cancelJobRetries(job, reason string) {
	for _, num := range a.s.runsAwaitingRetry(job) {
		a.cancelRetry(a.s.mutableRun(num), reason)
	}
}

// cancelAllRetries cancels the scheduled retries of all jobs.
func (a *applier) cancelAllRetries(reason string) {
	var nums []uint64
	a.s.retriesByTime.Scan(func(key timeKey[uint64]) bool {
		nums = append(nums, key.id)
		return true
	})
	for _, num := range nums {
		a.cancelRetry(a.s.mutableRun(num), reason)
	}
}
