package rig

import (
	"slices"
	"strings"
)

// checkRetries checks that each failed run of the job was retried exactly once, and only on machines where it failed,
// unless the run records a reason for not retrying.
func (c *checker) checkRetries(job *Job) {
	retriesByParent := make(map[string][]*Run)
	for i := range c.runs {
		if run := &c.runs[i]; run.Job == job.Name && run.Cause == "retry" {
			retriesByParent[run.Parent] = append(retriesByParent[run.Parent], run)
		}
	}
	for i := range c.runs {
		run := &c.runs[i]
		// docs/recovery.md: "Their starts aren't retried, and start no other job."
		if run.Job != job.Name || c.restoredRuns[run.ID] {
			continue
		}
		if len(retriesByParent[run.ID]) > 1 {
			c.report("retry", *run.Claimed, "run %s was tried again %d times", run.ID, len(retriesByParent[run.ID]))
		}
		var failed []string
		for _, target := range c.Targets[run.ID] {
			isRetryable := slices.Contains([]string{"failed", "timeout", "not-started", "unreachable"}, target.State)
			// For a lost machine, docs/retries.md: "It isn't retried, because its command may still be running."
			if !target.Presumed && isRetryable {
				failed = append(failed, target.Machine)
			}
		}
		needsRetry := run.State == "failed" && run.KilledBy == "" && run.Retry.Number < job.Retries && len(failed) > 0
		// A run that was collected early may not name its retry yet, so the retry itself counts too.
		wasRetried := len(retriesByParent[run.ID]) > 0 || run.Retry.Next != ""
		// docs/retries.md: "The next scheduled run cancels a waiting retry"
		// docs/retries.md: "A retry is canceled if you kill the run, or if it is due during a pause or the job's
		// maintenance."
		isDroppedOrPending := run.Retry.Dropped != "" || run.Retry.At != nil
		if needsRetry && !wasRetried && !isDroppedOrPending {
			c.report("retry", *run.Claimed, "run %s failed on %v, is not tried again and does not say why",
				run.ID, failed)
		}
		for _, retry := range retriesByParent[run.ID] {
			for _, target := range c.Targets[retry.ID] {
				if !slices.Contains(failed, target.Machine) {
					c.report("retry", *retry.Claimed, "run %s tries %s again, where run %s did not fail for sure",
						retry.ID, target.Machine, run.ID)
				}
			}
		}
	}
}

// retryHadToSkip reports whether run is a retry that had to skip the target's machine, because the machine was under
// maintenance or busy with another run of the job.
// docs/retries.md: "A machine that is busy or under maintenance is not-started in the retry, and still counts as
// failed."
func (c *checker) retryHadToSkip(run *Run, target *Target) bool {
	if run.Cause != "retry" {
		return false
	}
	isNamedInText := func(other Run) bool {
		return other.Job == run.Job && other.ID != run.ID && slices.Contains(strings.Fields(target.Text), other.ID)
	}
	return c.mayHaveHadMaintenance(target.Machine, run) || slices.ContainsFunc(c.runs, isNamedInText)
}

// checkDependentRuns checks a job that starts after another job. Each successful run of the other job must have caused
// exactly one run or one recorded skip.
// docs/concepts.md: "A start is skipped if it isn't allowed at that moment"
func (c *checker) checkDependentRuns(job *Job) {
	if job.After == "" {
		return
	}
	started := make(map[string]int)
	for i := range c.runs {
		if run := &c.runs[i]; run.Job == job.Name && run.Cause == "after" {
			started[run.Parent]++
		}
	}
	for _, series := range c.skips[job.Name] {
		if _, parentID, ok := strings.Cut(series.Detail, "; due after "); ok {
			started[parentID]++
		}
	}
	for i := range c.runs {
		run := &c.runs[i]
		// docs/recovery.md: "Their starts aren't retried, and start no other job."
		if run.Job != job.After || c.restoredRuns[run.ID] || len(run.Subset) > 0 {
			continue
		}
		count := started[run.ID]
		isMissing := count == 0 && run.State == "ok" && !c.wasOvertaken(run) && !c.skippedFailingMachine(run)
		if count > 1 || isMissing {
			c.report("after", *run.Claimed, "run %s is %s, and %s was started or skipped %d times for it",
				run.ID, run.State, job.Name, count)
		}
	}
}

// skippedFailingMachine reports whether the run left out a busy machine whose last result for the job was a failure
// when the run ended.
// docs/chains.md: "verify doesn't start if backup has skipped a busy machine on which it is failing."
func (c *checker) skippedFailingMachine(run *Run) bool {
	return slices.ContainsFunc(c.Targets[run.ID], func(skipped Target) bool {
		if skipped.State != "overlap" {
			return false
		}
		last := Target{State: "ok"}
		for i := range c.runs {
			for _, target := range c.Targets[c.runs[i].ID] {
				isResult := target.State != "overlap" && target.State != "maintenance"
				isLater := target.Ended.After(last.Ended) && !target.Ended.After(*run.Ended)
				if c.runs[i].Job == run.Job && target.Machine == skipped.Machine && isResult && isLater {
					last = target
				}
			}
		}
		return last.State != "ok"
	})
}

// wasOvertaken reports whether one of the run's machines was given up as lost and later reported its real result, and
// the job has a newer run.
// docs/chains.md: "Nor does it start for a late result, if a newer full start already has its result."
func (c *checker) wasOvertaken(run *Run) bool {
	isNewer := func(other Run) bool { return other.Job == run.Job && other.Claimed.After(*run.Claimed) }
	return slices.ContainsFunc(c.Targets[run.ID], func(target Target) bool { return target.Replaced }) &&
		slices.ContainsFunc(c.runs, isNewer)
}
