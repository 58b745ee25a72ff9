package rig

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gobwas/ws"
	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

const (
	// standbyHeartbeatInterval is how often a standby wrapper sends a heartbeat. A node sends no launches to a wrapper
	// that has been silent for 10 s.
	standbyHeartbeatInterval = 4 * time.Second
	// maxStandbyDials is the number of standby wrappers that may be connecting at the same time.
	maxStandbyDials = 64
	// standbyRedialDelay is the pause after a failed attempt to reconnect.
	standbyRedialDelay = 100 * time.Millisecond
)

// standbyWrapper is a simulated standby wrapper whose commands finish immediately. If its node fails, it connects to
// another one and resumes its runs.
type standbyWrapper struct {
	fleet   *fleetRole
	machine string

	writeMu sync.Mutex   // serializes writes to the connection, and its replacement
	conn    *wrapperConn // only the goroutine that runs serve replaces it

	// The remaining fields belong to that goroutine. The key of runs is the run's ordinal.
	runs            map[int]*standbyRun
	nextOrdinal     int
	started         map[string]bool // IDs of the runs that were granted
	grantDelays     []time.Duration // time from the tick to the grant
	duplicateGrants int
}

// standbyRun is a run that a node has dispatched to a standby wrapper.
type standbyRun struct {
	grantRequest wire.Message
	secret       []byte
	runID        string
	tick         int64
	isGranted    bool
	fails        bool
}

// StandbyStats summarizes the runs that a fleet's standby wrappers started.
type StandbyStats struct {
	Starts, Duplicates int
	P50, P99, Max      time.Duration // time from the tick to the grant
	Disconnects        int64
	FirstError         string // the reason for the first disconnect
}

// startStandbys connects a standby wrapper for each of the machines m-0 to m-(machines-1).
func (f *fleetRole) startStandbys(machines int) (any, error) {
	f.standbys = make([]*standbyWrapper, machines)
	f.standbyDials = make(chan struct{}, maxStandbyDials)
	g, ctx := errgroup.WithContext(f.ctx)
	for i := range f.standbys {
		w := &standbyWrapper{fleet: f, machine: MachineName(i), runs: map[int]*standbyRun{}, started: map[string]bool{}}
		f.standbys[i] = w
		g.Go(func() error {
			if err := w.connect(ctx); err != nil {
				return err
			}
			f.wg.Go(w.serve)
			return nil
		})
	}
	f.wg.Go(f.sendStandbyHeartbeats)
	return nil, g.Wait()
}

// connect connects to the fleet's next gateway, and announces that the wrapper is waiting for launches.
func (w *standbyWrapper) connect(ctx context.Context) error {
	f := w.fleet
	select {
	case f.standbyDials <- struct{}{}:
		defer func() { <-f.standbyDials }()
	case <-ctx.Done():
		return ctx.Err()
	}
	conn, err := dial(ctx, f.nextGateway(), f.tls)
	if err != nil {
		return err
	}
	context.AfterFunc(f.ctx, func() { _ = conn.conn.Close() }) // makes readLoop return
	if err := w.announce(conn); err != nil {
		return errors.Join(err, conn.conn.Close())
	}
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	w.conn = conn
	return nil
}

func (w *standbyWrapper) announce(conn *wrapperConn) error {
	challenge, err := conn.expect(wire.TypeChallenge)
	if err != nil {
		return err
	}
	state := conn.tls.ConnectionState()
	exporter, err := state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32)
	if err != nil {
		return err
	}
	key := w.fleet.key
	transcript := wire.StandbyTranscript(w.fleet.spec.Cluster, w.machine, challenge.Challenge, exporter)
	return conn.roundTrip(&wire.Message{
		Type:    wire.TypeWait,
		Version: wire.Version,
		Machine: w.machine,
		BootID:  "boot-" + w.machine,
		Host:    w.machine,
		Build:   "bench",
		Place:   standbyInstallPath,
		Proof: &wire.IdentityProof{
			Kind:      wire.ProofFileKey,
			Key:       wire.Base64Bytes(key.Public().(ed25519.PublicKey)),
			Signature: ed25519.Sign(key, transcript),
		},
	}, wire.TypeRuns)
}

// sendStandbyHeartbeats sends heartbeats for all standby wrappers until the fleet stops. It spreads them over the
// heartbeat interval.
func (f *fleetRole) sendStandbyHeartbeats() {
	const batch = 100
	for n := uint64(1); ; n++ {
		for i, w := range f.standbys {
			if i%batch == 0 && !sleep.For(f.ctx, standbyHeartbeatInterval*batch/time.Duration(len(f.standbys))) {
				return
			}
			_ = w.send(&wire.Message{Type: wire.TypeBeat, N: n}) // readLoop notices a broken connection
		}
	}
}

func (w *standbyWrapper) send(m *wire.Message) error {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	if w.conn == nil {
		return errors.New("not connected yet")
	}
	return w.conn.send(m)
}

// serve handles the messages of the connected wrapper, and reconnects it, until the fleet stops.
func (w *standbyWrapper) serve() {
	ctx := w.fleet.ctx
	for {
		err := w.resumeRuns()
		if err == nil {
			err = w.readLoop()
		}
		if ctx.Err() != nil {
			return
		}
		_ = w.conn.conn.Close() // it is already broken
		w.fleet.recordFailure(fmt.Errorf("%s: %w", w.machine, err))
		for w.connect(ctx) != nil {
			if !sleep.For(ctx, standbyRedialDelay) {
				return
			}
		}
	}
}

