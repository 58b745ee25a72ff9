package summary

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// retryOfRemovedJobText tells users why a pending retry won't start after its job is removed.
const retryOfRemovedJobText = "the job was removed (unless it is added back before the retry is due)"

// runToAPIWithJobChanges is like [RunOf], but also fills in the fields that depend on the job's current state. They say
// whether the job was edited or removed after r was created, and how that affects r.
func runToAPIWithJobChanges(v View, r *model.Run) api.Run {
	out := RunOf(r)
	out.JobChange = jobChangeSinceRunCreated(v, r)
	out.WillBeDropped = isQueuedRunOfRemovedJob(v, r)
	out.Retry = retryStatusOf(v, r)
	if !out.AwaitsRetry() {
		out.Class = r.Class().String()
	}
	return out
}

// jobChangeSinceRunCreated returns [api.JobEdited] or [api.JobRemoved] if r's job has changed since r was created. It
// returns "" if there is no change to report. See [api.Run.JobChange].
func jobChangeSinceRunCreated(v View, r *model.Run) string {
	isOver := r.State.Final() && !r.AwaitsRetry()
	if isOver || r.Cause == model.CauseExec {
		return ""
	}
	job, exists := v.Job(r.Job)
	if !exists {
		if isQueuedRunOfRemovedJob(v, r) {
			return "" // reported as [api.Run.WillBeDropped] instead
		}
		return api.JobRemoved
	}

	// An edit doesn't matter to a run that waits for an earlier run, because it will get the latest definition.
	if job.Digest != r.Digest && blockingRunID(v, r) == "" {
		return api.JobEdited
	}
	return ""
}

// isQueuedRunOfRemovedJob reports whether r is a queued run whose job has been removed. Queued means that r has not
// started, and is waiting for an earlier run or a shared resource.
func isQueuedRunOfRemovedJob(v View, r *model.Run) bool {
	if r.State.Final() || r.Cause == model.CauseExec || r.StartedMillis != 0 {
		return false
	}
	_, exists := v.Job(r.Job)
	// WaitReason also reports the wait for a splay, the delay that spreads out the starts of a run's machines. That
	// wait doesn't count as being queued.
	mayWaitForSplay := r.Splay != nil && r.Splay.NextMillis != 0
	return !exists && !mayWaitForSplay && v.WaitReason(r.Num) != ""
}

// retryStatusOf returns r's retry status in its API form. For a pending retry, it also predicts whether the retry will
// be dropped or blocked.
func retryStatusOf(v View, r *model.Run) *api.Attempt {
	attempt := attemptToAPI(r)
	if !r.AwaitsRetry() {
		return attempt
	}

	// The state machine drops the retry of a removed job only when it is due. Show it as dropped right away.
	if jobRemoved := !awaitsRetry(v, r); jobRemoved {
		attempt.At = 0
		attempt.Dropped = retryOfRemovedJobText
		return attempt
	}

	// The retry is blocked if it is due during a maintenance window or pause.
	windows := newMaintenanceWindowIndex(v, attempt.At.Time()).forJob(r.Job, r.Group)
	if reason := skipReasonAt(windows, int64(attempt.At)); reason != 0 {
		attempt.BlockedBy = reason.String()
	}
	return attempt
}

// awaitsRetry reports whether r has a scheduled retry, and its job has not been removed.
func awaitsRetry(v View, r *model.Run) bool {
	return r.AwaitsRetry() && jobChangeSinceRunCreated(v, r) != api.JobRemoved
}
