package wrapper

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/wrapper/internal/runfiles"
)

const (
	// maxStartRequestPeriod is the longest time for which a wrapper keeps asking for permission to start a command,
	// even if the job's settings allow more.
	maxStartRequestPeriod = 15 * time.Minute
	// startRequestTimeout is how long a wrapper waits for a response before it asks again for permission to start. A
	// node answers sooner, if only with "retry".
	startRequestTimeout = 10 * time.Second
	// catchUpTime lets a wrapper that was paused read the messages that arrived meanwhile.
	catchUpTime = 5 * time.Second
	// minRequestInterval is the minimum time between two requests for permission to start a command. It applies when
	// the wrapper has to ask again, for example because the first permission had expired.
	minRequestInterval = time.Second
	// unhealthyAfter is how long a node may be silent, or out of contact with the leader, before the wrapper tries
	// other nodes.
	unhealthyAfter = 10 * time.Second
	// finalUpdateTimeout is how long a wrapper keeps trying to report how a run ended.
	finalUpdateTimeout = 30 * 24 * time.Hour
	// lockedAckTimeout is how long a wrapper waits for an acknowledgment after it has reported that it could not get
	// the job's lock.
	lockedAckTimeout = 5 * time.Second
	// maxUnackedFrames is how many output frames a run may send before it must wait for an acknowledgment, unless the
	// node allows fewer. A frame that covers several sequence numbers counts once for each of them.
	maxUnackedFrames = 32

	// defaultHeartbeatInterval is the time between heartbeats, until the cluster sets another.
	defaultHeartbeatInterval = 5 * time.Second

	// minRetryDelay and maxRetryDelay bound how long a wrapper waits when a node asks it to retry a request later. If
	// the node specifies no delay, the wrapper uses defaultRetryDelay.
	minRetryDelay     = 50 * time.Millisecond
	maxRetryDelay     = 10 * time.Second
	defaultRetryDelay = 500 * time.Millisecond
)

// Dependencies gives a Session its access to the outside world: the network, locks, files, processes, signals and the
// boot clock. Tests replace these with fakes.
type Dependencies struct {
	Dialer   Dialer
	Locker   Locker
	Journal  Journal
	Executor Executor
	// TimeSinceBoot returns the time since the machine booted (CLOCK_BOOTTIME).
	TimeSinceBoot func() time.Duration
	// CreateTemp creates an unlinked temporary file, for output that doesn't fit in memory.
	CreateTemp func() (*os.File, error)
	// Stop receives signals that make the session abandon the runs that it has not started. A signal never ends a
	// command. Stop may be nil.
	Stop <-chan os.Signal
	// Gateways shares gateway URLs between the wrappers on this machine. It may be nil.
	Gateways GatewayCache
	// Handover starts the wrapper that replaces a standby wrapper. If it is nil, the wrapper is never replaced.
	Handover Handover
	// Minion tracks the name of the Salt minion that started the wrapper. It is nil if there is no minion, or it is
	// unknown.
	Minion MinionTracker
	// MinionReloaded receives a value when the minion has reloaded its data. It may be nil.
	MinionReloaded <-chan struct{}

	startedRuns runfiles.StartedRuns // may be empty
}

// HostInfo describes the wrapper and its host to the gateway.
type HostInfo struct {
	BootID         string // changes each time the machine boots
	Host           string // the host name
	WrapperVersion string // the version of sp_wrapper
	// InitStartTime is the start time of PID 1, or "" if it is unknown.
	InitStartTime string
}

// Session is the wrapper's main loop: it connects to a gateway, runs the commands that it is given, and reports them.
//
// An ordinary session serves the one launch (a request to run jobs) that started the wrapper. The session of a standby
// wrapper stays connected, and accepts the machine's launches as they arrive.
type Session struct {
	opts          *Options
	deps          Dependencies
	hostInfo      HostInfo
	log           *slog.Logger
	secret        [sha256.Size]byte // proves after a reconnect that this is still the same wrapper
	nonce         [sha256.Size]byte // the hash of secret, which the cluster stores
	orphanWarning string            // tells the gateway about commands that have outlived their wrappers
	standby       *standbyState     // nil unless this is a standby wrapper

	runs          []*localRun
	gotRuns       bool // a gateway has listed the runs, or has rejected the wrapper for good
	windowExpired bool // the time for starting commands ran out before gotRuns was set
	stopRequested bool // a stop signal arrived, so no more commands may start
	// helloRejected reports that a gateway has rejected the wrapper's opening hello message for good. A run may still
	// have been granted permission to start before that.
	helloRejected bool
	// hasMinionReloaded means that the minion may be in blackout now, or have another role (see minion_events.go).
	hasMinionReloaded bool

	current, candidate *gatewayLink // the connection in use, and one that may replace it
	dialing            bool
	hasDialFailed      bool // the last attempt found no usable gateway
	nextDialAt         time.Time
	dialAttempts       int
	urls               []string       // gateway URLs from the launch, and those reported since
	rejectionCounts    map[string]int // by URL: how often the node sent this wrapper to another node
	tokenRefusedBy     []string       // the URLs of the nodes that have refused the launch's token
	heartbeatInterval  time.Duration

	startedAt time.Time
	now       time.Time // the time of the current loop iteration
	wakeAt    time.Time // the latest time for the next loop iteration
	// healthyTime is the total time spent connected to a healthy node. Only this time counts against the time that a
	// run has for starting.
	healthyTime          time.Duration
	healthyTimeUpdatedAt time.Time
	nextRunIndex         int // round-robin position for sending updates
	logWriter            jobLogWriter

	// Background goroutines pass their results to the loop on these channels.
	inbound     chan inboundMessage
	dialResults chan dialResult
	events      chan sessionEvent
	chunks      chan outputChunk
	wg          sync.WaitGroup
}

