package sim

import (
	"slices"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// jobOfRun returns the job name of run num, or "" if no running node has that run in its history.
func (w *world) jobOfRun(num uint64) string {
	for _, n := range w.nodes {
		if proc := n.proc.Load(); proc != nil {
			if r, ok := proc.state.View().Run(num); ok {
				return r.Job
			}
		}
	}
	return ""
}

// checkRetries checks that a failed run is retried once, on the machines with a confirmed failure, or records why it is
// not retried.
func (w *world) checkRetries(view *fsm.View) {
	retriesByParent := map[string][]*model.Run{}
	view.Runs(0, func(r *model.Run) bool {
		if r.Cause == model.CauseRetry {
			retriesByParent[r.Parent] = append(retriesByParent[r.Parent], r)
		}
		return true
	})
	view.Runs(0, func(run *model.Run) bool {
		retries := retriesByParent[run.ID]
		if len(retries) > 0 {
			w.history.countEvent("retried")
		}
		if len(retries) > 1 {
			w.history.failf("retry", "%s was tried again %d times", run.ID, len(retries))
		}
		// For a deleted job, docs/stopping.md: "no further batch or retry starts"
		status, active := view.Job(run.Job)
		if !active || w.files.wasRemoved(run.Job) {
			return true
		}
		confirmed, assumed := failedMachines(view, run)
		if len(retries) == 1 {
			w.checkRetryMachines(view, run, retries[0], confirmed, assumed, status.Job.Retry.IncludesLost)
		}
		attempt := run.Attempt
		number := 0
		if attempt != nil {
			number = attempt.Number
		}
		// For a lost machine, docs/retries.md: "It isn't retried, because its command may still be running."
		failed := (run.State == model.RunFailed && len(confirmed) > 0) || run.State == model.RunLaunchFailed
		// docs/retries.md: "The next scheduled run cancels a waiting retry"
		// docs/retries.md: "A retry is canceled if you kill the run, or if it is due during a pause or the job's
		// maintenance."
		noRetryRecorded := attempt == nil ||
			(attempt.Next == "" && attempt.DropReason == "" && attempt.RetryMillis == 0)
		if failed && run.KilledBy == "" && number < status.Job.Retry.Times && noRetryRecorded {
			w.history.failf("retry", "%s failed on %v, is not tried again and does not say why: %+v",
				run.ID, confirmed, attempt)
		}
		if attempt != nil && attempt.RetryMillis != 0 &&
			time.Since(time.UnixMilli(attempt.RetryMillis)) > 2*time.Minute {
			w.history.failf("retry", "%s waits to be tried again since %s",
				run.ID, w.history.formatTime(time.UnixMilli(attempt.RetryMillis)))
		}
		return true
	})
}

// failedMachines returns the machines on which r has a confirmed failure, and separately the machines whose result is
// or once was assumed.
func failedMachines(view *fsm.View, r *model.Run) (confirmed, assumed []string) {
	view.TargetsOf(r.Num, 0, func(t model.Target) bool {
		switch {
		case t.Assumed || t.AssumptionReplaced:
			assumed = append(assumed, t.Machine)
		case slices.Contains([]model.TargetState{
			model.Failed, model.TimedOut, model.NotStarted, model.Unreachable,
		}, t.State):
			confirmed = append(confirmed, t.Machine)
		}
		return true
	})
	return confirmed, assumed
}

// checkRetryMachines checks that retry covers the machines on which r failed, and no others. retryLost is the job's
// setting for retrying lost machines.
func (w *world) checkRetryMachines(
	view *fsm.View, r, retry *model.Run, confirmed, assumed []string, retryLost bool,
) {
	// docs/retries.md: "A run that found no Salt master is retried too."
	if r.State == model.RunLaunchFailed {
		return
	}
	// docs/retries.md: "With number_of_targets, a retry picks another machine if there is one."
	retried := slices.Concat(retry.Machines, retry.Attempt.ReplacedMachines)
	for _, m := range retried {
		t, _ := view.FindTarget(r.Num, m)
		// docs/retries.md: "If it comes back rebooted, it has failed, and is retried. To retry lost machines anyway,
		// write retry: {lost: true}."
		restarted := t.AssumptionReplaced && t.State == model.Failed
		retryableLoss := (retryLost || restarted) && slices.Contains(assumed, m)
		if !slices.Contains(confirmed, m) && !retryableLoss {
			w.history.failf("retry", "%s tries %s again, where %s did not fail for sure", retry.ID, m, r.ID)
		}
	}
	for _, m := range confirmed {
		// fsm/DESIGN.md: "A retry leaves out the machines on which a newer start has run."
		if !slices.Contains(retried, m) && !hasRunBetween(view, r, retry, m) {
			w.history.failf("retry", "%s leaves out %s, where %s failed", retry.ID, m, r.ID)
		}
	}
}

// hasRunBetween reports whether a run of the same job between r and next had machine as a target.
func hasRunBetween(view *fsm.View, r, next *model.Run, machine string) (found bool) {
	view.RunsOfJob(r.Job, next.Num, func(other *model.Run) bool {
		_, hasMachine := view.FindTarget(other.Num, machine)
		found = hasMachine && other.Num > r.Num
		return !found && other.Num > r.Num
	})
	return found
}
