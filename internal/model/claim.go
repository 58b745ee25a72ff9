package model

// When a job is due, the leader proposes a claim for that scheduled time, or "tick". The replicated state machine then
// either creates a run or records a skip. It decides each tick only once, so a job does not start twice if a claim is
// repeated or the leader changes.

// Claim asks the state machine to create a run for one of a job's scheduled times (a tick). It can also ask the state
// machine to record why that run is skipped.
type Claim struct {
	Job string `cbor:"1,keyasint"`
	// Digest identifies the job definition from which the leader computed the tick. The claim is rejected if another
	// definition is active.
	Digest Digest `cbor:"2,keyasint"`
	Tick   int64  `cbor:"3,keyasint"` // Unix seconds
	// Skip is the reason for skipping the tick, or 0 to request a run. It can be [SkipMissed], [SkipNoLauncher],
	// [SkipChanged], [SkipOverload] or [SkipRecovered]. The state machine detects the other reasons by itself.
	Skip SkipReason `cbor:"4,keyasint,omitempty"`
	// LastTick and Count let one claim skip several consecutive ticks. The claim then covers Count ticks, from Tick to
	// LastTick.
	LastTick int64  `cbor:"5,keyasint,omitempty"`
	Count    uint64 `cbor:"6,keyasint,omitempty"`
	Cause    string `cbor:"7,keyasint,omitempty"` // such as CauseTick
	// DelayedRun is the number of the job's oldest run that waits because the nodes have too much work, or 0.
	// Neither it nor a later run counts as hanging.
	DelayedRun uint64 `cbor:"8,keyasint,omitempty"`
}

// The possible values of [Claim.Cause] and [Run.Cause], which record why a run was started.
const (
	// CauseTick means that the run was started on schedule.
	CauseTick = "tick"
	// CauseMisfire means that the cluster missed the scheduled time, and started the run late.
	CauseMisfire = "misfire"
	// CauseRetry means that the run is an automatic retry of a failed run.
	CauseRetry = "retry"
	// CauseAfter means that the run was triggered by the outcome of another job. See [Job.After].
	CauseAfter = "after"
	// CauseExec means that the run is a one-off command from spctl exec.
	CauseExec = "exec"
	// CauseManual means that a user started the job.
	CauseManual = "manual"
	// CauseRerun means that a user repeated an earlier run, on some or all of its machines.
	CauseRerun = "rerun"
	// CauseCatchUp means that the run repeats a scheduled run on the machines that were unreachable then. See
	// [Job.CatchUp].
	CauseCatchUp = "catch-up"
)

// ClaimOutcome is the state machine's decision about a [Claim].
type ClaimOutcome uint8

// The possible outcomes of a claim.
const (
	// ClaimRun means that the job has a run for the requested scheduled time. The run was created by this claim or by
	// an earlier one.
	ClaimRun ClaimOutcome = iota + 1
	// ClaimSkipped means that the job does not run at the scheduled time, and that this time is recorded as skipped.
	ClaimSkipped
	// ClaimAlreadyDecided means that the request came too late, so no run is created. The job has already run or been
	// skipped for this scheduled time, but the history does not show which.
	ClaimAlreadyDecided
	// ClaimStale means that the claim is based on an outdated job definition. The caller must recompute the job's
	// schedule.
	ClaimStale
	// ClaimEarly means that the job was not due yet. The timestamp of the claim's log entry is earlier than the
	// scheduled time.
	ClaimEarly
)

// ClaimResult is the state machine's response to one [Claim].
type ClaimResult struct {
	Outcome ClaimOutcome
	Run     uint64 // the run's number, if Outcome is ClaimRun
	RunID   string
	Skip    SkipReason // the reason, if Outcome is ClaimSkipped
}