// NewSession returns a session for a wrapper. The session does nothing until Run is called.
func NewSession(opts *Options, deps Dependencies, hostInfo HostInfo, log *slog.Logger) *Session {
	s := &Session{
		opts:              opts,
		deps:              deps,
		hostInfo:          hostInfo,
		log:               log,
		heartbeatInterval: defaultHeartbeatInterval,
		urls:              opts.URLs,
		rejectionCounts:   make(map[string]int),
		inbound:           make(chan inboundMessage),
		dialResults:       make(chan dialResult),
		events:            make(chan sessionEvent),
		chunks:            make(chan outputChunk),
	}
	if opts.IsStandby { // this wrapper is a standby
		s.standby = new(standbyState)
	}
	rand.Read(s.secret[:]) // never fails; crypto/rand crashes the process instead
	s.nonce = sha256.Sum256(s.secret[:])
	return s
}

// Run runs the session until all its commands have ended and the cluster has their results. If ctx is canceled first,
// Run kills the running commands and returns the context's error.
func (s *Session) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer s.close()
	defer s.wg.Wait()
	defer cancel()

	s.startedAt = time.Now()
	s.healthyTimeUpdatedAt = s.startedAt
	s.orphanWarning = s.describeOrphanedCommands()
	s.initStandby()

	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		s.now = time.Now()
		s.wakeAt = s.now.Add(time.Hour) // doDueWork lowers this to the next deadline
		s.doDueWork(ctx)
		if s.finished() {
			return nil
		}
		timer.Reset(s.wakeAt.Sub(s.now))

		// Wait for one thing to happen. Its handler runs after the select, so that it sees the updated s.now.
		// If a connection is nil or has nothing to send, its channel is nil, which disables its case.
		currentOut, currentItem := s.nextMessageToSend(s.current)
		candidateOut, candidateItem := s.nextMessageToSend(s.candidate)
		var handle func()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
		case currentOut <- currentItem:
			s.current.nextItem = nil
		case candidateOut <- candidateItem:
			s.candidate.nextItem = nil
		case in := <-s.inbound:
			handle = func() { s.onInboundMessage(in) }
		case result := <-s.dialResults:
			handle = func() { s.onDialResult(ctx, result) }
		case ev := <-s.events:
			handle = func() { s.onEvent(ev) }
		case c := <-s.chunks:
			handle = func() { s.onOutputChunk(c) }
		case sig := <-s.deps.Stop:
			handle = func() { s.onStopSignal(sig) }
		case <-s.deps.MinionReloaded:
			s.hasMinionReloaded = true
		}

		s.now = time.Now()
		if handle != nil {
			handle()
		}
	}
}

// close releases the connections, locks and output buffers. It must be called after all goroutines have exited.
func (s *Session) close() {
	for _, l := range []*gatewayLink{s.current, s.candidate} {
		if l != nil {
			l.Close()
		}
	}
	for _, run := range s.runs {
		run.releaseResources()
	}
}

// doDueWork does all work that is due now, and schedules the loop to wake up for the next deadline.
func (s *Session) doDueWork(ctx context.Context) {
	s.now = time.Now()
	s.enforceStartDeadlines()
	s.doDueStandbyWork(ctx)
	s.maybeDial(ctx)
	s.sendDueMessages(s.current)
	s.sendDueMessages(s.candidate)
	for _, run := range s.runs {
		if run.phase == phaseNew {
			s.startAcquiringJobLock(ctx, run)
		}
		if run.phase == phaseGranted {
			s.startCommandRunner(ctx, run)
		}
		s.handleRunTimers(run)
	}
}

// finished reports whether the session has no more work, so that Run can return.
func (s *Session) finished() bool {
	switch {
	case s.standby != nil:
		return len(s.runs) == 0 && s.noMoreLaunchesExpected()
	case !s.gotRuns:
		return s.windowExpired
	}
	for _, run := range s.runs {
		if run.phase != phaseDone {
			return false
		}
	}
	return !s.mustFinishCheck()
}

// onStopSignal handles a signal such as SIGTERM. The session then abandons the runs that have no permission to start
// yet, but lets running commands continue.
func (s *Session) onStopSignal(sig os.Signal) {
	s.log.Info("asked to stop", "signal", sig.String())
	s.stopRequested = true // enforceStartDeadlines abandons the runs
	for _, run := range s.runs {
		if run.phase == phaseLockFailed {
			run.finish() // don't wait for the cluster to acknowledge the failure
		}
	}
}

// wakeNoLaterThan makes the session's loop run again at the given deadline, or earlier.
func (s *Session) wakeNoLaterThan(deadline time.Time) {
	if deadline.Before(s.wakeAt) {
		s.wakeAt = deadline
	}
}
