package saltpeter

// Claim asks the state machine to create the run for one scheduled time (tick) of a job, or to record why that tick is
// skipped.
type Claim struct {
	Job string `cbor:"1,keyasint"`
	// Digest identifies the job definition that the claim was planned with. The claim is rejected if another definition
	// is active.
	Digest Digest `cbor:"2,keyasint"`
	Tick   int64  `cbor:"3,keyasint"` // Unix seconds
	// Skip is the reason for skipping the tick, or 0 to request a run. Only reasons that the state machine can't know
	// by itself appear here: [SkipMissed], [SkipNoLauncher] and [SkipChanged].
	Skip SkipReason `cbor:"4,keyasint,omitempty"`
	// Last and Count let one claim skip several consecutive ticks. They give the last of these ticks and their number.
	// The Tick field holds the first.
	Last  int64  `cbor:"5,keyasint,omitempty"`
	Count uint64 `cbor:"6,keyasint,omitempty"`
	Cause string `cbor:"7,keyasint,omitempty"`
}

// The possible values of [Claim.Cause] and [Run.Cause], which record why a run was started.
const (
	// CauseTick means that the run was started on schedule.
	CauseTick = "tick"
	// CauseMisfire means that the run is a late start for a scheduled time that could not be handled on time.
	CauseMisfire = "misfire"
	// CauseRetry means that the run is an automatic retry of a failed run.
	CauseRetry = "retry"
	// CauseAfter means that the run was triggered by the outcome of another job. See [Job.After].
	CauseAfter = "after"
	// CauseExec means that the run is a one-off command from spctl exec.
	CauseExec = "exec"
	// CauseManual means that a user started the job.
	CauseManual = "manual"
	// CauseRerun means that a user started the job again on machines of an earlier run.
	CauseRerun = "rerun"
	// CauseCatchUp means that the run is for machines that were unreachable in a scheduled run. See [Job.CatchUp].
	CauseCatchUp = "catch-up"
)

// ClaimOutcome is the state machine's decision about a [Claim].
type ClaimOutcome uint8

// The possible outcomes of a claim.
const (
	// ClaimRun means that a run was created for the scheduled time, by this claim or by an earlier copy of it.
	ClaimRun ClaimOutcome = iota + 1
	// ClaimSkipped means that the tick was recorded as skipped.
	ClaimSkipped
	// ClaimDecided means that the claim came too late to create a run. The job's schedule (its high-water mark) has
	// already reached or passed the claimed time, and no run exists for that time.
	ClaimDecided
	// ClaimStale means that the claim is based on an outdated job definition. The caller must recompute the job's
	// schedule.
	ClaimStale
	// ClaimEarly means that the claimed time is still in the future, according to the log entry's timestamp.
	ClaimEarly
)

// ClaimResult is the state machine's response to one [Claim].
type ClaimResult struct {
	Outcome ClaimOutcome
	Run     uint64 // the run's number
	RunID   string
	Skip    SkipReason
}
