package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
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

// Launcher resolves target expressions and starts wrappers on machines. All methods return when their context is done.
type Launcher interface {
	// Resolve returns the machines that the job's target expression matches. A non-empty subset restricts the result to
	// those machines. [saltpeter.ResolvedMachine.Up] has to be accurate only if needUp is true. An empty result without
	// an error means that no machine matches. An invalid expression causes an error with CodeInvalid.
	Resolve(ctx context.Context, job saltpeter.Job, subset []string, needUp bool) ([]saltpeter.ResolvedMachine, error)
	// Publish starts wrappers on the launch's machines under the launch's ID, and passes them the start window. It may
	// be called again with the same ID and fewer machines.
	//
	// It returns a [saltpeter.UnreachedError] if it reached only some machines, and a [saltpeter.UnstartedError] if
	// some machines certainly can't start a wrapper.
	Publish(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration) error
	// Certain reports whether a successful Publish guarantees that every wrapper was started. If it does not, Publish
	// is repeated for machines that stay silent, because they may have been briefly down or not reachable through the
	// connection that was used.
	Certain() bool
	// Ping pings the machines until all have responded or ctx's deadline passes, and returns those that responded. An
	// error means that it is unknown which machines are up.
	Ping(ctx context.Context, machines []string) (answered []string, err error)
}

// UnknownMachinesError is returned by [Launcher.Publish] if the launcher does not know some of the machines. Those
// machines can never be reached. The launch was sent to all the others.
type UnknownMachinesError interface {
	error
	// Unknown maps each unknown machine to an explanation.
	Unknown() map[string]string
}

// StreamingPinger is implemented by launchers that can report each ping response as it arrives.
type StreamingPinger interface {
	// PingEach is like [Launcher.Ping], but invokes the callback for each machine that responds. It may do so from any
	// goroutine, but not after it has returned.
	PingEach(ctx context.Context, machines []string, answered func(machine string)) error
}

// LaunchErrorSource is implemented by launchers that can explain why a machine is up but did not start a wrapper.
type LaunchErrorSource interface {
	// Refused returns the responses of the machines that did not start a wrapper for launch. The Text field of each
	// response holds the reason.
	Refused(ctx context.Context, launch saltpeter.LaunchID, machines []string) []saltpeter.WrapperlessResult
}

// BatchLauncher is implemented by launchers that can combine launches that are published at the same time.
type BatchLauncher interface {
	// Gathers reports whether launches are currently being combined. If so, they don't need to wait for each other.
	Gathers() bool
}

// ClockComparer compares this node's wall clock with the clocks of the other nodes.
type ClockComparer interface {
	// Agreed returns how far this node's wall clock is ahead of the median clock of a majority of nodes. The alone
	// result reports that there are no other nodes. An error means that no majority agrees on the time.
	Agreed(ctx context.Context) (offset time.Duration, alone bool, err error)
}

// PendingConfig is a configuration that is waiting to be activated. It is opaque to the scheduler, and only the
// [ReplicatedState] interprets it.
type PendingConfig any

// Options configures a [Scheduler]. State, Launcher and Clocks are required.
type Options struct {
	// State returns the replicated state for one term as leader. Its proposals are rejected in any other term.
	State func(term uint64) ReplicatedState
	// Launcher returns the launcher that the settings select, or nil if there is none. It is called often and must be
	// fast.
	Launcher func(*saltpeter.Settings) Launcher
	// Waiters provides the standby wrappers, and may be nil. It is used only if the launcher is a [Prestarter] and the
	// settings allow standby wrappers.
	Waiters StandbyWrappers
	Clocks  ClockComparer
	// Wall returns the time on this node's wall clock. It defaults to time.Now.
	Wall   func() time.Time
	Logger *slog.Logger
}

// Errors returned by this package.
var (
	// ErrNotLeading means that this node is not the leader, or lost leadership before the request completed.
	ErrNotLeading = &saltpeter.Error{Code: saltpeter.CodeNoLeader, Message: "this node is not the leader"}
	// ErrClockSkew means that the leadership ended because this node's wall clock kept disagreeing with a majority of
	// nodes.
	ErrClockSkew = errors.New("wall clock keeps disagreeing with the majority of nodes")
)

