package wsgateway

import (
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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/ratelimit"
)

// How often the log tells of what one machine does wrong.
const (
	linesEvery = 10 * time.Second
	linesBurst = 20
)

// Gateway is the wrappers' side of one node. Make it with New; it does nothing until Serve.
type Gateway struct {
	cfg   Config
	lim   Limits
	log   *slog.Logger
	stats *metrics

	batch      *batcher
	heartbeats *heartbeats
	writers    sync.WaitGroup // none starts for a session that has ended
	farewell   *farewell
	budget     *semaphore.Weighted // bytes of updates that are not acked, all sessions
	bufs       sync.Pool           // *bytes.Buffer, for messages while they are read

	urls     atomic.Pointer[string] // of all nodes' gateways, as wrappers are told
	lines    *ratelimit.LogLimiter  // of the log, about what wrappers do wrong
	served   atomic.Bool
	fresh    chan *session // from the upgrade to Serve, which starts the reader
	open     atomic.Int64  // sessions, from the upgrade to the closed connection
	pending  sync.WaitGroup
	leaving  sync.WaitGroup  // wrappers of the Python program
	shaking  atomic.Int64    // connections that are not upgraded yet
	slots    chan struct{}   // one per such connection, and one for the next
	stopping context.Context // ends when Serve takes no more connections
	stop     context.CancelFunc

	mu       sync.Mutex
	sessions map[*session]struct{}
	targets  map[saltpeter.TargetRef][]*targetSession // that asked to start, or won
	machines map[string]int                           // sessions that said hello
}

// New makes a gateway; it owns nothing until Serve.
func New(cfg Config) *Gateway {
	lim := cfg.Limits.withDefaults()
	log := cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	g := &Gateway{
		cfg: cfg, lim: lim, log: log.With("component", "wsgateway"), stats: newMetrics(),
		budget: semaphore.NewWeighted(lim.QueuedBytes),
		fresh:  make(chan *session), slots: make(chan struct{}, lim.Handshakes),
		sessions: map[*session]struct{}{}, targets: map[saltpeter.TargetRef][]*targetSession{}, machines: map[string]int{},
	}
	g.bufs.New = newBuffer
	g.lines = ratelimit.NewLogLimiter(linesEvery, linesBurst)
	g.batch = newBatcher(cfg.Leader, lim, g.log, g.stats, g.budget.Release)
	g.heartbeats = newHeartbeats(cfg.Leader, lim, g.log)
	g.farewell = newFarewell()
	g.stopping, g.stop = context.WithCancel(context.Background())
	g.urls.Store(new(string))
	return g
}

// Serve takes wrappers from ln until ctx ends, closes every session then, and returns nil once all is closed. A listener
// that fails ends it with that error. It closes ln. A gateway serves once.
func (g *Gateway) Serve(ctx context.Context, ln net.Listener) error {
	if g.cfg.Leader == nil || g.cfg.Contact == nil || g.cfg.Tokens == nil || g.cfg.Identity == nil {
		return fmt.Errorf("serve wrappers: %w", errConfig)
	}
	if g.served.Swap(true) {
		return fmt.Errorf("serve wrappers: %w", errServed)
	}
	if reg := g.cfg.Registerer; reg != nil {
		if err := reg.Register(g.stats.all); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
		defer reg.Unregister(g.stats.all)
	}
	// What serves the sessions outlives them: they still write their last messages after ctx has ended.
	inner, stop := context.WithCancel(context.WithoutCancel(ctx))
	var parts sync.WaitGroup
	parts.Go(func() { g.heartbeats.run(inner) })
	for range reporters {
		parts.Go(func() { g.batch.run(inner) })
	}
	err := g.serveSessions(ctx, ln)
	stop()
	parts.Wait()
	g.writers.Wait()
	return err
}

// serveSessions returns when the last session has ended.
func (g *Gateway) serveSessions(ctx context.Context, ln net.Listener) error {
	srv := g.httpServer()
	served := make(chan error, 1)
	go func() { served <- srv.Serve(g.listener(ln)) }()
	var readers sync.WaitGroup
	quiet := context.WithoutCancel(ctx)
	var err error
	ended := false // the accept loop
	for taking := true; taking; {
		select {
		case s := <-g.fresh:
			g.register(s)
			readers.Go(func() { s.run(ctx, quiet) })
		case err = <-served:
			err = fmt.Errorf("serve wrappers: %w", err)
			taking, ended = false, true
		case <-ctx.Done():
			taking = false
		}
	}
	g.stop()
	_ = srv.Close() // what a listener says on its way out changes nothing
	if !ended {
		if closed := <-served; !errors.Is(closed, http.ErrServerClosed) {
			g.log.Debug("accept loop ended", "err", closed)
		}
	}
	g.pending.Wait()
	g.leaving.Wait()
	g.closeAll(goingAway)
	readers.Wait()
	return err
}

