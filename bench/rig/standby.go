package rig

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/scheduler"
)

const (
	standbyInstallPath = "bench"
	// standbyHeartbeatInterval is how often a standby wrapper sends a heartbeat. A node sends no launches to a wrapper
	// that has been silent for 10 s.
	standbyHeartbeatInterval = 4 * time.Second
	// maxStandbyDials is the number of standby wrappers that may be connecting at the same time.
	maxStandbyDials = 64
)

// standbyLauncher is a launcher for measurements in which every machine has a standby wrapper, which is already
// connected and waits for runs. The scheduler should then not need the launcher. So standbyLauncher starts nothing, and
// only counts the machines that it is asked to launch.
type standbyLauncher struct{ fakeLauncher }

var _ scheduler.Prestarter = standbyLauncher{}

func (standbyLauncher) Place(*saltpeter.Job) string { return standbyInstallPath }

func (standbyLauncher) Summon(context.Context, *saltpeter.Job, []string, time.Duration) error {
	return nil
}

func (standbyLauncher) Judged(*saltpeter.Job) bool { return false }

func (standbyLauncher) Judge(_ context.Context, _ *saltpeter.Job, machines []string) ([]string, error) {
	return machines, nil
}

// Publish implements scheduler.Launcher.
func (l standbyLauncher) Publish(_ context.Context, launch *saltpeter.Launch, _ *saltpeter.Job, _ time.Duration) error {
	l.node.fallbackLaunches.Add(int64(len(launch.Machines)))
	return nil
}

// standbyWrapper is a simulated standby wrapper whose commands finish immediately.
type standbyWrapper struct {
	*wrapperConn
	machine string
	writeMu sync.Mutex // serializes writes to the connection

	// The remaining fields belong to the goroutine that runs readLoop. The key of runs is the run's ordinal on this
	// connection.
	runs            map[int]*standbyRun
	nextOrdinal     int
	started         map[string]bool // IDs of the runs that were granted
	grantDelays     []time.Duration // time from the tick to the grant
	duplicateGrants int
}

// standbyRun is a run that a node has dispatched to a standby wrapper.
type standbyRun struct {
	grantRequest wire.Message
	runID        string
	tick         int64
}

// StandbyStats summarizes the runs that a fleet's standby wrappers started.
type StandbyStats struct {
	Starts, Duplicates int
	P50, P99, Max      time.Duration // time from the tick to the grant
	Failed             int64
	FirstError         string
}

