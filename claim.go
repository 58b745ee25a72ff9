package saltpeter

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

// StartRequest is a request for a manual run.
type StartRequest struct {
	Job string `cbor:"1,keyasint"`
	// Key is an idempotency key. For 24 hours, a request with the same key returns the same run.
	Key  string `cbor:"2,keyasint,omitempty"`
	Note string `cbor:"3,keyasint,omitempty"`
	// Machines limits the run to these machines. If it is empty, the run uses all machines that the job matches.
	Machines []string `cbor:"4,keyasint,omitempty"`
	// Parent is the ID of the run that the new run repeats, if any.
	Parent string `cbor:"5,keyasint,omitempty"`
	// Parameters holds variables for the command. The caller must have validated them against the job definition named
	// by the Digest field. The request is rejected if another definition is active.
	Parameters map[string]string `cbor:"6,keyasint,omitempty" since:"38,parameters"`
	Digest     string            `cbor:"7,keyasint,omitempty" since:"38,parameters"`
	// At is the time at which to start, in Unix seconds, or 0 to start now. If it is set, the request creates a
	// [PlannedStart], and the key stays valid until 24 hours after that start has ended.
	At int64 `cbor:"8,keyasint,omitempty" since:"42,spctl start --at"`
}

// The possible values of [PlannedStart.State].
const (
	// StartPlanned means that the start is waiting for its time.
	StartPlanned = "planned"
	// StartSkipped means that something prevented the start when it was due.
	StartSkipped = "skipped"
	// StartCanceled means that the start was called off before it was due.
	StartCanceled = "canceled"
)

// PlannedStart is a manual start that was requested for a later time. When it is due, it is replaced by a run with the
// same ID. A start that was skipped or canceled is kept for 24 hours.
type PlannedStart struct {
	ID    string `cbor:"1,keyasint"`
	State string `cbor:"2,keyasint"`
	// Request is the original request.
	Request StartRequest `cbor:"3,keyasint"`
	// Group is the job's group at the time of the request.
	Group string `cbor:"4,keyasint,omitempty"`
	// Actor is the user who planned the start, and Origin is where the request came from.
	Actor         string `cbor:"5,keyasint,omitempty"`
	Origin        string `cbor:"6,keyasint,omitempty"`
	PlannedMillis int64  `cbor:"7,keyasint"` // when the request was made
	// EndedMillis and Text record when and why the start was skipped or canceled.
	EndedMillis int64  `cbor:"8,keyasint,omitempty"`
	Text        string `cbor:"9,keyasint,omitempty"`
}

// TargetEnd is an outcome that the leader assigns to one machine of a run, in place of a reported result. It is used if
// the machine has been silent for too long, or if the command is known not to have started.
type TargetEnd struct {
	Target uint32 `cbor:"1,keyasint"`
	// From is the state that the target is expected to be in. The state machine rejects the outcome if the target is in
	// another state.
	From TargetState `cbor:"2,keyasint"`
	// State is the new state, such as [NotStarted], [Unreachable], [Unmatched] or [Lost]. It is [Failed] if the machine
	// rebooted.
	State TargetState `cbor:"3,keyasint"`
	Text  string      `cbor:"4,keyasint,omitempty"`
}

// Actor identifies who requested a change, and from where. Every command in the replicated log carries an Actor.
type Actor struct {
	// Name is "schedule", the name of a token, or the name of a user of the Unix socket.
	Name string
	// Origin is the source of the request, such as "node sp-1", "unix socket" or a network address.
	Origin string
	// Request is the request ID, which is used in logs.
	Request string
	// Groups limits the actor to the jobs in these groups. If it is empty, the actor may act on all jobs.
	Groups []string `cbor:",omitempty"`
}
