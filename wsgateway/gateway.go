package wsgateway

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/ratelimit"
)

// These constants limit the rate of log messages about one misbehaving machine.
const (
	machineLogInterval = 10 * time.Second
	machineLogBurst    = 20
)

// Gateway serves the wrappers that connect to one node. Create it with New and start it with Serve.
//
// A wrapper is the program that runs commands on a machine. A session is one wrapper's connection. A target is one
// machine's part in one run.
type Gateway struct {
	cfg     Config
	limits  Limits
	log     *slog.Logger
	metrics *metrics

	batcher    *updateBatcher
	heartbeats *heartbeatForwarder
	// writers tracks the goroutines that write to sessions. No writer starts after its session has ended.
	writers sync.WaitGroup
	python  *pythonWrapperHandler
	// queueBudget limits the total size of the unacknowledged updates of all sessions.
	queueBudget *semaphore.Weighted
	// readBuffers holds *bytes.Buffer values for reading messages.
	readBuffers sync.Pool

	urls        atomic.Pointer[string] // comma-separated gateway URLs of all nodes, for wrappers
	logLimiter  *ratelimit.LogLimiter  // limits log messages about misbehaving wrappers
	served      atomic.Bool
	newSessions chan *session // passes upgraded sessions to Serve, which starts their readers
	numSessions atomic.Int64  // sessions that are upgraded and not yet closed

	handshakeWG    sync.WaitGroup  // tracks the connections that are not upgraded to WebSocket yet
	pythonWG       sync.WaitGroup  // tracks the handlers for wrappers of the old Python version
	numHandshakes  atomic.Int64    // the number of connections in handshakeWG
	handshakeSlots chan struct{}   // limits those connections; a waiting Accept call also takes a slot
	stopping       context.Context // canceled when Serve stops accepting connections
	stop           context.CancelFunc

	mu       sync.Mutex // guards the fields below
	sessions map[*session]struct{}
	// targets holds the state of each target whose wrapper has asked for permission to start, or has resumed. A target
	// can have several entries, one for each session that refers to it.
	targets            map[model.TargetRef][]*sessionTargetState
	sessionsPerMachine map[string]int // the number of sessions, by machine name
	checkRoundEnd      time.Time      // see reach.go
	nextCheckAt        time.Time
	askedToCheck       map[string]bool // the machines that were asked in this round
}

// New returns a Gateway. It starts no goroutines and holds no resources until Serve is called.
func New(cfg Config) *Gateway {
	limits := cfg.Limits.withDefaults()
	log := cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	g := &Gateway{
		cfg:                cfg,
		limits:             limits,
		log:                log.With("component", "wsgateway"),
		metrics:            newMetrics(),
		queueBudget:        semaphore.NewWeighted(limits.QueuedBytes),
		newSessions:        make(chan *session),
		handshakeSlots:     make(chan struct{}, limits.Handshakes),
		sessions:           map[*session]struct{}{},
		targets:            map[model.TargetRef][]*sessionTargetState{},
		sessionsPerMachine: map[string]int{},
	}
	g.readBuffers.New = newReadBuffer
	g.logLimiter = ratelimit.NewLogLimiter(machineLogInterval, machineLogBurst)
	g.batcher = newUpdateBatcher(cfg.Leader, limits, g.log, g.metrics, g.queueBudget.Release)
	g.heartbeats = newHeartbeatForwarder(cfg.Leader, limits, g.log)
	g.python = newPythonWrapperHandler()
	g.stopping, g.stop = context.WithCancel(context.Background())
	g.urls.Store(new(string))
	return g
}

// Serve accepts wrappers on ln until ctx is canceled. It then closes ln and all sessions, waits for them, and returns
// nil. If the listener fails, Serve shuts down in the same way and returns the listener's error. Serve can be called
// only once.
func (g *Gateway) Serve(ctx context.Context, ln net.Listener) error {
	if g.cfg.Leader == nil || g.cfg.LeaderContact == nil || g.cfg.Tokens == nil || g.cfg.Identity == nil {
		return fmt.Errorf("serve wrappers: %w", errIncompleteConfig)
	}
	if g.served.Swap(true) {
		return fmt.Errorf("serve wrappers: %w", errAlreadyServed)
	}

	if reg := g.cfg.Registerer; reg != nil {
		if err := reg.Register(g.metrics.registry); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
		defer reg.Unregister(g.metrics.registry)
	}

	// The background workers must outlive the sessions, which still send their last messages after ctx is canceled.
	workerCtx, stopWorkers := context.WithCancel(context.WithoutCancel(ctx))
	var workers sync.WaitGroup
	workers.Go(func() { g.heartbeats.run(workerCtx) })
	for range maxConcurrentReports {
		workers.Go(func() { g.batcher.run(workerCtx) })
	}

	err := g.serveSessions(ctx, ln)
	stopWorkers()
	workers.Wait()
	g.writers.Wait()
	return err
}

