package wrapper

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// lateEOFProcess has exited before its timeout, but its output reaches EOF only after eofDelay. That is what a wrapper
// sees after it was paused. neverEOF simulates a process outside the session that keeps the output open.
type lateEOFProcess struct {
	*fakeProcess
	eofDelay time.Duration
	neverEOF bool
	stopped  chan struct{}
}

func (p *lateEOFProcess) Read([]byte) (int, error) {
	var eof <-chan time.Time
	if !p.neverEOF {
		eof = time.After(p.eofDelay)
	}
	select {
	case <-eof:
	case <-p.stopped:
	}
	return 0, io.EOF
}

func (p *lateEOFProcess) StopReading() { close(p.stopped) }

// AnyAlive implements Process. The process has already exited.
func (p *lateEOFProcess) AnyAlive() bool { return false }

// A command that exited on its own keeps its own result, however late the wrapper notices the exit.
func TestSuperviseKeepsExitBeforeLateTimeout(t *testing.T) {
	for _, tt := range []struct {
		name     string
		neverEOF bool
		kill     bool
		cause    string
	}{
		{"timeout", false, false, wire.CauseExit},
		{"kill", false, true, wire.CauseExit},
		{"output is held beyond the timeout", true, false, wire.CauseTimeout},
		{"output is held beyond a kill", true, true, wire.CauseKill},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &lateEOFProcess{
					fakeProcess: &fakeProcess{exited: make(chan struct{})},
					eofDelay:    3 * time.Second,
					neverEOF:    tt.neverEOF,
					stopped:     make(chan struct{}),
				}
				e := &commandRunner{
					spec: &model.CommandSpec{
						Timeout: 2 * time.Second, KillGrace: time.Second, WaitForChildren: true,
					},
					kills: make(chan time.Duration, 1),
				}
				if tt.kill {
					e.spec.Timeout = 0
					time.AfterFunc(2*time.Second, func() { e.kill(time.Second) })
				}
				e.startedAt = time.Now()
				p.exit(7) // the process exits before supervise is called
				if got := e.supervise(t.Context(), p); got != tt.cause {
					t.Errorf("cause = %q, want %q", got, tt.cause)
				}
			})
		})
	}
}

// slowProcess has exited and left unread output. Its delays simulate a wrapper that is paused during a call.
type slowProcess struct {
	*fakeProcess
	bytesLeft   int
	aliveDelays []time.Duration // for successive calls of AnyAlive
	readDelay   time.Duration   // for each Read
}

func (p *slowProcess) Read(b []byte) (int, error) {
	time.Sleep(p.readDelay)
	p.bytesLeft--
	if p.bytesLeft < 0 {
		return 0, io.EOF
	}
	return copy(b, "x"), nil
}

func (p *slowProcess) StopReading() {}

// AnyAlive implements Process. The process has already exited.
func (p *slowProcess) AnyAlive() bool {
	if len(p.aliveDelays) > 0 {
		time.Sleep(p.aliveDelays[0])
		p.aliveDelays = p.aliveDelays[1:]
	}
	return false
}

// A missing EOF means that another process holds the output only if nothing else has kept the wrapper from reading.
func TestSuperviseKeepsExitWithSlowReader(t *testing.T) {
	for name, tt := range map[string]struct {
		process      *slowProcess
		consumeDelay time.Duration // how long the session takes for each chunk
	}{
		"the session takes nothing for a while": {&slowProcess{bytesLeft: 3}, 7 * time.Second},
		"this process is stopped, and again": {&slowProcess{
			readDelay: 10 * time.Second, aliveDelays: []time.Duration{3 * time.Second, 4 * time.Second},
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := tt.process
				p.fakeProcess = &fakeProcess{exited: make(chan struct{})}
				chunks := make(chan outputChunk)
				e := &commandRunner{
					spec: &model.CommandSpec{
						Timeout: 2 * time.Second, KillGrace: time.Second, WaitForChildren: true,
					},
					kills:  make(chan time.Duration, 1),
					chunks: chunks,
				}
				e.startedAt = time.Now()
				p.exit(7)
				ctx, cancel := context.WithCancel(t.Context())
				var session sync.WaitGroup
				defer session.Wait()
				defer cancel()
				session.Go(func() {
					for {
						time.Sleep(tt.consumeDelay)
						select {
						case c := <-chunks:
							c.recycle <- c.data[:cap(c.data)]
						case <-ctx.Done():
							return
						}
					}
				})
				if got := e.supervise(t.Context(), p); got != wire.CauseExit {
					t.Errorf("cause = %q, want CauseExit", got)
				}
			})
		})
	}
}

// A grant that arrived too late to use must be declined when the start window expires, even if no later request got a
// response. Otherwise the replicated state keeps showing a command that may be running.
func TestSessionDeclinesStaleGrantAfterWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.node("a").grantDelay = time.Second
		f.start(t)
		time.Sleep(500 * time.Millisecond) // the start request is in flight
		f.bootClockSkew.Add(int64(30 * time.Second))
		time.Sleep(700 * time.Millisecond) // its grant has arrived
		f.withLock(func() { f.node("a").down = true })
		f.node("a").closeLinks()
		time.Sleep(20 * time.Minute) // longer than maxStartRequestPeriod
		f.withLock(func() { f.node("a").down = false })
		f.waitForExit(t, time.Minute)
		target := f.firstTarget()
		if f.executor.executedCount() != 0 || target.final == nil || target.final.Type != wire.TypeDeclined {
			t.Errorf("%d executions, final = %+v, want none and declined", f.executor.executedCount(), target.final)
		}
	})
}

// A start request may be committed long after the wrapper stopped waiting for it, when the cluster regains its
// majority. The wrapper must still report that the command did not run.
func TestSessionDeclinesGrantCommittedAfterWindow(t *testing.T) {
	for name, granted := range map[string]bool{"granted": true, "not granted": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
				f.state.targets[0].entry.AllowOverlap = false
				f.node("a").ignoreStarts = true
				f.start(t)
				time.Sleep(time.Second)
				f.withLock(func() { f.node("a").ignoreStarts = false; f.node("a").isolate() })
				time.Sleep(3 * time.Hour) // longer than maxStartRequestPeriod
				synctest.Wait()
				if !f.running() || f.heldLocks != 0 {
					t.Errorf("running = %v with %d locks, want running with none", f.running(), f.heldLocks)
				}
				f.withLock(func() {
					f.node("a").noLeader, f.node("a").isolatedAt = false, time.Time{}
					if granted {
						f.state.targets[0].state, f.state.targets[0].nonce = model.Granted, f.Session.nonce
					}
				})
				f.waitForExit(t, time.Minute)
				target := f.firstTarget()
				if f.executor.executedCount() != 0 ||
					granted != (target.final != nil && target.final.Type == wire.TypeDeclined) {
					t.Errorf("%d executions, final = %+v, want none, and declined only if granted",
						f.executor.executedCount(), target.final)
				}
			})
		})
	}
}