// resumeRuns asks a new connection for the state of each unfinished run.
func (w *standbyWrapper) resumeRuns() error {
	for ordinal := range w.runs {
		if err := w.resume(ordinal); err != nil {
			return err
		}
	}
	return nil
}

func (w *standbyWrapper) resume(ordinal int) error {
	run := w.runs[ordinal]
	return w.send(&wire.Message{
		Type: wire.TypeResume, Run: ordinal, Secret: run.secret,
		RunNum: run.grantRequest.RunNum, Target: run.grantRequest.Target,
	})
}

// readLoop handles the node's messages until an error occurs or the connection ends. It always returns an error.
func (w *standbyWrapper) readLoop() error {
	for {
		m, err := w.conn.read()
		if err != nil {
			return err
		}
		if m.Type == wire.TypeLaunch {
			err = w.handleLaunch(m)
		} else if run := w.runs[m.Run]; run != nil {
			err = w.handleRunMessage(run, m)
		}
		if err != nil {
			return err
		}
	}
}

func (w *standbyWrapper) handleRunMessage(run *standbyRun, m *wire.Message) error {
	switch {
	case m.Type == wire.TypeGrant:
		w.recordStart(run)
		return w.report(run)
	case m.Type == wire.TypeRefused, m.Type == wire.TypeAck && m.Ended, m.Type == wire.TypeResumed && m.Done:
		delete(w.runs, m.Run)
	case m.Type == wire.TypeResumed && run.isGranted:
		return w.report(run)
	case m.Type == wire.TypeResumed && m.State == saltpeter.Launched.String():
		return w.requestGrant(run)
	case m.Type == wire.TypeRetry:
		time.Sleep(time.Duration(m.AfterMS) * time.Millisecond) // this blocks only one machine
		if run.isGranted {
			return w.resume(m.Run)
		}
		return w.requestGrant(run)
	}
	return nil
}

// hasRun reports whether the wrapper is already working on the run with the given ID. A new leader repeats launches.
func (w *standbyWrapper) hasRun(id string) bool {
	for _, run := range w.runs {
		if run.runID == id {
			return true
		}
	}
	return false
}

// handleLaunch requests a grant (the permission to start the command) for each new run in a launch message.
func (w *standbyWrapper) handleLaunch(m *wire.Message) error {
	for _, entry := range m.Runs {
		if w.hasRun(entry.Run) {
			continue
		}
		_, tickText, _ := strings.Cut(entry.Run, "_")
		tick, err := strconv.ParseInt(tickText, 10, 64)
		if err != nil {
			return fmt.Errorf("%w: run %s", errProtocol, entry.Run)
		}
		secret := make([]byte, len(saltpeter.Nonce{}))
		_, _ = rand.Read(secret) // never fails
		nonce := sha256.Sum256(secret)
		run := &standbyRun{
			secret: secret,
			runID:  entry.Run,
			tick:   tick,
			fails:  mathrand.IntN(100) < w.fleet.spec.FailurePercent,
			grantRequest: wire.Message{
				Type:   wire.TypeStart,
				Run:    w.nextOrdinal,
				Launch: m.Launch,
				RunNum: entry.RunNum,
				Target: entry.Target,
				Nonce:  nonce[:],
			},
		}
		w.runs[w.nextOrdinal] = run
		w.nextOrdinal++
		if err := w.requestGrant(run); err != nil {
			return err
		}
	}
	return nil
}

func (w *standbyWrapper) requestGrant(run *standbyRun) error {
	run.grantRequest.Ask++
	return w.send(&run.grantRequest)
}

// recordStart counts the start of the run's command. A grant that is only repeated after a reconnect starts nothing.
func (w *standbyWrapper) recordStart(run *standbyRun) {
	if run.isGranted {
		return
	}
	run.isGranted = true
	if w.started[run.runID] {
		w.duplicateGrants++
	}
	w.started[run.runID] = true
	w.grantDelays = append(w.grantDelays, time.Since(time.Unix(run.tick, 0)))
}

// report sends the start, output and result of a run. The node ignores the parts that it already has.
func (w *standbyWrapper) report(run *standbyRun) error {
	ordinal := run.grantRequest.Run
	result := &wire.Message{Type: wire.TypeResult, Run: ordinal, Seq: 1, Cause: wire.CauseExit}
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	err := w.conn.send(&wire.Message{Type: wire.TypeStarted, Run: ordinal, PID: 1})
	if run.fails {
		output := strings.Repeat("copied a file\n", 50) + "error: no space left on the disk of " + w.machine + "\n"
		frame := wire.AppendFrame(nil, &wire.Frame{Kind: wire.FrameOutput, Run: ordinal, Seq: 1, Data: []byte(output)})
		err = errors.Join(err, w.conn.writeFrame(ws.NewBinaryFrame(frame)))
		result.Seq = 2
		result.Code = 1
	}
	return errors.Join(err, w.conn.send(result))
}

// stopStandbys disconnects the standby wrappers and returns their statistics.
func (f *fleetRole) stopStandbys() (any, error) {
	f.cancel()
	f.wg.Wait()
	var stats StandbyStats
	var delays []time.Duration
	for _, w := range f.standbys {
		stats.Starts += len(w.started)
		stats.Duplicates += w.duplicateGrants
		delays = append(delays, w.grantDelays...)
	}
	if len(delays) > 0 {
		slices.Sort(delays)
		stats.P50 = delays[len(delays)/2]
		stats.P99 = delays[len(delays)*99/100]
		stats.Max = delays[len(delays)-1]
	}
	counts := f.wrapperCounts()
	stats.Disconnects = counts.Failed
	stats.FirstError = counts.FirstError
	return stats, nil
}
