package model

// JobProblem summarizes what is wrong with a job in one respect: it failed, was not started, or is late.
type JobProblem struct {
	// Kind is [AlertFailed], [AlertMissed] or [AlertLate].
	Kind AlertKind `cbor:"1,keyasint,omitempty"`
	// Run is the ID of the newest run that failed, is late, or blocks the job's starts. It is empty for a start that
	// no node made in time.
	Run string `cbor:"2,keyasint,omitempty"`
	// MachineCount is the number of affected machines. It is 0 if the problem concerns the job as a whole.
	MachineCount int `cbor:"3,keyasint,omitempty"`
	// Machines lists the first few of them. Those that have not been reported come first.
	Machines []ProblemMachine `cbor:"4,keyasint,omitempty"`
	// UnreportedCount is the number of affected machines that have not been reported.
	UnreportedCount int `cbor:"5,keyasint,omitempty"`
	// CanceledCount is the number of affected machines that never started, because the run was stopped.
	CanceledCount int `cbor:"6,keyasint,omitempty"`
	// Blocked is true if Run hangs on the machines, or blocks starts because they are lost.
	Blocked bool `cbor:"7,keyasint,omitempty"`
	// Known is true if a user's mark covers all of the problem (see [KnownFailure]).
	Known bool `cbor:"8,keyasint,omitempty"`
	// DueMillis is when the late run was due, or the first start that was not made.
	DueMillis int64 `cbor:"9,keyasint,omitempty"`
}

// ProblemMachine is a machine on which a job has a [JobProblem].
type ProblemMachine struct {
	Name string `cbor:"1,keyasint,omitempty"`
	// Ref, State and Code describe the machine's target. Its run may have left the history.
	Ref   TargetRef   `cbor:"2,keyasint,omitzero"`
	State TargetState `cbor:"3,keyasint,omitempty"`
	Code  int         `cbor:"4,keyasint,omitempty"`
	// End says why the problem has ended. It is 0 while the problem is open.
	End ProblemEnd `cbor:"5,keyasint,omitempty"`
}

// ProblemEnd says why a job's problem has ended.
type ProblemEnd uint8

// The ways in which a problem ends. Their values are stored, so add new ones only at the end.
const (
	// ProblemFixed means that the job has succeeded, or has been started again if that was the problem.
	ProblemFixed ProblemEnd = iota + 1
	// ProblemTolerated means that a full run was ok, although the machine did not succeed in it.
	ProblemTolerated
	// ProblemNotTargeted means that the machine is no longer one of the job's targets.
	ProblemNotTargeted
	// ProblemInMaintenance means that a full run left the machine out, because it is under maintenance.
	ProblemInMaintenance
	// ProblemJobRemoved means that the job was removed from the configuration.
	ProblemJobRemoved
	// ProblemSuspended is like ProblemInMaintenance, but the failure is open again when the maintenance ends.
	ProblemSuspended
)

// ProblemReport holds the details of an event about a job's alert.
type ProblemReport struct {
	// Problem describes what is wrong. It is empty if nothing is at the moment.
	Problem JobProblem `cbor:"1,keyasint,omitzero"`
	// Ended lists the first few machines whose problems have ended since the last report. EndedCount counts all.
	Ended      []ProblemMachine `cbor:"2,keyasint,omitempty"`
	EndedCount int              `cbor:"3,keyasint,omitempty"`
	// HasOnlyEnded is true if the event reports no new problem, only that some have ended.
	HasOnlyEnded bool `cbor:"4,keyasint,omitempty"`
	// Unsteady is true if the job changes so often that it is reported in summaries.
	Unsteady bool `cbor:"5,keyasint,omitempty"`
	// Settled is true in the report that ends those summaries.
	Settled bool `cbor:"6,keyasint,omitempty"`
	// Reminder is true if the event repeats an open alert for a channel with [Channel.RemindEvery].
	Reminder bool `cbor:"7,keyasint,omitempty"`
	// AlertGroup is the job's group when the alert began. Alertmanager would take another group for another alert.
	AlertGroup string `cbor:"8,keyasint,omitempty"`
	// Others describes the job's open problems of other kinds, and Suspended the failures that maintenance suspends.
	Others    []JobProblem `cbor:"9,keyasint,omitempty"`
	Suspended JobProblem   `cbor:"10,keyasint,omitzero"`
	// LastAdditionID identifies the newest report that has added a problem to the alert. It is 0 while the job has no
	// problems but marked ones and those of the alert's first report. EndedAdditionID is the last value that it had
	// before.
	LastAdditionID  uint64 `cbor:"11,keyasint,omitempty"`
	EndedAdditionID uint64 `cbor:"12,keyasint,omitempty"`
	// WasMarkedKnown is true if a user's mark has covered all of the job's problems at some time since the alert began.
	WasMarkedKnown bool `cbor:"13,keyasint,omitempty"`
	// PastAdditionID identifies this report if it adds only problems that have already ended. It leaves LastAdditionID
	// as it is.
	PastAdditionID uint64 `cbor:"14,keyasint,omitempty"`
	// JobRemoved is true if the report has new problems of a job that was removed. No recovery follows it.
	JobRemoved bool `cbor:"15,keyasint,omitempty"`
}