// Scheduler does the leader's work during each term in which this node leads. Its methods are safe for concurrent use
// and may be called at any time. Only Lead, Apply and ApplyConfigBeforeLead block on Raft.
type Scheduler struct {
	options Options
	current atomic.Pointer[leaderTermState]
}

// New returns a Scheduler. It starts no goroutines until [Scheduler.Lead] is called.
func New(options Options) *Scheduler {
	if options.Wall == nil {
		options.Wall = time.Now
	}
	options.Logger = cmp.Or(options.Logger, slog.New(slog.DiscardHandler))
	return &Scheduler{options: options}
}

// Lead does the leader's work for one Raft term until ctx is done, and then returns nil. If it returns an error,
// another node should take over as leader. The caller must have waited until all log entries of earlier terms are
// applied. Calls to Lead must not overlap.
func (s *Scheduler) Lead(ctx context.Context, term uint64) error {
	l := newLeaderTermState(s, term)
	s.current.Store(l)
	defer s.current.CompareAndSwap(l, nil)
	if err := l.runScheduler(ctx); err != nil && ctx.Err() == nil {
		return fmt.Errorf("lead term %d: %w", term, err)
	}
	return nil
}

// NotifyStateChanged notifies the scheduler of an applied log entry, and must be called after each one. The runs
// argument lists the runs that the entry changed. jobsChanged is true if it changed a job or a job's last handled
// scheduled time.
//
// Changed may be called from any goroutine and does not block.
func (s *Scheduler) NotifyStateChanged(runs []uint64, jobsChanged bool) {
	if l := s.current.Load(); l != nil {
		l.controllers.notifyRunsChanged(runs)
		if jobsChanged {
			sleep.NotifyNonBlocking(l.loop.jobsChanged)
		}
	}
}

// Contact records a sign of life from a target's wrapper, such as a request to start, a report or a heartbeat.
func (s *Scheduler) Contact(ref saltpeter.TargetRef) {
	if l := s.current.Load(); l != nil {
		l.silence.recordContact(ref, l.clock.now())
	}
}

// WrapperConnected records that a wrapper has connected. This normally counts as a sign of life for the wrapper's
// target.
//
// The exception is a second wrapper, started after the one running the command went silent. The second wrapper knows
// nothing about the command. Only its boot ID is recorded, to detect a reboot.
func (s *Scheduler) WrapperConnected(info saltpeter.WrapperInfo) {
	l := s.current.Load()
	if l != nil && !l.reboots.recordBootID(&info) {
		l.silence.recordWrapperConnected(info.Launch, info.Machine, l.clock.now())
	}
}

// Doubts reports whether the target's machine is suspected of having rebooted. The suspicion begins when the command's
// wrapper goes silent.
//
// Callers use it to interpret a new boot ID from the machine. True points to a reboot, and false to a second host with
// the same name.
func (s *Scheduler) Doubts(ref saltpeter.TargetRef) bool {
	l := s.current.Load()
	return l != nil && l.reboots.isRebootSuspected(ref)
}

// StandbysConnected notifies the scheduler that standby wrappers have connected from the given machines. It does not
// block.
func (s *Scheduler) StandbysConnected(machines []string) {
	if l := s.current.Load(); l != nil {
		l.newStandbys.add(machines)
	}
}

// Apply activates a configuration and waits for the result. Scheduled times that are already due are first handled
// under the old configuration.
func (s *Scheduler) Apply(ctx context.Context, candidate PendingConfig) error {
	l := s.current.Load()
	if l == nil {
		return ErrNotLeading
	}
	return l.loop.submitConfig(ctx, candidate)
}

// Status describes the scheduler's current activity, for display to users.
type Status struct {
	Leading    bool
	Jobs       int    // number of active jobs
	NextTick   int64  // next tick of any job; 0 if there is none
	NextJob    string // name of a job that is due at NextTick
	Unfinished int    // number of unfinished runs
	Watched    int    // number of targets that are watched for silence
	// Alarm is the reason why no ticks are being claimed, or empty if there is no problem.
	Alarm string
}

// Status returns the scheduler's current status. It returns the zero value if this node is not the leader.
func (s *Scheduler) Status() Status {
	l := s.current.Load()
	if l == nil {
		return Status{}
	}
	status := Status{Leading: true, Unfinished: l.controllers.controllerCount(), Watched: l.silence.targetCount()}
	l.loop.fillStatus(&status)
	return status
}
