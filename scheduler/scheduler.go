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

// View is what the scheduler reads of the replicated state: an immutable view of it.
type View interface {
	Settings() *saltpeter.Settings
	Job(name string) (saltpeter.JobStatus, bool)
	Jobs(after string, yield func(saltpeter.JobStatus) bool)
	Definition(d saltpeter.Digest) (*saltpeter.Job, bool)
	// Run gives a run; one that has changed is another pointer.
	Run(num uint64) (*saltpeter.Run, bool)
	Unfinished(yield func(*saltpeter.Run) bool)
	// Retries gives the runs that are to be tried again by an instant, at most so many, and when the next one is due; 0 = there is none.
	Retries(millis int64, most int) (due []uint64, next int64)
	// Backs gives the runs with machines whose winner came back after an assumed outcome.
	Backs(yield func(*saltpeter.Run) bool)
	// Held gives the run for whose end another one waits, nil for none.
	Held(run uint64) *saltpeter.Run
	// UsesOf gives the limited resources that a run uses, and FindsPlace reports whether a machine of it that waits would start now.
	UsesOf(run uint64) []string
	FindsPlace(run uint64) bool
	// StartBy gives until when a run's machines may start, in ms, and what is said of those that have not by then; 0 = there is no limit.
	StartBy(run uint64) (millis int64, why string)
	// Doubtful gives the runs that ended after an instant (ms) and have machines whose outcome is assumed.
	Doubtful(after int64, yield func(*saltpeter.Run) bool)
	// EndsRestarted reports whether a target may end because its machine was restarted.
	EndsRestarted() bool
	Target(ref saltpeter.TargetRef) (saltpeter.Target, bool)
	TargetsOf(run uint64, from uint32, yield func(saltpeter.Target) bool)
	// KeptFrom says which maintenance keeps a machine from starting anything at an instant, empty for none.
	KeptFrom(machine string, millis int64) string
	// Keeps reports whether a maintenance or a pause is to keep a job from running at an instant.
	Keeps(job *saltpeter.Job, millis int64) bool
}

// ReplicatedState is what the scheduler needs of the replicated state. Every method but View proposes idempotent commands, as many
// as its arguments take, and returns once the last is applied, so that View shows them. One whose outcome is not known is
// proposed again until ctx ends. After an error some may be applied: call again with the same arguments. All but Report are
// refused outside the term that planned them.
type ReplicatedState interface {
	View() View
	// Claim answers each claim in its order.
	Claim(ctx context.Context, claims []saltpeter.Claim) ([]saltpeter.ClaimResult, error)
	// ApplyConfig activates a configuration as of now: every tick up to then is claimed, later ones are not.
	ApplyConfig(ctx context.Context, c Candidate, now time.Time) error
	// SetTargets brings the machines in drawn order; the first complete list wins.
	SetTargets(ctx context.Context, run uint64, machines []saltpeter.Resolved) error
	// LaunchBatch counts batches from 0. The same batch again gives the same launch; nil means that nothing of the batch is
	// left to launch.
	LaunchBatch(ctx context.Context, run uint64, batch int) (*saltpeter.Launch, error)
	// ExecuteBatch is LaunchBatch where publishing is executing: it counts as the grant. CodeConflict says that a node of the cluster does
	// not know it yet.
	ExecuteBatch(ctx context.Context, run uint64, batch int) (*saltpeter.Launch, error)
	// Report brings what came back of an execution, under saltpeter.ExecutionNonce; those of one target in their order.
	Report(ctx context.Context, reports []saltpeter.Report) error
	EndTargets(ctx context.Context, run uint64, ends []saltpeter.TargetEnd) error
	// EndRun ends a run that has no targets: RunLaunchFailed or RunNoTargets.
	EndRun(ctx context.Context, run uint64, state saltpeter.RunState, text string) error
	// Retry tries runs again that are due for it.
	Retry(ctx context.Context, runs []uint64) error
	// PullMarks pulls the high-water marks that lie after tick back to it.
	PullMarks(ctx context.Context, tick int64) error
}

// Launcher is what the scheduler needs of what gets wrappers started. Every call ends when its context does.
type Launcher interface {
	// Resolve gives the machines that a job's expression matches, of subset if that is not empty. Up needs to be right only
	// with needUp. No machine and no error means that nothing matches. Of an expression that is wrong the error has CodeInvalid.
	Resolve(ctx context.Context, job saltpeter.Job, subset []string, needUp bool) ([]saltpeter.Resolved, error)
	// Publish has wrappers started under the launch's id on its machines; window is the start window that they are given.
	// It may come again with the same id and fewer machines. Where it got through to some only, the error is an Unreached; where
	// some certainly can't start a wrapper, an Unstarted.
	Publish(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration) error
	// Certain reports whether a Publish without error has certainly started every wrapper. Else it is repeated for machines
	// that stay silent: they may have been down for a moment, or out of reach of the connection that was used.
	Certain() bool
	// Ping asks machines until all have answered or ctx's deadline has come. An error means that it is not known who is up.
	Ping(ctx context.Context, machines []string) (answered []string, err error)
}

// Unknown is the error of a publish that went well but for machines that the launcher does not know: nothing will ever reach them.
type Unknown interface {
	error
	// Unknown says why, by machine.
	Unknown() map[string]string
}

// StreamingPinger is a Launcher that tells of each machine as it answers a ping.
type StreamingPinger interface {
	// PingEach is Ping that calls answered for each, from any goroutine, and not after it has returned.
	PingEach(ctx context.Context, machines []string, answered func(machine string)) error
}

