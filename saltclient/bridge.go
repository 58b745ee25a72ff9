package saltclient

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

//go:embed bridge.py
var bridgeScript string

const (
	// bridgeProtocol is the version of the protocol between the node and its Python helper process, bridge.py.
	bridgeProtocol = 1
	// bridgeStartTimeout is how long bridge.py may take to load Salt. Loading takes 0.2 s once Salt's files are in the
	// page cache.
	bridgeStartTimeout = 30 * time.Second
	// bridgeHungTimeout is how long to wait after a call's deadline before killing a hung bridge.py process. The
	// process counts as hung if it has sent nothing since the call began.
	bridgeHungTimeout = 5 * time.Second
	// bridgeUnansweredCallTimeout is how long to wait after a call's deadline before killing a bridge.py process that
	// still sends other messages. For a silent process, bridgeHungTimeout applies instead.
	bridgeUnansweredCallTimeout = 30 * time.Second
	// minBridgeRestartDelay is the delay before the first restart of bridge.py. It doubles with each further restart.
	minBridgeRestartDelay = 250 * time.Millisecond
	// maxBridgeRestartDelay is the longest delay before bridge.py is restarted.
	maxBridgeRestartDelay = 30 * time.Second
	// defaultBridgeCallTimeout is the timeout for calls whose context has no deadline.
	defaultBridgeCallTimeout = 15 * time.Second
)

// BridgeOptions configures a Bridge. Only Logger is required.
type BridgeOptions struct {
	Name      string // name of the master; defaults to the host name
	Python    string // Salt's Python interpreter; defaults to the result of FindPython
	ConfigDir string // directory that contains the file "master"; defaults to /etc/salt
	Logger    *slog.Logger

	script   string // replaces bridge.py in tests
	timeouts bridgeTimeouts
}

// bridgeTimeouts holds the bridge's timing parameters, so that tests can shorten them.
type bridgeTimeouts struct {
	start        time.Duration // defaults to bridgeStartTimeout
	hung         time.Duration // defaults to bridgeHungTimeout
	stuck        time.Duration // defaults to bridgeUnansweredCallTimeout
	restartDelay time.Duration // defaults to minBridgeRestartDelay
}

// Bridge is a Master for the Salt master on this host. It runs a helper process, bridge.py, in Salt's own Python
// interpreter. It needs neither salt-api nor Salt permissions, but must run as root or as the master's user.
//
// Run starts the process and keeps it running. The other methods may be called at any time, and wait while the process
// is starting. They fail immediately if the process can't be started, or if Run has returned.
type Bridge struct {
	opts    BridgeOptions
	returns *returnCache
	saltLog *logForwarder

	mu       sync.Mutex     // guards the fields below
	current  *bridgeProcess // nil while no process is ready
	startErr error          // why there is no process; nil while one is running or starting
	exitErr  error          // why the last process that was ready has ended
	changed  chan struct{}  // closed and replaced whenever one of those is set
}

var _ Master = (*Bridge)(nil)

// NewBridge returns a Bridge. Call Run to start its process.
func NewBridge(opts BridgeOptions) *Bridge {
	if opts.Name == "" {
		opts.Name, _ = os.Hostname()
	}
	opts.Name = cmp.Or(opts.Name, "local")
	opts.ConfigDir = cmp.Or(opts.ConfigDir, "/etc/salt")
	opts.script = cmp.Or(opts.script, bridgeScript)

	timeouts := &opts.timeouts
	timeouts.start = cmp.Or(timeouts.start, bridgeStartTimeout)
	timeouts.hung = cmp.Or(timeouts.hung, bridgeHungTimeout)
	timeouts.stuck = cmp.Or(timeouts.stuck, bridgeUnansweredCallTimeout)
	timeouts.restartDelay = cmp.Or(timeouts.restartDelay, minBridgeRestartDelay)

	return &Bridge{
		opts:    opts,
		returns: newReturnCache(),
		saltLog: &logForwarder{logger: opts.Logger, limiter: rate.NewLimiter(logLinesPerSecond, logBurst)},
		changed: make(chan struct{}),
	}
}

// Name returns the master's name.
func (b *Bridge) Name() string { return b.opts.Name }

// Run keeps the bridge process running until ctx is done. It restarts the process, with exponential backoff, whenever
// the process exits or is killed for hanging.
func (b *Bridge) Run(ctx context.Context) error {
	defer b.setUnavailable(errors.New("the bridge to salt has ended"))

	delay := b.opts.timeouts.restartDelay
	lastLoggedErr := ""
	for ctx.Err() == nil {
		start := time.Now()
		ready, err := b.runProcessOnce(ctx)
		if ctx.Err() != nil {
			break
		}

		if ready {
			// The process had been working, so callers wait for the restart instead of failing.
			lastLoggedErr = ""
			b.mu.Lock()
			b.exitErr = err
			b.wakeWaitingCalls()
			b.mu.Unlock()
			b.opts.Logger.Warn("bridge to salt ended, starting it again",
				"master", b.opts.Name, "ran", time.Since(start).Round(time.Millisecond), "err", err)

			// After a long run, the backoff starts over.
			if time.Since(start) > maxBridgeRestartDelay {
				delay = b.opts.timeouts.restartDelay
			}
		} else {
			// The process can't be started. Make calls fail, and log the error only when it changes.
			b.setUnavailable(err)
			if lastLoggedErr != err.Error() {
				lastLoggedErr = err.Error()
				b.opts.Logger.Error("bridge to salt can't be started, retrying", "master", b.opts.Name, "err", err)
			}
		}

		sleep.For(ctx, delay)
		delay = min(2*delay, maxBridgeRestartDelay)
	}
	return nil
}

// runProcessOnce runs one bridge process until it exits, and reports whether it ever became ready.
func (b *Bridge) runProcessOnce(ctx context.Context) (ready bool, err error) {
	python := b.opts.Python
	if python == "" {
		if python, err = FindPython(ctx); err != nil {
			return false, err
		}
	}

	p := newBridgeProcess(b, python)
	onReady := func() { b.setProcess(p) }
	onExit := func() { b.setProcess(nil) } // calls now wait for the restart
	return p.runProcess(ctx, onReady, onExit)
}

// setProcess sets the bridge.py process that serves calls. If p is nil, calls wait for the next process.
func (b *Bridge) setProcess(p *bridgeProcess) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.current, b.startErr = p, nil
	b.wakeWaitingCalls()
}

// setUnavailable makes all calls fail with err until setProcess is called.
func (b *Bridge) setUnavailable(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.current, b.startErr = nil, err
	b.wakeWaitingCalls()
}

// wakeWaitingCalls wakes the callers that are blocked in waitForProcess. b.mu must be held.
func (b *Bridge) wakeWaitingCalls() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// waitForProcess returns the running bridge process. It waits if the process is being started.
func (b *Bridge) waitForProcess(ctx context.Context) (*bridgeProcess, error) {
	for {
		b.mu.Lock()
		p := b.current
		startErr := b.startErr
		exitErr := b.exitErr
		changed := b.changed
		b.mu.Unlock()

		switch {
		case p != nil:
			return p, nil
		case startErr != nil:
			return nil, fmt.Errorf("%w: %w", ErrUnreachable, startErr)
		}

		select {
		case <-changed:
		case <-ctx.Done():
			if exitErr != nil {
				return nil, fmt.Errorf("%w: the bridge ended: %w", ErrUnreachable, exitErr)
			}
			return nil, fmt.Errorf("%w: the bridge has not started yet: %w", ErrUnreachable, ctx.Err())
		}
	}
}
