package saltpeter

// EndReason says why a run or a target (one machine of a run) ended, in the cases where its state alone is ambiguous.
// It is meant for programs to check; users are shown the text that is stored with it. The zero value means that no
// reason was recorded.
type EndReason uint8

// The end reasons. Their values are stored in snapshots, so add new reasons only at the end.
const (
	// ReasonReplaced means that the job's next run killed this run (overlap: replace). It counts as a failure.
	ReasonReplaced EndReason = iota + 1
	// ReasonCanceled means that the start was called off while it waited, for example because of maintenance.
	ReasonCanceled
	// ReasonTooLate means that the command could not start before the job's start_within deadline.
	ReasonTooLate
	// ReasonJobChanged means that the job was edited while the run waited, and no longer accepts the run's parameters.
	ReasonJobChanged
	// ReasonRestored means that the cluster was restored or recovered while the run was unfinished.
	ReasonRestored
	// ReasonNotMatched means that a user named a machine that the job's targets don't match.
	ReasonNotMatched
	// ReasonDeclined means that the machine's wrapper responded, but did not start the command.
	ReasonDeclined
)

var endReasonNames = [...]string{
	ReasonReplaced:   "replaced",
	ReasonCanceled:   "canceled",
	ReasonTooLate:    "too-late",
	ReasonJobChanged: "job-changed",
	ReasonRestored:   "restored",
	ReasonNotMatched: "not-matched",
	ReasonDeclined:   "declined",
}

// String returns the reason's name as used in the API. It returns "" for the zero value and for unknown reasons.
func (r EndReason) String() string {
	if int(r) < len(endReasonNames) {
		return endReasonNames[r]
	}
	return ""
}