// startStandbys connects a standby wrapper for each of the machines m-0 to m-(machines-1).
func (f *fleetRole) startStandbys(machines int) (any, error) {
	f.standbys = make([]*standbyWrapper, machines)
	g, ctx := errgroup.WithContext(f.ctx)
	g.SetLimit(maxStandbyDials)
	for i := range f.standbys {
		g.Go(func() (err error) {
			f.standbys[i], err = f.connectStandby(ctx, MachineName(i))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for _, w := range f.standbys {
		f.wg.Go(func() {
			if err := w.readLoop(); f.ctx.Err() == nil {
				f.recordFailure(fmt.Errorf("%s: %w", w.machine, err))
			}
		})
	}
	f.wg.Go(f.sendStandbyHeartbeats)
	return nil, nil
}

func (f *fleetRole) connectStandby(ctx context.Context, machine string) (*standbyWrapper, error) {
	conn, err := dial(ctx, f.nextGateway(), f.tls)
	if err != nil {
		return nil, err
	}
	w := &standbyWrapper{
		wrapperConn: conn, machine: machine, runs: make(map[int]*standbyRun), started: make(map[string]bool),
	}
	challenge, err := conn.expect(wire.TypeChallenge)
	if err != nil {
		return w, err
	}
	state := conn.tls.ConnectionState()
	exporter, err := state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32)
	if err != nil {
		return w, err
	}
	return w, conn.roundTrip(&wire.Message{
		Type:    wire.TypeWait,
		Version: wire.Version,
		Machine: machine,
		BootID:  "boot-" + machine,
		Host:    machine,
		Build:   "bench",
		Place:   standbyInstallPath,
		Proof: &wire.IdentityProof{
			Kind: wire.ProofFileKey,
			Key:  wire.Bytes(f.key.Public().(ed25519.PublicKey)),
			Signature: ed25519.Sign(f.key,
				wire.StandbyTranscript(f.spec.Cluster, machine, challenge.Challenge, exporter)),
		},
	}, wire.TypeRuns)
}

// sendStandbyHeartbeats sends heartbeats for all standby wrappers until the fleet stops. It spreads them over the
// heartbeat interval.
func (f *fleetRole) sendStandbyHeartbeats() {
	for n := uint64(1); f.ctx.Err() == nil; n++ {
		for i, w := range f.standbys {
			if i%100 == 0 {
				select {
				case <-time.After(standbyHeartbeatInterval * 100 / time.Duration(len(f.standbys))):
				case <-f.ctx.Done():
					return
				}
			}
			if err := w.lockAndSend(&wire.Message{Type: wire.TypeBeat, N: n}); err != nil && f.ctx.Err() == nil {
				f.recordFailure(fmt.Errorf("beat: %w", err))
			}
		}
	}
}

func (w *standbyWrapper) lockAndSend(m *wire.Message) error {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	return w.send(m)
}

// readLoop handles the node's messages until an error occurs or the connection ends. It always returns an error.
func (w *standbyWrapper) readLoop() error {
	for {
		m, err := w.read()
		if err != nil {
			return err
		}
		switch m.Type {
		case wire.TypeLaunch:
			err = w.handleLaunch(m)
		case wire.TypeGrant:
			err = w.handleGrant(m.Run)
		case wire.TypeRetry:
			err = w.handleRetry(m)
		case wire.TypeRefused:
			err = fmt.Errorf("%w: %s", errProtocol, m.Text)
		case wire.TypeAck:
			if m.Ended {
				delete(w.runs, m.Run)
			}
		default: // ignore heartbeats
		}
		if err != nil {
			return err
		}
	}
}

// handleLaunch requests a grant (the permission to start the command) for each run in a launch message.
func (w *standbyWrapper) handleLaunch(m *wire.Message) error {
	for _, entry := range m.Runs {
		_, tickText, _ := strings.Cut(entry.Run, "_")
		tick, err := strconv.ParseInt(tickText, 10, 64)
		if err != nil {
			return fmt.Errorf("%w: run %s", errProtocol, entry.Run)
		}
		nonce := make([]byte, len(saltpeter.Nonce{}))
		_, _ = rand.Read(nonce) // never fails
		run := &standbyRun{
			runID: entry.Run,
			tick:  tick,
			grantRequest: wire.Message{
				Type:   wire.TypeStart,
				Run:    w.nextOrdinal,
				Ask:    1,
				Launch: m.Launch,
				RunNum: entry.RunNum,
				Target: entry.Target,
				Nonce:  nonce,
			},
		}
		w.runs[w.nextOrdinal] = run
		w.nextOrdinal++
		if err := w.lockAndSend(&run.grantRequest); err != nil {
			return err
		}
	}
	return nil
}

func (w *standbyWrapper) handleGrant(ordinal int) error {
	run := w.runs[ordinal]
	if run == nil {
		return fmt.Errorf("%w: a grant for run %d", errProtocol, ordinal)
	}
	if w.started[run.runID] {
		w.duplicateGrants++
	}
	w.started[run.runID] = true
	w.grantDelays = append(w.grantDelays, time.Since(time.Unix(run.tick, 0)))
	return errors.Join(w.lockAndSend(&wire.Message{Type: wire.TypeStarted, Run: ordinal, PID: 1}),
		w.lockAndSend(&wire.Message{Type: wire.TypeResult, Run: ordinal, Seq: 1, Cause: wire.CauseExit}))
}

// handleRetry repeats a grant request after the delay that a busy node asked for. It blocks readLoop meanwhile, which
// affects only this one machine.
func (w *standbyWrapper) handleRetry(m *wire.Message) error {
	run := w.runs[m.Run]
	if run == nil {
		return nil
	}
	time.Sleep(time.Duration(m.AfterMS) * time.Millisecond)
	run.grantRequest.Ask++
	return w.lockAndSend(&run.grantRequest)
}

// stopStandbys disconnects the standby wrappers and returns their statistics.
func (f *fleetRole) stopStandbys() (any, error) {
	f.cancel()
	for _, w := range f.standbys {
		_ = w.conn.Close() // makes readLoop return
	}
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
	stats.Failed = counts.Failed
	stats.FirstError = counts.FirstError
	return stats, nil
}
