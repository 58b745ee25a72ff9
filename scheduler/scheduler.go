package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// ClockComparer compares this node's wall clock with the clocks of the other nodes.
type ClockComparer interface {
	// OffsetFromMajority returns how far this node's wall clock is ahead of the time that a majority of nodes agrees on
	// (their median). In a single-node cluster, alone is true. An error means that no majority agrees on the time.
	OffsetFromMajority(ctx context.Context) (offset time.Duration, alone bool, err error)
}

// Options configures a [Scheduler]. State, Launcher and Clocks are required.
type Options struct {
	// State returns the replicated state for one term as leader. Its proposals are rejected in any other term.
	State func(term uint64) ReplicatedState
	// Launcher returns the launcher that the settings select, or nil if there is none. It is called often and must be
	// fast.
	Launcher func(*model.Settings) Launcher
	// Standbys gives access to standby wrappers, which are started in advance and wait for launches. It may be nil. It
	// is used only if the settings allow standby wrappers.
	Standbys StandbyWrappers
	// ClusterBacklog returns the backlog that the nodes last reported. It must be fast, and may be nil.
	ClusterBacklog func() backlog.ByJob
	// Clocks compares this node's wall clock with those of the other nodes.
	Clocks ClockComparer
	// WallClock returns the time on this node's wall clock. It defaults to time.Now.
	WallClock func() time.Time
	// Logger receives the scheduler's log messages. If it is nil, they are discarded.
	Logger *slog.Logger
}

// Errors returned by this package.
var (
	// ErrNotLeading means that this node is not the leader, or lost leadership before the request completed.
	ErrNotLeading = &model.Error{Code: model.CodeNoLeader, Message: "this node is not the leader"}
	// ErrClockSkew means that the leadership ended because this node's wall clock kept disagreeing with a majority of
	// nodes.
	ErrClockSkew = errors.New("wall clock keeps disagreeing with the majority of nodes")
)

// Scheduler does the leader's work during each term in which this node leads. Its methods are safe for concurrent use
// and may be called at any time. Only Lead, ApplyConfig and ApplyConfigBeforeLead block on Raft.
type Scheduler struct {
	options Options
	// current is the state of the running call to Lead, or nil if this node is not the leader.
	current atomic.Pointer[leaderTermState]
	// earlyRequests is a semaphore for the requests to start that come before Lead.
	earlyRequests chan struct{}
}

// New returns a Scheduler. It starts no goroutines until [Scheduler.Lead] is called.
func New(options Options) *Scheduler {
	if options.WallClock == nil {
		options.WallClock = time.Now
	}
	if options.ClusterBacklog == nil {
		options.ClusterBacklog = func() backlog.ByJob { return nil }
	}
	options.Logger = cmp.Or(options.Logger, slog.New(slog.DiscardHandler))
	return &Scheduler{options: options, earlyRequests: make(chan struct{}, minWindowSize)}
}

// Lead does the leader's work for one Raft term. It returns nil when ctx is done. If it returns an error, another node
// should take over as leader.
//
// Before calling Lead, wait until all log entries of earlier terms are applied. Calls to Lead must not overlap.
func (s *Scheduler) Lead(ctx context.Context, term uint64) error {
	l := newLeaderTermState(s, term)
	s.current.Store(l)
	defer s.current.CompareAndSwap(l, nil)

	err := l.runScheduler(ctx)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("lead term %d: %w", term, err)
	}
	return nil
}

// NotifyStateChanged tells the scheduler what a Raft log entry changed. Call it after applying each entry, and pass the
// numbers of the runs that changed. Set jobsChanged if the entry edited a job or advanced a job's schedule.
//
// It does not block, and may be called from any goroutine.
func (s *Scheduler) NotifyStateChanged(runs []uint64, jobsChanged bool) {
	if l := s.current.Load(); l != nil {
		l.controllers.notifyRunsChanged(runs)
		if jobsChanged {
			sleep.NotifyNonBlocking(l.claimLoop.jobsChanged)
		}
	}
}

// RecordContact records a sign of life from a target's wrapper, such as a request to start, a report or a heartbeat.
func (s *Scheduler) RecordContact(ref model.TargetRef) {
	if l := s.current.Load(); l != nil {
		l.silence.recordContact(ref, l.clock.now())
	}
}

// ConfirmRunning records that the wrappers of the given targets say that their commands are still running.
func (s *Scheduler) ConfirmRunning(refs []model.TargetRef) {
	if l := s.current.Load(); l != nil {
		l.silence.confirmRunning(refs)
	}
}

// IsConfirmedRunning reports whether this leader has a confirmation that the target's command is running.
func (s *Scheduler) IsConfirmedRunning(ref model.TargetRef) bool {
	l := s.current.Load()
	return l != nil && l.silence.isConfirmedRunning(ref)
}

// WrapperConnected records that a wrapper has connected. The connection normally counts as a sign of life for the
// wrapper's target. The wrapper's boot ID is used to detect a reboot of its machine.
func (s *Scheduler) WrapperConnected(info model.WrapperInfo) {
	l := s.current.Load()
	if l == nil {
		return
	}
	isDuplicate := l.reboots.recordBootID(&info)
	if isDuplicate {
		// This wrapper was started after the one that runs the command went silent. It knows nothing about the command,
		// so it is not a sign of life.
		return
	}
	l.silence.recordWrapperConnected(info.Launch, info.Machine, l.clock.now())
}

// SuspectsReboot reports whether the target's wrapper has been silent for so long that its machine may have rebooted.
//
// Callers use it when a machine reports a new boot ID. True suggests that the machine rebooted. False suggests that a
// second host is using the same name.
func (s *Scheduler) SuspectsReboot(ref model.TargetRef) bool {
	l := s.current.Load()
	return l != nil && l.reboots.isRebootSuspected(ref)
}

// StandbysConnected notifies the scheduler that standby (pre-started) wrappers have connected from the given machines.
// It does not block.
func (s *Scheduler) StandbysConnected(machines []string) {
	if l := s.current.Load(); l != nil {
		l.newStandbys.add(machines)
	}
}

// StandbyStarted notifies the scheduler that a standby wrapper has connected for the first time. It does not block.
func (s *Scheduler) StandbyStarted(machine string) {
	if l := s.current.Load(); l != nil {
		l.prefetcher.recordNewStandby(machine)
	}
}

// ApplyConfig activates a configuration and waits for the result. Scheduled times that are already due are first
// handled under the old configuration.
func (s *Scheduler) ApplyConfig(ctx context.Context, candidate PendingConfig) error {
	l := s.current.Load()
	if l == nil {
		return ErrNotLeading
	}
	return l.claimLoop.submitConfig(ctx, candidate)
}

// Status describes the scheduler's current activity, for display to users.
type Status struct {
	Leading        bool
	Jobs           int    // number of active jobs
	NextTick       int64  // next scheduled time of any job, in Unix seconds; 0 if there is none
	NextJob        string // name of a job that is due at NextTick
	UnfinishedRuns int    // number of unfinished runs
	WatchedTargets int    // number of targets that are watched for silence
	// PauseReason is the reason why scheduling is paused, or empty if it is not paused.
	PauseReason string
}

// Status returns the scheduler's current status. It returns the zero value if this node is not the leader.
func (s *Scheduler) Status() Status {
	l := s.current.Load()
	if l == nil {
		return Status{}
	}
	status := Status{
		Leading: true, UnfinishedRuns: l.controllers.controllerCount(), WatchedTargets: l.silence.targetCount(),
	}
	l.claimLoop.fillStatus(&status)
	return status
}
