package rig

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// FleetSpec configures a fleet of simulated wrappers.
type FleetSpec struct {
	Addrs          []string // gateway addresses, used in turn
	Pin, Cluster   string   // an empty Pin disables TLS
	Seed           []byte   // seed of the Ed25519 key that all machines share
	FailurePercent int      // share of the standby wrappers' commands that print an error and fail
	MaxWrappers    int      `json:"Lives"` // limit on concurrent short-lived wrappers
}

// fleetRole simulates many wrappers in one process.
type fleetRole struct {
	spec FleetSpec
	tls  *tls.Config
	key  ed25519.PrivateKey

	ctx      context.Context //nolint:containedctx // lives from setUp to tearDown
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	sessions []*session
	// standbys are the standby wrappers that the "wait" request started.
	standbys     []*standbyWrapper
	standbyDials chan struct{} // a semaphore for their connection attempts

	slots                    chan struct{}
	finished, failed, active atomic.Int64
	dialCount                atomic.Uint64
	firstError               atomic.Pointer[string]
}

// session is a wrapper connection that stays open.
type session struct {
	mu sync.Mutex // held while a goroutine uses the connection
	*wrapperConn
}

const (
	heartbeatInterval = 20 * time.Second // the gateway closes connections that are silent for 90 s
	heartbeatWorkers  = 8
)

func (f *fleetRole) setUp(raw json.RawMessage, _ emitFunc) (any, error) {
	var spec FleetSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, err
	}
	return nil, f.configure(spec)
}

func (f *fleetRole) configure(spec FleetSpec) (err error) {
	f.spec = spec
	if f.spec.Pin != "" {
		if f.tls, err = pinnedTLSConfig(f.spec.Pin); err != nil {
			return err
		}
	}
	f.key = ed25519.NewKeyFromSeed(f.spec.Seed)
	f.slots = make(chan struct{}, max(f.spec.MaxWrappers, 1))
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return nil
}

func (f *fleetRole) handlers() map[string]handler {
	handlers := commonHandlers()
	handlers["win"] = withArg(f.openSessions)
	handlers["push"] = withArg(f.push)
	handlers["live"] = withArg(f.startWrappers)
	handlers["wait"] = withArg(f.startStandbys)
	handlers["taken"] = func(json.RawMessage) (any, error) { return f.stopStandbys() }
	handlers["lives"] = func(json.RawMessage) (any, error) { return f.wrapperCounts(), nil }
	return handlers
}

// OpenSessionsRequest asks a fleet to open one wrapper connection for each machine of a launch. Each connection obtains
// its grant (the permission to start the command) and then stays open.
type OpenSessionsRequest struct {
	LaunchInfo
	Parallel int
}

func (f *fleetRole) openSessions(req OpenSessionsRequest) (any, error) {
	start := time.Now()
	sessions := make([]*session, len(req.Machines))
	g, ctx := errgroup.WithContext(f.ctx)
	g.SetLimit(req.Parallel)
	for i, machine := range req.Machines {
		g.Go(func() error {
			conn, err := dial(ctx, f.nextGateway(), f.tls)
			if err != nil {
				return fmt.Errorf("dial %d: %w", i, err)
			}
			sessions[i] = &session{wrapperConn: conn}
			if err := conn.obtainGrant(f.credentialsFor(&req.LaunchInfo, machine)); err != nil {
				return fmt.Errorf("win on %s: %w", machine, err)
			}
			return nil
		})
	}
	err := g.Wait()
	elapsed := time.Since(start)
	f.sessions = append(f.sessions, slices.DeleteFunc(sessions, func(s *session) bool { return s == nil })...)
	if err == nil {
		f.startHeartbeats()
	}
	return elapsed, err
}

// nextGateway returns the address of the next gateway in round-robin order.
func (f *fleetRole) nextGateway() string {
	return f.spec.Addrs[f.dialCount.Add(1)%uint64(len(f.spec.Addrs))]
}

func (f *fleetRole) credentialsFor(launch *LaunchInfo, machine string) *credentials {
	return &credentials{
		cluster: f.spec.Cluster, launch: launch.Launch, token: launch.Token, machine: machine, key: f.key,
	}
}

