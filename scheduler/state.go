package scheduler

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
)

// View is the immutable view of the replicated state that the scheduler reads.
type View interface {
	Settings() *saltpeter.Settings
	Job(name string) (saltpeter.JobStatus, bool)
	Jobs(after string, yield func(saltpeter.JobStatus) bool)
	Definition(d saltpeter.Digest) (*saltpeter.Job, bool)
	// Run returns the run with the given number. It returns a different pointer whenever the run has changed.
	Run(num uint64) (*saltpeter.Run, bool)
	Unfinished(yield func(*saltpeter.Run) bool)
	// Retries returns the runs whose retry is due by nowMillis, up to the given limit. It also returns the time when
	// the next retry is due, or 0 if there is none.
	Retries(nowMillis int64, limit int) (due []uint64, next int64)
	// DuePlannedStarts is like Retries, but returns the IDs of planned starts.
	DuePlannedStarts(nowMillis int64, limit int) (due []string, next int64)
	// CatchUpCandidates yields each job that could catch up now, with the machines that it awaits. The callee may
	// modify the slice.
	CatchUpCandidates(nowMillis int64, yield func(job string, machines []string))
	// Backs yields the runs in which a wrapper reconnected after the leader had assumed its result.
	Backs(yield func(*saltpeter.Run) bool)
	// Held returns the earlier run that the given run is waiting for, or nil if it is not waiting.
	Held(run uint64) *saltpeter.Run
	// UsesOf returns the names of the limited resources that the run uses.
	UsesOf(run uint64) []string
	// FindsPlace reports whether one of the run's waiting machines could get its resource slots and start now.
	FindsPlace(run uint64) bool
	// StartBy returns the deadline for starting the run's machines in Unix milliseconds, or 0 if there is none. The
	// reason is the text to record for machines that miss the deadline.
	StartBy(run uint64) (millis int64, reason string)
	// Doubtful yields the runs that have assumed results and ended after the given time, in Unix milliseconds.
	Doubtful(sinceMillis int64, yield func(*saltpeter.Run) bool)
	// EndsRestarted reports whether the cluster's current rules allow ending a target because its machine rebooted.
	EndsRestarted() bool
	Target(ref saltpeter.TargetRef) (saltpeter.Target, bool)
	TargetsOf(run uint64, from uint32, yield func(saltpeter.Target) bool)
	// KeptFrom describes the maintenance window that prevents starts on a machine at the given time. It returns "" if
	// there is none.
	KeptFrom(machine string, millis int64) string
	// Keeps reports whether a maintenance window or a pause prevents a job from running at the given time.
	Keeps(job *saltpeter.Job, millis int64) bool
}

// ReplicatedState is the scheduler's access to the replicated state.
//
// Every method except View proposes one or more idempotent commands to the Raft log. It returns once the last command
// is applied, so that View reflects the change. A proposal whose outcome is unknown is repeated until ctx is done.
// After an error, some commands may have been applied, and the caller should retry with the same arguments.
//
// A command is rejected if the Raft term has changed since it was planned. Only the commands of Report are exempt.
type ReplicatedState interface {
	View() View
	// Claim proposes the claims, and returns one result for each in the same order.
	Claim(ctx context.Context, claims []saltpeter.Claim) ([]saltpeter.ClaimResult, error)
	// ApplyConfig activates a configuration as of the given time. All ticks up to that time must have been claimed, and
	// no later ticks.
	ApplyConfig(ctx context.Context, candidate PendingConfig, now time.Time) error
	// SetTargets records the run's machines in the order in which they were selected. The first complete list wins.
	SetTargets(ctx context.Context, run uint64, machines []saltpeter.ResolvedMachine) error
	// SetTargetsAndLaunch is like SetTargets, but may also launch the first batch. It returns nil if it did not.
	SetTargetsAndLaunch(
		ctx context.Context, run uint64, machines []saltpeter.ResolvedMachine,
	) (*saltpeter.Launch, error)
	// LaunchBatch launches the batch with the given zero-based number. Calling it again for the same batch returns the
	// same launch. It returns nil if the batch has no machines left to launch.
	LaunchBatch(ctx context.Context, run uint64, batch int) (*saltpeter.Launch, error)
	// ExecuteBatch is like LaunchBatch for a job without a wrapper, where the launch counts as the grant. An error with
	// CodeConflict means that a node in the cluster is too old to support it.
	ExecuteBatch(ctx context.Context, run uint64, batch int) (*saltpeter.Launch, error)
	// Report records the results of a launch without a wrapper. The reports must use [saltpeter.WrapperlessNonce], and
	// each target's reports must be in order.
	Report(ctx context.Context, reports []saltpeter.Report) error
	EndTargets(ctx context.Context, run uint64, ends []saltpeter.TargetEnd) error
	// EndRun ends a run that has no targets. The state must be RunLaunchFailed or RunNoTargets.
	EndRun(ctx context.Context, run uint64, state saltpeter.RunState, text string) error
	// Retry starts the retries that are due for the given runs.
	Retry(ctx context.Context, runs []uint64) error
	// StartPlanned turns the planned starts that are due into runs, or skips them.
	StartPlanned(ctx context.Context, ids []string) error
	// CatchUp starts the job on those of the machines that it still awaits. If the list is very long, it may leave some
	// for a later call.
	CatchUp(ctx context.Context, job string, machines []string) error
	// PullMarks moves the jobs' high-water marks back to the given tick if they are later.
	PullMarks(ctx context.Context, tick int64) error
}

// PendingConfig is a configuration that is waiting to be activated. It is opaque to the scheduler, and only the
// [ReplicatedState] interprets it.
type PendingConfig any
