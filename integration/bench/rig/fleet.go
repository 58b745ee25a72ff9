package rig

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper"
)

// A fleet runs the sessions of many real wrappers in one process, so they dial, repeat, hand over and check ports as
// sp_wrapper does. Only their machines are simulated (see machine.go).

// FleetSpec configures a fleet.
type FleetSpec struct {
	Addrs          []string // of the gateways
	Pin, Cluster   string
	Seed           []byte // the cluster key, from which the machines' keys are derived
	Dir            string // for output that doesn't fit in memory
	FailurePercent int    // share of the commands that print an error and fail
}

// Counter names something that a fleet counts.
type Counter string

// The counters of a fleet.
const (
	Commands       Counter = "commands"
	Duplicates     Counter = "duplicates" // commands that a machine had already run
	Results        Counter = "results"    // acknowledged by a node
	StartRequests  Counter = "start requests"
	Dials          Counter = "dials"
	RefusedDials   Counter = "refused dials" // those to a closed port, which cost no node anything
	Connections    Counter = "connections"   // on which a node has accepted a wrapper
	Messages       Counter = "messages"      // in both directions
	NewStandbys    Counter = "new standbys"  // started by the launcher
	BytesSent      Counter = "bytes sent"
	BytesStored    Counter = "bytes stored" // of output that a node has acknowledged
	NewWrappers    Counter = "new wrappers" // started for one launch
	ReadyStandbys  Counter = "ready standbys"
	StalledMillis  Counter = "stalled ms"  // time in which the fleet's process had more work than CPU
	RefusedByFleet Counter = "not started" // wrappers beyond maxWrappers
)

const (
	// maxWrappers keeps a process below 20,000 open files, even if each wrapper dials three nodes at once.
	maxWrappers = 6000
	// A fleet counts as stalled while its goroutines wait longer than maxFleetLag for the CPU.
	maxFleetLag = 100 * time.Millisecond
	// successorTimeout is how long sp_wrapper waits for its successor.
	successorTimeout = time.Minute
)

type fleetRole struct {
	spec    FleetSpec
	options wrapper.Options // those that all wrappers share
	keyring *keys.Keyring
	began   time.Time
	slots   chan struct{} // one for each running wrapper

	ctx    context.Context //nolint:containedctx // lives from setUp to tearDown
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu       sync.Mutex // guards the fields below, and the maps of each machine
	machines map[string]*machine
	counts   map[Counter]int64
	delays   map[string][]time.Duration // from the scheduled time to the command, by job
}

func (f *fleetRole) setUp(raw json.RawMessage, _ emitFunc) (any, error) {
	f.ctx, f.cancel = context.WithCancel(context.Background())
	if err := json.Unmarshal(raw, &f.spec); err != nil {
		return nil, err
	}
	pin, err := keys.ParsePin(f.spec.Pin)
	if err != nil {
		return nil, err
	}
	if f.keyring, err = keys.NewKeyring(keys.Key(f.spec.Seed)); err != nil {
		return nil, err
	}
	f.options = wrapper.Options{Cluster: f.spec.Cluster, Pin: pin, StandbyKey: standbyInstallPath}
	for _, addr := range f.spec.Addrs {
		f.options.URLs = append(f.options.URLs, "wss://"+addr+wire.Path)
	}

	f.began = time.Now()
	f.slots = make(chan struct{}, maxWrappers)
	f.machines = map[string]*machine{}
	f.counts = map[Counter]int64{}
	f.delays = map[string][]time.Duration{}
	debug.SetGCPercent(300) // the fleet shares its cores with the nodes
	logLines()
	f.wg.Go(f.measureStalls)
	return nil, nil
}

func (f *fleetRole) handlers() map[string]handler {
	handlers := commonHandlers()
	handlers["launch"] = withArg(f.launch)
	handlers["delays"] = withArg(f.delaysOfJobs)
	handlers["counts"] = func(json.RawMessage) (any, error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		encoded, err := json.Marshal(f.counts)
		return json.RawMessage(encoded), err
	}
	handlers["power-off"] = withArg(func(names []string) (any, error) {
		for _, name := range names {
			f.machineNamed(name).isOff.Store(true)
		}
		return nil, nil
	})
	return handlers
}

