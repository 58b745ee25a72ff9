package scheduler

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// Terms in this file: a tick is a scheduled time of a job, and a target is one machine in one run. A wrapper is the
// process that runs a job's command on a machine. If a wrapper stays silent for too long, the leader assumes a result
// for its target. Runs are identified by their number.

// View is an immutable snapshot of the replicated state. It has the queries that the scheduler needs.
type View interface {
	// Settings returns the cluster-wide settings.
	Settings() *model.Settings
	// Job returns the definition and status of the named job.
	Job(name string) (model.JobStatus, bool)
	// Jobs yields the active jobs whose names sort after the given name. An empty name yields all of them.
	Jobs(after string, yield func(model.JobStatus) bool)
	// Definition returns the job definition that has the given digest.
	Definition(d model.Digest) (*model.Job, bool)

	// Run returns the run with the given number. It returns a different pointer whenever the run has changed.
	Run(num uint64) (*model.Run, bool)
	// RunsOfJob yields the named job's runs whose number is less than beforeNum, newest first.
	RunsOfJob(name string, beforeNum uint64, yield func(*model.Run) bool)
	// UnfinishedRuns yields the runs that have not ended.
	UnfinishedRuns(yield func(*model.Run) bool)

	// DueRetries returns up to limit runs that are due for a retry at nowMillis. It also returns when the next retry is
	// due, in Unix milliseconds, or 0 if there is none.
	DueRetries(nowMillis int64, limit int) (due []uint64, next int64)
	// DuePlannedStarts returns the IDs of up to limit planned starts (manual runs requested in advance) that are due at
	// nowMillis. It also returns when the next one is due, in Unix milliseconds, or 0 if there is none.
	DuePlannedStarts(nowMillis int64, limit int) (due []string, next int64)
	// CatchUpCandidates yields each job that could now make up for a missed run, along with the machines that missed
	// the run. The yield function may modify the slice.
	CatchUpCandidates(nowMillis int64, yield func(job string, machines []string))

	// ReconnectedRuns yields each run that has a reconnected wrapper. A wrapper counts only if it came back after the
	// leader had assumed that it was lost.
	ReconnectedRuns(yield func(*model.Run) bool)

	// BlockingRun returns the earlier run that blocks the given run. It returns nil if the given run is not queued.
	BlockingRun(run uint64) *model.Run
	// ResourcesOfRun returns the names of the limited resources that the run uses.
	ResourcesOfRun(run uint64) []string
	// HasFreeSlot reports whether a run can start on one of its waiting machines now. This requires a free slot in each
	// shared resource that the run uses.
	HasFreeSlot(run uint64) bool
	// NextLaunchEndsTargets reports whether a run should stop waiting for a slot, because launching its next batch at
	// nowMillis would end the machine that it waits for.
	NextLaunchEndsTargets(run uint64, nowMillis int64) bool
	// StartDeadline returns the deadline for starting the run's machines in Unix milliseconds, or 0 if there is none.
	// The reason is the text to record for machines that miss the deadline.
	StartDeadline(run uint64) (millis int64, reason string)
	// RunsWithAssumedResults yields the finished runs in which the leader had to assume a result, because a machine
	// never reported one. It covers the runs that ended after the given time, in Unix milliseconds, and any run in
	// which such a machine holds resource slots.
	RunsWithAssumedResults(sinceMillis int64, yield func(*model.Run) bool)
	// Target returns the state of one machine in one run.
	Target(ref model.TargetRef) (model.Target, bool)
	// TargetsOf yields the run's targets in order. The from argument is the index of the first target to yield.
	TargetsOf(run uint64, from uint32, yield func(model.Target) bool)

	// MachineMaintenance returns the reason why maintenance keeps jobs off a machine, or "" if the machine is not in
	// maintenance. millis is the time to check, in Unix milliseconds.
	MachineMaintenance(machine string, millis int64) string
	// JobInMaintenance reports whether a job is paused or in maintenance at the given time, in Unix milliseconds.
	JobInMaintenance(job *model.Job, millis int64) bool
}

