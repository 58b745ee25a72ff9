package fsm

import (
	"fmt"

	"github.com/syscollective/saltpeter/internal/model"
)

// recordNoRetryReason records why a failed run won't be retried, so that users can see the reason. The reason goes into
// r.Attempt.DropReason. Nothing is recorded if the job has no retries configured.
func (a *applier) recordNoRetryReason(j *job, r *run) {
	// Clusters that haven't activated Rules3 store no reason.
	if !a.s.rulesActive(recordsNoRetryReason) {
		return
	}
	unsuccessful := r.State == model.RunFailed || r.State == model.RunLaunchFailed ||
		r.State == model.RunKilled
	hasReason := r.Attempt != nil && r.Attempt.DropReason != ""
	retriedOrPending := r.HasRetry()
	if !unsuccessful || retriedOrPending || hasReason {
		return
	}

	// Use the job's current retry settings. If the job was removed (it is not Active), use those that r ran with.
	retry := a.s.definitionOfRun(r).Retry
	if j.Active {
		retry = a.s.definitionByDigest(j.Digest).job.Retry
	}
	if retry.Times == 0 {
		return
	}

	reason := a.noRetryReason(j, r, &retry)
	r.mutableAttempt().DropReason = reason
}

// noRetryReason returns the text that tells users why the failed run r is not retried. All nodes must store the same
// text, so some of the wording depends on the cluster's version.
func (a *applier) noRetryReason(j *job, r *run, retry *model.Retry) string {
	switch {
	case r.KilledBy != "":
		return "killed by " + r.KilledBy
	case !j.Active:
		return a.s.wordingForClusterVersion(jobRemovedText)
	case a.changingEpoch: // unfinished runs are being ended after a restore or recovery
		return "a backup was restored"
	}
	if danger := a.s.describeDangerOfRetry(r); danger != "" {
		return danger
	}

	// A lost machine may still be running the command, so it is retried only if the job sets retry.Lost.
	lostText := a.s.describeLostMachines(r)
	if lostText != "" && !retry.IncludesLost {
		return lostText + ", and the command may still run there (`retry: {lost: true}` retries those too)"
	}
	if r.retryNumber() >= retry.Times {
		return fmt.Sprintf(a.s.wordingForClusterVersion(retryLimitFormat), formatRepeatCount(retry.Times))
	}
	anyMachineKilled := r.CumulativeCounts()[model.Killed] > 0 // in this attempt or an earlier one
	if anyMachineKilled && a.s.rulesActive(usesRevisedWording) {
		return "killed machines are not retried"
	}
	return a.s.wordingForClusterVersion(noMachineToRetryText)
}

// describeDangerOfRetry says why a result of r forbids a retry on any machine, or returns "".
func (s *state) describeDangerOfRetry(r *run) string {
	if r.EndReason == model.ReasonRolloutStopped {
		return "maintenance has stopped the rollout"
	}
	if r.Counts[model.Lost] > 0 && s.definitionOfRun(r).Reboot != nil {
		return "a machine was lost, and a retry would take more machines down"
	}
	for i := range r.numTargets() {
		switch r.targetAt(i).endReason() {
		case model.ReasonRebootFailed:
			return "a reboot has failed, and a retry would take more machines down"
		case model.ReasonRepeated:
			if s.distinguishesHistories() {
				return "a machine had already started it, for a second cluster or before a rollback of the nodes"
			}
			return "the nodes were probably rolled back, and a retry could repeat the command"
		}
	}
	return ""
}

// describeLostMachines names the machines that were lost during the given run or its earlier attempts, as in "web-1 and
// 2 more were lost". It returns "" if there are none. It also returns "" if the run has other failures that can be
// retried.
func (s *state) describeLostMachines(r *run) string {
	const retryLost = false // so isRetryable is true only for the other failures
	var names []string
	hasOtherFailures := false
	s.eachAttempt(r, func(attempt *run) bool {
		for i := range attempt.numTargets() {
			t := attempt.targetAt(i)
			// flagAssumed means that the machine reported no result, so the leader inferred one.
			isLost := t.hasFlag(flagAssumed) && t.State != model.OK
			if isLost {
				names = append(names, t.machineName())
			}
			if attempt == r && t.isRetryable(retryLost) {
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

func formatRepeatCount(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}