// LaunchErrorSource is what the scheduler asks, of a launcher that knows it, where a machine is up and no wrapper comes from it.
type LaunchErrorSource interface {
	// Refused gives what machines said that started no wrapper for a launch: Text says why.
	Refused(ctx context.Context, launch saltpeter.LaunchID, machines []string) []saltpeter.Returned
}

// BatchLauncher is a launcher that may bring launches together which are published at once: none need wait for another then.
type BatchLauncher interface {
	Gathers() bool
}

// Clocks is what the scheduler needs of the agreement about wall clocks.
type Clocks interface {
	// Agreed compares this node's wall clock with the median of those of a majority: offset is how far it is ahead. Alone
	// says that there is no other node. An error means that no majority agrees.
	Agreed(ctx context.Context) (offset time.Duration, alone bool, err error)
}

// Candidate is a configuration that waits to be activated; only the ReplicatedState knows what is in it.
type Candidate any

// Options are what a Scheduler is made of. Record, Launcher and Clocks are required.
type Options struct {
	// State gives the replicated state for one leadership, fenced by its term.
	State func(term uint64) ReplicatedState
	// Launcher gives the launcher that settings name, nil where there is none. It is asked often and must be quick.
	Launcher func(*saltpeter.Settings) Launcher
	// Waiters are handed launches where the launcher is a Summoner and the settings want it; nil = there are none.
	Waiters Waiters
	Clocks  Clocks
	// Wall is this node's wall clock; nil means time.Now.
	Wall   func() time.Time
	Logger *slog.Logger
}

// Errors of this package.
var (
	// ErrNotLeading says that this node is not the leader, or stopped being it before the request was done.
	ErrNotLeading = &saltpeter.Error{Code: saltpeter.CodeNoLeader, Message: "this node does not lead"}
	// ErrClockApart ends a leadership: this node's wall clock stays away from that of a majority.
	ErrClockApart = errors.New("wall clock stays apart from that of a majority")
)

// Scheduler does a leader's work, one leadership after the other. Its methods may be called at any time from any
// goroutine; except Lead they never block on the replicated state.
type Scheduler struct {
	options Options
	current atomic.Pointer[leadership]
}

// New makes a Scheduler. It owns nothing until Lead is called.
func New(o Options) *Scheduler {
	if o.Wall == nil {
		o.Wall = time.Now
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &Scheduler{options: o}
}

// Lead does the leader's work in a term until ctx ends, and returns nil then; any other end is an error and means that
// somebody else should lead. The barrier that begins the leadership must have been passed. One Lead at a time.
func (s *Scheduler) Lead(ctx context.Context, term uint64) error {
	l := newLeadership(s, term)
	s.current.Store(l)
	defer s.current.CompareAndSwap(l, nil)
	if err := l.lead(ctx); err != nil && ctx.Err() == nil {
		return fmt.Errorf("lead term %d: %w", term, err)
	}
	return nil
}

// Changed tells what an apply has touched: runs, and whether jobs or their marks are among it. It is called
// after every apply, in no particular goroutine, and does not block.
func (s *Scheduler) Changed(runs []uint64, jobs bool) {
	if l := s.current.Load(); l != nil {
		l.driver.changed(runs)
		if jobs {
			sleep.Wake(l.loop.dirty)
		}
	}
}

// Contact tells that the wrapper of a target is alive: asked, reported, sent a heartbeat.
func (s *Scheduler) Contact(ref saltpeter.TargetRef) {
	if l := s.current.Load(); l != nil {
		l.silence.contact(ref, l.clock.now())
	}
}

// Came tells that a launch's wrapper came on a machine. Where the start was granted to another one that is silent since, it is no sign of life of
// that, but tells whether the machine was restarted.
func (s *Scheduler) Came(sight saltpeter.WrapperInfo) {
	l := s.current.Load()
	if l != nil && !l.restarts.heard(&sight) {
		l.silence.contactOfLaunch(sight.Launch, sight.Machine, l.clock.now())
	}
}

// Doubts reports whether a target's winner is silent, so that another boot id may be that of the same machine after a restart.
func (s *Scheduler) Doubts(ref saltpeter.TargetRef) bool {
	l := s.current.Load()
	return l != nil && l.restarts.has(ref)
}

// Awaited tells that wrappers have begun to wait on machines. It does not block.
func (s *Scheduler) Awaited(machines []string) {
	if l := s.current.Load(); l != nil {
		l.late.add(machines)
	}
}

// Apply has the loop activate a configuration, after the claims of every tick up to then, and waits for that.
func (s *Scheduler) Apply(ctx context.Context, c Candidate) error {
	l := s.current.Load()
	if l == nil {
		return ErrNotLeading
	}
	return l.loop.apply(ctx, c)
}

// Status is what the scheduler is doing, for people.
type Status struct {
	Leading    bool
	Jobs       int    // active
	NextTick   int64  // the next tick of any job; 0 = none
	NextJob    string // one that is due then
	Unfinished int    // unfinished runs
	Watched    int    // machines whose silence is watched
	// Alarm says why nothing is claimed at present; empty when all is well.
	Alarm string
}

// Status gives the present state.
func (s *Scheduler) Status() Status {
	l := s.current.Load()
	if l == nil {
		return Status{}
	}
	st := Status{Leading: true, Unfinished: l.driver.count(), Watched: l.silence.count()}
	l.loop.status(&st)
	return st
}