// ReplicatedState lets the scheduler read and change the cluster's state.
//
// Every method except View and FailedMachines proposes one or more commands to the Raft log. It returns once they are
// applied, so View then shows the change. If the outcome of a proposal is unknown, the method repeats it until ctx is
// done.
//
// After an error, some commands may already have been applied. The commands are idempotent, so the caller should retry
// with the same arguments.
//
// Commands are rejected once a new Raft term has begun, except for the commands of Report.
type ReplicatedState interface {
	// View returns a snapshot of the current state.
	View() View
	// FailedMachines returns the machines whose failures end if the run finds that they have left its job.
	FailedMachines(run *model.Run) []string

	// Claim proposes claims, which are requests to run or skip a job at a scheduled time. It returns one result for
	// each claim, in the same order.
	Claim(ctx context.Context, claims []model.Claim) ([]model.ClaimResult, error)
	// ApplyConfig activates a configuration at the given time. The caller must already have started or skipped
	// everything that was due by that time, and nothing that is due later.
	ApplyConfig(ctx context.Context, candidate PendingConfig, now time.Time) error

	// SetTargets records the run's machines, in the given order. If several callers do this for one run, the first list
	// to be fully committed wins.
	SetTargets(ctx context.Context, run uint64, machines []model.ResolvedMachine) error
	// SetTargetsAfterDepartures is like SetTargets, and also records the machines that have left the job. machines may
	// be empty, but left must not be.
	SetTargetsAfterDepartures(ctx context.Context, run uint64, machines []model.ResolvedMachine, left []string) error
	// SetTargetsAndLaunch records the run's machines like SetTargets. If possible, it also commits the launch of the
	// first batch and returns that launch. Otherwise it returns nil.
	SetTargetsAndLaunch(
		ctx context.Context, run uint64, machines []model.ResolvedMachine,
	) (*model.Launch, error)
	// LaunchBatch commits the decision to launch one batch of the run's machines, and returns the resulting Launch.
	// Batches are numbered from 0. A repeated call for the same batch returns the same Launch. It returns nil if the
	// batch has no machines left to launch.
	LaunchBatch(ctx context.Context, run uint64, batch int) (*model.Launch, error)
	// ExecuteBatch is like LaunchBatch, but for a job that runs without a wrapper. It also gives the batch's machines
	// permission to start.
	ExecuteBatch(ctx context.Context, run uint64, batch int) (*model.Launch, error)
	// Report records the progress and results of commands that run without a wrapper. The reports must use
	// [model.WrapperlessNonce], and each target's reports must be in order.
	Report(ctx context.Context, reports []model.Report) error
	// EndTargets records outcomes that the leader has decided for some of the run's targets.
	EndTargets(ctx context.Context, run uint64, ends []model.TargetEnd) error
	// EndRun ends a run that has no targets. The state must be RunLaunchFailed or RunNoTargets.
	EndRun(ctx context.Context, run uint64, state model.RunState, text string) error

	// Retry starts a new attempt for each of the given runs whose retry is due.
	Retry(ctx context.Context, runs []uint64) error
	// StartPlanned starts the manual runs that users requested in advance. Every run in the list of IDs must be due. A
	// run that can't start is recorded as skipped.
	StartPlanned(ctx context.Context, ids []string) error
	// CatchUp starts a job on machines that missed its scheduled run. It ignores machines that no longer need to catch
	// up. If the list is very long, it may leave some machines for a later call.
	CatchUp(ctx context.Context, job string, machines []string) error
	// RewindSchedules rewinds every job's schedule to the given time, in Unix seconds. Later scheduled times then no
	// longer count as handled. It is used to recover from a clock that was set too far ahead.
	RewindSchedules(ctx context.Context, tick int64) error
}

// PendingConfig is a configuration that is waiting to be activated. It is opaque to the scheduler, and only the
// [ReplicatedState] interprets it.
type PendingConfig any
