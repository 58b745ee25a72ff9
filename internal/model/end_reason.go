package model

// EndReason says why a run ended, either as a whole or on one machine. It is zero if the final state already makes the
// reason clear. It is meant for programs; users see a separate text.
type EndReason uint8

// The end reasons. Their values are stored in snapshots, so add new reasons only at the end.
const (
	// ReasonReplaced means that the run was killed to make way for the job's next run, because the job has the setting
	// "overlap: replace". The killed run counts as a failure.
	ReasonReplaced EndReason = iota + 1
	// ReasonCanceled means that a run or command was canceled while it was waiting to start, for example because of
	// maintenance.
	ReasonCanceled
	// ReasonTooLate means that the command could not start before the job's start_within deadline.
	ReasonTooLate
	// ReasonJobChanged means that the job was edited while the run waited to start. The edited job does not accept the
	// run's parameters.
	ReasonJobChanged
	// ReasonRestored means that the run was still unfinished when the cluster was restored from a backup, or recovered
	// after losing most of its nodes.
	ReasonRestored
	// ReasonNotMatched means that a user asked to run the job on a machine that is not among the job's targets.
	ReasonNotMatched
	// ReasonDeclined means that the machine's wrapper responded, but did not start the command.
	ReasonDeclined
	// ReasonAlreadyFailed means that a user killed the run, but it would have failed even if the machines that the kill
	// stopped had succeeded.
	ReasonAlreadyFailed
	// ReasonRebooted means that the machine has succeeded after a reboot (see [Job.Reboot]).
	ReasonRebooted
	// ReasonRebootFailed means that the machine's turn ended before it had booted and passed its check.
	ReasonRebootFailed
	// ReasonNotRebooted means that the command has succeeded, but the machine could not be told to reboot.
	ReasonNotRebooted
	// ReasonRepeated means that the machine had already started this run, which the cluster had forgotten.
	ReasonRepeated
	// ReasonRolloutKilled means that a kill ended the machine's turn in a job with [Job.Reboot], before any reboot.
	ReasonRolloutKilled
	// ReasonRolloutStopped means that maintenance has stopped a run of a job with [Job.Reboot].
	ReasonRolloutStopped
)

var endReasonNames = [...]string{
	ReasonReplaced:   "replaced",
	ReasonCanceled:   "canceled",
	ReasonTooLate:    "too-late",
	ReasonJobChanged: "job-changed",
	ReasonRestored:   "restored",
	ReasonNotMatched: "not-matched",
	ReasonDeclined:   "declined",

	ReasonAlreadyFailed:  "already-failed",
	ReasonRebooted:       "rebooted",
	ReasonRebootFailed:   "reboot-failed",
	ReasonNotRebooted:    "not-rebooted",
	ReasonRepeated:       "repeated",
	ReasonRolloutKilled:  "rollout-killed",
	ReasonRolloutStopped: "rollout-stopped",
}

// String returns the reason's name as used in the API. It returns "" for the zero value and for unknown reasons.
func (r EndReason) String() string {
	if int(r) < len(endReasonNames) {
		return endReasonNames[r]
	}
	return ""
}

// IsRebootFailure reports whether the job's own command has succeeded, so that the exit code says nothing.
func (r EndReason) IsRebootFailure() bool {
	return r == ReasonRebootFailed || r == ReasonNotRebooted || r == ReasonRolloutStopped
}
