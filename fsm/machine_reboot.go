package fsm

import "github.com/syscollective/saltpeter"

// If a machine reboots after its wrapper got the grant, the command is certainly no longer running. The leader detects
// this from the machine's new boot ID and from how long the wrapper has been silent (see package scheduler). The result
// is then confirmed rather than assumed, so the job can be retried.

// rebootExitCode is the exit code that is recorded for a command that a reboot interrupted.
const rebootExitCode = 137

// EndsRestarted reports whether the leader may use EndTargets to end targets whose machines have rebooted. That is
// allowed once the cluster has upgraded to Rules3.
func (v *View) EndsRestarted() bool { return v.s.rulesActive(CodeRules3) }

// Doubtful calls yield, oldest first, for each run with a result that was only assumed, because the machine never
// reported it. It visits only runs that ended after the given time, in Unix milliseconds.
func (v *View) Doubtful(after int64, yield func(*saltpeter.Run) bool) {
	v.s.assumedRuns.Ascend(timeKey[uint64]{millis: after + 1}, func(key timeKey[uint64]) bool {
		r, ok := v.Run(key.id)
		return !ok || yield(r)
	})
}

// updateAssumedResultIndex updates r's entry in the assumedRuns index. A run belongs there if it is finished, but one
// of its results is only assumed because the machine never reported it.
func (s *state) updateAssumedResultIndex(r *run) {
	if r.State.Final() && r.assumedCount > 0 {
		s.assumedRuns.Set(r.endTimeKey())
	} else {
		s.assumedRuns.Delete(r.endTimeKey())
	}
}

// canEndTargetAfterReboot reports whether t may be ended because its machine rebooted. All of these must hold:
//
//   - t's wrapper reported a boot ID when it got permission to start.
//   - Only one host has used t's machine ID.
//   - t is not left over from before a restore of the cluster.
func (s *state) canEndTargetAfterReboot(t *target) bool {
	assumedLost := t.State == saltpeter.Lost && t.hasFlag(flagAssumed) && t.endReason() != saltpeter.ReasonRestored
	mayBeRunning := t.State == saltpeter.Granted || t.State == saltpeter.Started || assumedLost
	if !s.rulesActive(CodeRules3) || !mayBeRunning || t.hasFlag(flagReconnected) || t.hasFlag(flagTwoHosts) {
		return false
	}
	return t.nonce != nil && !t.nonce.IsWrapperless() && t.host.Value().bootID != ""
}

// endRebootedTarget ends target i because its machine rebooted. If the leader had already assumed a result for the
// target, that result is replaced.
func (a *applier) endRebootedTarget(r *run, i uint32, text string) {
	result := targetResult{state: saltpeter.Failed, code: rebootExitCode, text: text, final: true}
	t := r.mutableTarget(i)
	if t.hasFlag(flagKilling) { // a kill was already pending
		result.state = saltpeter.Killed
	}
	t.Flags |= flagRebooted
	if t.State == saltpeter.Granted {
		t = a.setTargetState(r, i, saltpeter.Started)
		t.StartedMillis = t.GrantedMillis
	}
	if !t.State.Final() {
		a.endTarget(r, i, result)
		return
	}
	a.replaceAssumedResult(r, i, result)
	if r.State == saltpeter.RunFailed && !r.TriedAgain() {
		if r.Attempt != nil {
			attempt := *r.Attempt
			attempt.Dropped = ""
			r.Attempt = &attempt
		}
		if j := a.s.mutableJob(r.Job); j != nil {
			a.scheduleRetry(j, r)
			a.recordNoRetryReason(j, r)
		}
	}
}