// Reset ends all sessions, because what they were told of their runs may not be so any more: each wrapper presents its secret
// anew.
func (g *Gateway) Reset() { g.closeAll(anew) }

func (g *Gateway) closeAll(why *ending) {
	g.mu.Lock()
	all := slices.Collect(maps.Keys(g.sessions))
	g.mu.Unlock()
	for _, s := range all {
		s.shut(why)
	}
}

// SetURLs says where the gateways of all nodes are now. Wrappers are told with the answers to their heartbeats, so that a command may
// outlast every node that its launch named.
func (g *Gateway) SetURLs(urls []string) {
	list := strings.Join(urls, ",")
	g.urls.Store(&list)
}

// Kill pushes a committed kill to the wrapper that holds ref, if its session is on this node; grace is the time between
// TERM and KILL, 0 = as the grant says. A wrapper whose start claim is on its way gets it with the grant.
func (g *Gateway) Kill(ref saltpeter.TargetRef, grace time.Duration) {
	g.mu.Lock()
	targets := slices.Clone(g.targets[ref])
	g.mu.Unlock()
	for _, l := range targets {
		l.s.kill(l, grace)
	}
}

// Stats is what a gateway carries at one moment.
type Stats struct {
	Sessions      int   // connections that were upgraded
	Handshakes    int   // connections before that
	Targets       int   // that asked to start or are held by a winner here
	QueuedUpdates int   // that wait for their commit, in flight or not
	QueuedBytes   int64 // the same, as BatchBytes counts
}

// Sessions tells what the gateway carries now.
func (g *Gateway) Sessions() Stats {
	g.mu.Lock()
	targets := len(g.targets)
	g.mu.Unlock()
	return Stats{Sessions: int(g.open.Load()), Handshakes: int(g.shaking.Load()), Targets: targets,
		QueuedUpdates: int(g.batch.updates.Load()), QueuedBytes: g.batch.bytes.Load()}
}

// register makes s known for closing, before its reader starts.
func (g *Gateway) register(s *session) {
	g.mu.Lock()
	g.sessions[s] = struct{}{}
	g.mu.Unlock()
}

// unregister forgets s and everything that hung on it.
func (g *Gateway) unregister(s *session, machine string, targets []*targetSession) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.sessions, s)
	if machine != "" {
		if g.machines[machine]--; g.machines[machine] <= 0 {
			delete(g.machines, machine)
		}
	}
	for _, l := range targets {
		g.dropTargetSession(l)
	}
}

// addMachine counts one more session of a machine, unless it has too many.
func (g *Gateway) addMachine(machine string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.machines[machine] >= g.lim.PerMachine {
		return false
	}
	g.machines[machine]++
	return true
}

// attach makes l reachable for Kill and gives what other sessions have of the same target.
func (g *Gateway) attach(l *targetSession) (others []*targetSession) {
	g.mu.Lock()
	defer g.mu.Unlock()
	others = slices.DeleteFunc(slices.Clone(g.targets[l.ref]), func(o *targetSession) bool { return o == l })
	if len(others) == len(g.targets[l.ref]) {
		g.targets[l.ref] = append(g.targets[l.ref], l)
	}
	return others
}

func (g *Gateway) detach(l *targetSession) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dropTargetSession(l)
}

// dropTargetSession is called with mu held.
func (g *Gateway) dropTargetSession(l *targetSession) {
	g.targets[l.ref] = slices.DeleteFunc(g.targets[l.ref], func(o *targetSession) bool { return o == l })
	if len(g.targets[l.ref]) == 0 {
		delete(g.targets, l.ref)
	}
}

// note logs what a machine did wrong, at a bounded rate: others are to be found in the log as well.
func (g *Gateway) note(level slog.Level, machine, text string, args ...any) {
	missing, ok := g.lines.Take(machine)
	if missing > 0 {
		args = append(args, "not_logged", missing)
	}
	if ok {
		g.log.Log(context.Background(), level, text, args...)
	}
}

// leaderAge is the age of this node's contact with the leader as it is told to wrappers: milliseconds, -1 = never.
func (g *Gateway) leaderAge() *int64 {
	ms := int64(-1)
	if age, known := g.cfg.Contact(); known {
		ms = max(0, age.Milliseconds())
	}
	return &ms
}