func (f *fleetRole) count(c Counter, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts[c] += int64(n)
}

func (f *fleetRole) delaysOfJobs(prefix string) (any, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []time.Duration
	for job, delays := range f.delays {
		if strings.HasPrefix(job, prefix) {
			all = append(all, delays...)
		}
	}
	return all, nil
}

func (f *fleetRole) measureStalls() {
	for last := time.Now(); sleep.For(f.ctx, maxFleetLag); last = time.Now() {
		runtime.Gosched()
		if lag := time.Since(last) - maxFleetLag; lag > maxFleetLag {
			f.count(StalledMillis, int(lag.Milliseconds()))
		}
	}
}

// launch starts a wrapper on each machine, and doesn't wait for it.
func (f *fleetRole) launch(launch LaunchInfo) (any, error) {
	for _, name := range launch.Machines {
		m := f.machineNamed(name)
		opts := f.options
		opts.Machine = name
		opts.ProveIdentity = func(transcript []byte) (*wire.IdentityProof, error) {
			return wire.SignWithFileKey(m.key(), transcript), nil
		}
		opts.Launch = launch.Launch
		opts.Token = launch.Token
		opts.StartWindow = launch.Window
		opts.MaxDialDelay = launch.Spread
		opts.IsStandby = launch.Launch == ""
		if !opts.IsStandby {
			if m.hasSeen(launch.Launch) {
				continue // a minion runs each Salt job once
			}
			f.count(NewWrappers, 1)
		} else {
			f.count(NewStandbys, 1)
		}
		f.startWrapper(m, opts, launch.Delay/2+rand.N(launch.Delay+1))
	}
	return nil, nil
}

// startWrapper returns a channel that is closed once a standby wrapper is ready.
func (f *fleetRole) startWrapper(m *machine, opts wrapper.Options, delay time.Duration) <-chan struct{} {
	select {
	case f.slots <- struct{}{}:
	default:
		f.count(RefusedByFleet, 1)
		return nil
	}
	successor := &handover{machine: m, opts: opts, ready: make(chan struct{})}
	deps := wrapper.Dependencies{
		Dialer: countingDialer{wrapper.NewDialer(opts.Pin), m}, Locker: m, Journal: m, Executor: m,
		TimeSinceBoot: f.timeSinceBoot, CreateTemp: f.createTemp, Handover: successor,
	}
	host := wrapper.HostInfo{BootID: "boot-" + opts.Machine, Host: opts.Machine, WrapperVersion: "bench"}
	f.wg.Go(func() {
		defer func() { <-f.slots }()
		if sleep.For(f.ctx, delay) && !m.isOff.Load() {
			_ = wrapper.NewSession(&opts, deps, host, slog.New(slog.DiscardHandler)).Run(f.ctx) // fails only with ctx
		}
	})
	return successor.ready
}

func (f *fleetRole) timeSinceBoot() time.Duration { return time.Since(f.began) }

func (f *fleetRole) createTemp() (*os.File, error) {
	file, err := os.CreateTemp(f.spec.Dir, "spool")
	if err != nil {
		return nil, err
	}
	return file, os.Remove(file.Name())
}

func (f *fleetRole) tearDown() error {
	if f.cancel != nil {
		f.cancel()
	}
	f.wg.Wait()
	return nil
}

// handover implements wrapper.Handover by starting another session.
type handover struct {
	machine *machine
	opts    wrapper.Options
	ready   chan struct{}
	once    sync.Once
}

func (*handover) IsBinaryReplaced() bool { return false }

func (h *handover) NotifyReady() {
	h.once.Do(func() {
		h.machine.fleet.count(ReadyStandbys, 1)
		close(h.ready)
	})
}

func (h *handover) Start(ctx context.Context) error {
	opts := h.opts
	opts.MaxDialDelay = 0
	select {
	case <-h.machine.fleet.startWrapper(h.machine, opts, 0):
		return nil
	case <-time.After(successorTimeout):
		return errors.New("the successor is not ready")
	case <-ctx.Done():
		return ctx.Err()
	}
}