// startHeartbeats starts goroutines that send heartbeats on idle sessions.
func (f *fleetRole) startHeartbeats() {
	for i := range heartbeatWorkers {
		f.wg.Go(func() {
			ticker := time.NewTicker(heartbeatInterval)
			defer ticker.Stop()
			for {
				select {
				case <-f.ctx.Done():
					return
				case <-ticker.C:
				}
				for k := i; k < len(f.sessions); k += heartbeatWorkers {
					f.heartbeatIfIdle(f.sessions[k])
				}
			}
		})
	}
}

func (f *fleetRole) heartbeatIfIdle(s *session) {
	if !s.mu.TryLock() {
		return // the session is in use, so it needs no heartbeat
	}
	defer s.mu.Unlock()
	if err := s.heartbeat(); err != nil && f.ctx.Err() == nil {
		f.recordFailure(fmt.Errorf("beat: %w", err))
	}
}

func (f *fleetRole) recordFailure(err error) {
	f.failed.Add(1)
	text := err.Error()
	f.firstError.CompareAndSwap(nil, &text)
}

// PushRequest asks a fleet to send output on every session, as fast as the window of unacknowledged chunks allows.
type PushRequest struct {
	Duration          time.Duration
	ChunkSize, Window int
}

// PushStats holds the throughput and ack latency that a fleet measured while sending output.
type PushStats struct {
	Bytes    uint64 // acknowledged before the time was up
	P50, P99 time.Duration
}

func (f *fleetRole) push(req PushRequest) (any, error) {
	var mu sync.Mutex
	var chunks atomic.Uint64
	var latencies []time.Duration
	deadline := time.Now().Add(req.Duration)
	var g errgroup.Group
	for _, s := range f.sessions {
		g.Go(func() error {
			s.mu.Lock()
			defer s.mu.Unlock()
			acked, sample, err := s.push(deadline, req.ChunkSize, req.Window)
			chunks.Add(acked)
			mu.Lock()
			defer mu.Unlock()
			latencies = append(latencies, sample...)
			return err
		})
	}
	err := g.Wait()
	stats := PushStats{Bytes: chunks.Load() * uint64(req.ChunkSize)}
	if len(latencies) > 0 {
		slices.Sort(latencies)
		stats.P50 = latencies[len(latencies)/2]
		stats.P99 = latencies[len(latencies)*99/100]
	}
	return stats, err
}

// WrapperCounts counts the short-lived wrappers of a fleet that have finished, have failed, or are still active.
type WrapperCounts struct {
	Done, Failed int64
	Active       int64  `json:"Under"`
	FirstError   string `json:"Trouble"` // text of the first error
}

func (f *fleetRole) wrapperCounts() (counts WrapperCounts) {
	if f == nil {
		return counts
	}
	counts = WrapperCounts{Done: f.finished.Load(), Failed: f.failed.Load(), Active: f.active.Load()}
	if text := f.firstError.Load(); text != nil {
		counts.FirstError = *text
	}
	return counts
}

// startWrappers starts a short-lived simulated wrapper for each machine of a launch. It does not wait for the wrappers
// to finish.
func (f *fleetRole) startWrappers(launch LaunchInfo) (any, error) {
	for _, machine := range launch.Machines {
		f.active.Add(1)
		f.wg.Go(func() {
			defer f.active.Add(-1)
			select {
			case f.slots <- struct{}{}:
				defer func() { <-f.slots }()
			case <-f.ctx.Done():
				return
			}
			if err := f.runWrapper(f.credentialsFor(&launch, machine)); err != nil && f.ctx.Err() == nil {
				f.recordFailure(err)
				return
			}
			f.finished.Add(1)
		})
	}
	return nil, nil
}

func (f *fleetRole) runWrapper(creds *credentials) error {
	conn, err := dial(f.ctx, f.nextGateway(), f.tls)
	if err != nil {
		return err
	}
	defer conn.conn.Close()
	if err := conn.runToCompletion(creds); err != nil {
		return fmt.Errorf("live on %s: %w", creds.machine, err)
	}
	return nil
}

func (f *fleetRole) tearDown() error {
	if f.cancel == nil {
		return nil
	}
	f.cancel()
	var errs []error
	for _, s := range f.sessions {
		if err := s.conn.Close(); err != nil {
			errs = append(errs, err)
		}
	}
	f.wg.Wait()
	return errors.Join(errs...)
}
