package summary

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// retryOfRemovedJobText is the reason why the pending retry of a removed job won't start.
const retryOfRemovedJobText = "the job was removed (unless it is added back before the retry is due)"

// currentRunOf is like [RunOf], but includes what configuration changes since the claim mean for the run.
func currentRunOf(v View, r *saltpeter.Run) api.Run {
	out := RunOf(r)
	out.JobChange = jobChangeOf(v, r)
	out.WillBeDropped = willBeDropped(v, r)
	out.Retry = currentAttemptOf(v, r)
	return out
}

// jobChangeOf returns the [api.Run.JobChange] of r.
func jobChangeOf(v View, r *saltpeter.Run) string {
	isOver := r.State.Final() && !hasScheduledRetry(r)
	if isOver || r.Cause == saltpeter.CauseExec {
		return ""
	}
	job, exists := v.Job(r.Job)
	switch {
	case !exists && !willBeDropped(v, r):
		return api.JobRemoved
	case exists && job.Digest != r.Digest && blockingRunID(v, r) == "": // a queued run gets the latest definition
		return api.JobEdited
	default:
		return ""
	}
}

// willBeDropped reports whether r belongs to a removed job, and waits for an earlier run or for its first resource.
func willBeDropped(v View, r *saltpeter.Run) bool {
	if r.State.Final() || r.Cause == saltpeter.CauseExec || r.StartedMillis != 0 {
		return false
	}
	_, exists := v.Job(r.Job)
	mayWaitForSplay := r.Splay != nil && r.Splay.NextMillis != 0 // that alone doesn't get a run dropped
	return !exists && !mayWaitForSplay && v.WaitsFor(r.Num) != ""
}

// currentAttemptOf returns r's attempt in its API form. It reports the scheduled retry of a removed job as dropped,
// although the state machine drops it only when it is due. It also says if a maintenance or pause will drop it.
func currentAttemptOf(v View, r *saltpeter.Run) *api.Attempt {
	attempt := attemptToAPI(r.Attempt)
	switch {
	case !hasScheduledRetry(r):
	case !awaitsRetry(v, r):
		attempt.At = 0
		attempt.Dropped = retryOfRemovedJobText
	default:
		windows := newMaintenanceWindowIndex(v, attempt.At.Time()).forJob(r.Job, r.Group)
		if reason := skipReasonAt(windows, int64(attempt.At)); reason != 0 {
			attempt.BlockedBy = reason.String()
		}
	}
	return attempt
}

// awaitsRetry reports whether r has a scheduled retry, and its job has not been removed.
func awaitsRetry(v View, r *saltpeter.Run) bool {
	return hasScheduledRetry(r) && jobChangeOf(v, r) != api.JobRemoved
}

func hasScheduledRetry(r *saltpeter.Run) bool { return r.Attempt != nil && r.Attempt.RetryMillis != 0 }
