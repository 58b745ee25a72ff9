package fsm

import "github.com/syscollective/saltpeter"

// scheduleRetry schedules a retry of r, if r has failed and its job allows another attempt.
func (a *applier) scheduleRetry(j *job, r *run) {
	failed := r.State == saltpeter.RunFailed || r.State == saltpeter.RunLaunchFailed
	if !failed || r.KilledBy != "" || !j.Active || a.changingEpoch {
		return
	}
	retry := a.s.definitionByDigest(j.Digest).job.Retry
	anyRetryable, anyOpen := a.s.hasRetryableTargets(r, retry.Lost)
	if r.retryNumber() >= retry.Times || (r.State == saltpeter.RunFailed && !anyRetryable) {
		return
	}
	attempt := saltpeter.Attempt{First: r.ID, Whole: len(r.Machines) == 0}
	if r.Attempt != nil {
		attempt = *r.Attempt
	}
	r.Attempt = &attempt
	if newer := a.s.supersedingRun(j, r); newer != nil {
		attempt.Dropped = supersededRetryMessage(newer)
		return
	}
	if r.State == saltpeter.RunFailed && !anyOpen {
		attempt.Dropped = nothingToRetryText
		return
	}
	retryAt := a.env.Millis + retry.Delay.Milliseconds()
	if deadline := a.s.startDeadline(r); deadline != 0 && retryAt > deadline {
		attempt.Dropped = "a retry would start too late (start_within)"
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
	s.retriesByJob.Ascend(jobRunKey{job: job}, func(key jobRunKey) bool {
		if key.job == job {
			nums = append(nums, key.num)
		}
		return key.job == job
	})
	return nums
}

// cancelRetry cancels the scheduled retry of r and records the reason. r's outcome is now final, so it also updates the
// job's health and alert.
func (a *applier) cancelRetry(r *run, reason string) {
	a.s.untrackRetry(r)
	attempt := *r.Attempt
	attempt.RetryMillis = 0
	attempt.Dropped = reason
	r.Attempt = &attempt
	a.markRunChanged(r.Num)
	a.emitRunEvent(r, saltpeter.Event{Type: saltpeter.EventRetryDropped, State: r.State.String(), Text: reason})
	if j := a.s.mutableJob(r.Job); j != nil && a.s.rulesActive(CodeRules3) {
		a.updateJobHealth(j, r, outcomeChange{})
		return
	}
	a.updateJobAlertLegacy(r, false)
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
