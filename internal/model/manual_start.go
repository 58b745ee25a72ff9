package model

// StartRequest is a request for a manual run.
type StartRequest struct {
	Job string `cbor:"1,keyasint"`
	// IdempotencyKey is an idempotency key. For 24 hours, a request of the same caller with the same key returns the
	// same run.
	IdempotencyKey string `cbor:"2,keyasint,omitempty"`
	Note           string `cbor:"3,keyasint,omitempty"`
	// Machines limits the run to these machines. If it is empty, the run uses all machines that the job matches.
	Machines []string `cbor:"4,keyasint,omitempty"`
	// Parent is the ID of the run that the new run repeats, if any.
	Parent string `cbor:"5,keyasint,omitempty"`
	// Parameters holds variables for the command, which the caller must have validated.
	Parameters map[string]string `cbor:"6,keyasint,omitempty"`
	// Digest identifies the job definition against which the parameters were validated. The request is rejected if
	// another definition is active.
	Digest string `cbor:"7,keyasint,omitempty"`
	// At is the time at which to start, in Unix seconds, or 0 to start now. If it is set, the request creates a
	// [PlannedStart]. The idempotency key then stays valid until 24 hours after the planned start has ended.
	At int64 `cbor:"8,keyasint,omitempty"`
}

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

// The possible values of [PlannedStart.State].
const (
	// StartPlanned is the state of a manual start that is waiting for its planned time.
	StartPlanned = "planned"
	// StartSkipped means that the planned start was due, but something prevented it.
	StartSkipped = "skipped"
	// StartCanceled means that the planned start was called off before it was due.
	StartCanceled = "canceled"
)