// serveSessions accepts connections and starts a goroutine for each session. It stops when ctx is canceled or the
// listener fails, and returns after the last session has ended.
func (g *Gateway) serveSessions(ctx context.Context, ln net.Listener) error {
	srv := g.newHTTPServer()
	serveErr := make(chan error, 1)
	go func() { serveErr <- srv.Serve(g.wrapListener(ln)) }()

	var readers sync.WaitGroup

	// Reads use a context that is never canceled, because a cancelable one has a cost for every message. A deadline or
	// a closed connection interrupts a read instead.
	readCtx := context.WithoutCancel(ctx)
	var listenerErr error
	for accepting := true; accepting; {
		select {
		case s := <-g.newSessions:
			g.registerSession(s)
			readers.Go(func() { s.run(ctx, readCtx) })
		case err := <-serveErr:
			listenerErr = fmt.Errorf("serve wrappers: %w", err)
			accepting = false
		case <-ctx.Done():
			accepting = false
		}
	}

	// Stop the HTTP server, and wait for it unless it has already failed.
	g.stop()
	_ = srv.Close() // an error from closing the listener doesn't matter during shutdown
	if listenerErr == nil {
		if err := <-serveErr; !errors.Is(err, http.ErrServerClosed) {
			g.log.Debug("accept loop ended", "err", err)
		}
	}

	// Wait for the HTTP handlers, and then end the sessions.
	g.handshakeWG.Wait()
	g.pythonWG.Wait()
	g.closeAllSessions(errShuttingDown)
	readers.Wait()
	return listenerErr
}

// DisconnectWrappers closes all sessions. Every wrapper must then reconnect and authenticate again. Call it when the
// cluster's state has been replaced, such as after a restore from a backup.
func (g *Gateway) DisconnectWrappers() { g.closeAllSessions(errStateReset) }

func (g *Gateway) closeAllSessions(reason *closeError) {
	g.mu.Lock()
	sessions := slices.Collect(maps.Keys(g.sessions))
	g.mu.Unlock()
	for _, s := range sessions {
		s.shutdown(reason)
	}
}

// SetURLs sets the current gateway URLs of all nodes. The gateway passes them on to its wrappers, so that a
// long-running wrapper can still reach the cluster after its original nodes are gone.
func (g *Gateway) SetURLs(urls []string) {
	list := strings.Join(urls, ",")
	g.urls.Store(&list)
}

// Stats is a snapshot of a gateway's load.
type Stats struct {
	Sessions      int   // WebSocket connections
	Handshakes    int   // connections that are not upgraded to WebSocket yet
	Targets       int   // targets whose wrappers have asked this node for permission to start, or have resumed here
	QueuedUpdates int   // updates that are not committed yet, including those in flight
	QueuedBytes   int64 // total size of the updates that are not committed yet
}

// Stats returns the gateway's current load.
func (g *Gateway) Stats() Stats {
	g.mu.Lock()
	targets := len(g.targets)
	g.mu.Unlock()
	return Stats{
		Sessions:      int(g.numSessions.Load()),
		Handshakes:    int(g.numHandshakes.Load()),
		Targets:       targets,
		QueuedUpdates: int(g.batcher.queuedUpdates.Load()),
		QueuedBytes:   g.batcher.queuedBytes.Load(),
	}
}

// registerSession records s so that closeAllSessions can close it. It must be called before s.run.
func (g *Gateway) registerSession(s *session) {
	g.mu.Lock()
	g.sessions[s] = struct{}{}
	g.mu.Unlock()
}

// unregisterSession removes a session and its targets from the gateway, and decrements the machine's session count.
// Pass "" as the machine if the session never proved its machine name. Such a session was never counted.
func (g *Gateway) unregisterSession(s *session, machine string, targets []*sessionTargetState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.sessions, s)
	if machine != "" {
		g.sessionsPerMachine[machine]--
		if g.sessionsPerMachine[machine] <= 0 {
			delete(g.sessionsPerMachine, machine)
		}
	}
	for _, target := range targets {
		g.unregisterTargetLocked(target)
	}
}

// reserveMachineSessionSlot increments the machine's session count. It returns false if the machine is at its limit.
func (g *Gateway) reserveMachineSessionSlot(machine string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.sessionsPerMachine[machine] >= g.limits.SessionsPerMachine {
		return false
	}
	g.sessionsPerMachine[machine]++
	return true
}

// registerTarget makes a session's target known to the gateway, so that Kill can find it. If other sessions have
// registered the same target, it returns their entries.
func (g *Gateway) registerTarget(target *sessionTargetState) (others []*sessionTargetState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	registered := g.targets[target.ref]
	for _, other := range registered {
		if other != target {
			others = append(others, other)
		}
	}
	if !slices.Contains(registered, target) {
		g.targets[target.ref] = append(registered, target)
	}
	return others
}

func (g *Gateway) unregisterTarget(target *sessionTargetState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unregisterTargetLocked(target)
}

// unregisterTargetLocked removes target from g.targets. The caller must hold g.mu.
func (g *Gateway) unregisterTargetLocked(target *sessionTargetState) {
	isTarget := func(other *sessionTargetState) bool { return other == target }
	g.targets[target.ref] = slices.DeleteFunc(g.targets[target.ref], isTarget)
	if len(g.targets[target.ref]) == 0 {
		delete(g.targets, target.ref)
	}
}

// logRateLimited logs a message about a misbehaving machine. The rate is limited per machine, so that one machine
// cannot drown out the others.
func (g *Gateway) logRateLimited(level slog.Level, machine, text string, args ...any) {
	suppressed, ok := g.logLimiter.Allow(machine)
	if suppressed > 0 {
		args = append(args, "not_logged", suppressed)
	}
	if ok {
		g.log.Log(context.Background(), level, text, args...)
	}
}

// millisSinceLeaderContact returns the milliseconds since this node's last contact with the leader, or -1 if there was
// none. The result is a pointer for the optional field wire.Message.LeaderAge, and is never nil.
func (g *Gateway) millisSinceLeaderContact() *int64 {
	ms := int64(-1)
	if age, known := g.cfg.LeaderContact(); known {
		ms = max(0, age.Milliseconds())
	}
	return &ms
}

// newReadBuffer returns a buffer for Gateway.readBuffers. It starts small because most messages are small.
func newReadBuffer() any { return bytes.NewBuffer(make([]byte, 0, 2<<10)) }
