package fsm

import "github.com/syscollective/saltpeter/internal/model"

// When a machine falls silent, the leader can only assume a result, because the command may still be running. But if
// the machine has rebooted since the command started, the command has certainly ended. The leader detects a reboot from
// the machine's new boot ID and from how long the machine has been silent (see package scheduler). The target then gets
// a definite failure, so the job can be retried safely.

// rebootExitCode is the exit code that is recorded for a command that a reboot interrupted.
const rebootExitCode = 137

// RunsWithAssumedResults calls yield for each finished run that has an uncertain result, oldest first. A result is
// uncertain if the machine never reported it and the leader had to assume it. Only runs that ended after the given
// time, in Unix milliseconds, are included. Before them, it yields every run in which a lost machine holds resource
// slots.
func (v *View) RunsWithAssumedResults(after int64, yield func(*model.Run) bool) {
	for _, num := range v.s.lostHolderRuns.Keys() {
		if r, ok := v.Run(num); ok && !yield(r) {
			return
		}
	}

	// assumedRuns is sorted by end time, and each key's id is a run number.
	v.s.assumedRuns.Ascend(timeKey[uint64]{millis: after + 1}, func(key timeKey[uint64]) bool {
		_, wasYielded := v.s.lostHolderRuns.Get(key.id)
		r, ok := v.Run(key.id)
		return wasYielded || !ok || yield(r)
	})
}

// updateAssumedResultIndex keeps the entry for r in s.assumedRuns up to date. A run belongs there if it has finished,
// but one of its machines never reported a result.
func (s *state) updateAssumedResultIndex(r *run) {
	if r.State.Final() && r.assumedCount > 0 {
		s.assumedRuns.Set(r.endTimeKey())
	} else {
		s.assumedRuns.Delete(r.endTimeKey())
	}
}

// canEndTargetAfterReboot reports whether a reboot of t's machine proves that t's command is no longer running.
func (s *state) canEndTargetAfterReboot(t *target) bool {
	// Clusters that haven't activated Rules3 ignore reboots.
	if !s.rulesActive(endsCommandsAtReboot) {
		return false
	}

	// The command may be running if it was allowed to start, or if its machine was assumed lost. Targets that are left
	// over from before a restore of the cluster don't qualify.
	assumedLost := t.State == model.Lost && t.hasFlag(flagAssumed) && t.endReason() != model.ReasonRestored
	mayBeRunning := t.State == model.Granted || t.State == model.Started || assumedLost
	if !mayBeRunning {
		return false
	}

	// A new boot ID proves nothing if the wrapper has reconnected, or if two hosts have used the same machine name.
	if t.hasFlag(flagReconnected) || t.hasFlag(flagTwoHosts) {
		return false
	}

	// There must be a boot ID to compare with. A wrapper reports it when it asks for permission to start.
	hasWrapper := t.nonce != nil && !t.nonce.IsWrapperless()
	return hasWrapper && t.host.Value().bootID != ""
}

// endRebootedTarget marks the run's target at index i as failed or killed, because its machine rebooted. This replaces
// any result that the leader had guessed for the target.
func (a *applier) endRebootedTarget(r *run, i uint32, text string) {
	result := targetResult{state: model.Failed, code: rebootExitCode, text: text, final: true}
	t := r.mutableTarget(i)
	if t.hasFlag(flagKilling) { // a kill was already pending
		result.state = model.Killed
	}
	t.Flags |= flagRebooted

	// The machine had permission to start but never reported the start. Treat the command as started.
	if t.State == model.Granted {
		t = a.setTargetState(r, i, model.Started)
		t.StartedMillis = t.GrantedMillis
	}
	if !t.State.Final() {
		a.endTarget(r, i, result)
		return
	}

	// The target has already ended with an assumed result.
	a.replaceAssumedResult(r, i, result)
	hasRetry := r.HasRetry() // scheduled or already started
	if r.State == model.RunFailed && !hasRetry {
		a.reconsiderRetry(r)
	}
}

// reconsiderRetry decides again whether to retry the failed run r. A retry may have become safe, because a command that
// might have been running is now known to have ended.
func (a *applier) reconsiderRetry(r *run) {
	// Forget why the run was not retried.
	if r.Attempt != nil {
		r.mutableAttempt().DropReason = ""
	}

	if j := a.s.mutableJob(r.Job); j != nil {
		a.scheduleRetry(j, r)
		a.recordNoRetryReason(j, r)
	}
}
