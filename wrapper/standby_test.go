package wrapper

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// handleWait registers a standby wrapper, or unregisters it if it is draining. It returns the function that sends the
// response.
func (l *fakeLink) handleWait(msg *wire.Message) func() {
	node := l.node
	if reason := node.helloRejection; reason != "" {
		return func() { l.sendToWrapper(wire.Message{Type: wire.TypeRefused, Text: reason, Final: true}) }
	}
	if node.noStandby {
		node.state.addViolation("a node without standby wrappers got a wait message")
	}
	l.helloAccepted = true
	node.standbyLinks = slices.DeleteFunc(node.standbyLinks, func(other *fakeLink) bool { return other == l })
	if !msg.Done {
		node.standbyLinks = append(node.standbyLinks, l)
	}
	return func() { l.sendToWrapper(wire.Message{Type: wire.TypeRuns}) }
}

// bindTarget associates the ordinal in a standby wrapper's message with the run that the message names.
func (l *fakeLink) bindTarget(msg *wire.Message) {
	if msg.RunNum == 0 || l.targets[msg.Run] != nil {
		return
	}
	for _, t := range l.node.state.targets {
		if t.entry.RunNum == msg.RunNum {
			l.targets[msg.Run] = t
		}
	}
	copy(l.nonce[:], msg.Nonce)
}

// launch adds run number num to the state, and sends it to the node's newest standby wrapper.
func (f *sessionFixture) launch(node *fakeNode, num int) {
	spec := defaultSpec()
	spec.Run = fmt.Sprintf("job_%d", num)
	f.state.mu.Lock()
	t := newFakeState(spec).targets[0]
	t.entry.RunNum = uint64(num)
	f.state.targets = append(f.state.targets, t)
	f.state.mu.Unlock()
	f.sendLaunch(node, num)
}

func (f *sessionFixture) sendLaunch(node *fakeNode, num int) {
	f.state.mu.Lock()
	t := f.targetByRun(num)
	var l *fakeLink
	if len(node.standbyLinks) > 0 {
		l = node.standbyLinks[len(node.standbyLinks)-1]
	}
	f.state.mu.Unlock()
	if l != nil {
		l.sendToWrapper(wire.Message{
			Type: wire.TypeLaunch, Launch: fmt.Sprintf("%020d", num), Runs: []wire.RunAssignment{t.entry},
		})
	}
}

func (f *sessionFixture) targetByRun(num int) *fakeTarget {
	i := slices.IndexFunc(f.state.targets, func(t *fakeTarget) bool { return t.entry.RunNum == uint64(num) })
	return f.state.targets[i]
}

// waitForFinalUpdate waits until run number num has its final update, and returns its target.
func (f *sessionFixture) waitForFinalUpdate(t *testing.T, num int) *fakeTarget {
	t.Helper()
	for range 600 {
		f.state.mu.Lock()
		target := f.targetByRun(num)
		done := target.final != nil
		f.state.mu.Unlock()
		if done {
			return target
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatalf("run %d did not end; its state is %v", num, f.targetByRun(num).state)
	return nil
}

// fakeHandover is a Handover that counts its calls.
type fakeHandover struct {
	replaced atomic.Bool
	started  atomic.Int32
	ready    atomic.Int32
	err      error
}

func (h *fakeHandover) IsBinaryReplaced() bool { return h.replaced.Load() }
func (h *fakeHandover) NotifyReady()           { h.ready.Add(1) }
func (h *fakeHandover) Start(context.Context) error {
	time.Sleep(30 * time.Millisecond)
	h.started.Add(1)
	return h.err
}

// newStandbyFixture returns a fixture for a standby wrapper that has no runs yet.
func newStandbyFixture(t *testing.T, nodes int, script func(p *fakeProcess) int) (*sessionFixture, *fakeHandover) {
	f, handover := newSessionFixture(t, nodes, script), new(fakeHandover)
	f.state.targets = nil
	f.opts.Launch = ""
	f.opts.Token = ""
	f.opts.IsStandby = true
	f.standby, f.deps.Handover = new(standbyState), handover
	return f, handover
}

func TestStandbyRunsLaunches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, handover := newStandbyFixture(t, 1, printThenExit("hello", time.Second, 7))
		f.start(t)
		time.Sleep(time.Second)
		for num := 1; num <= 3; num++ {
			f.launch(f.node("a"), num)
			f.sendLaunch(f.node("a"), num) // a duplicate launch must be ignored
			start := time.Now()
			target := f.waitForFinalUpdate(t, num)
			assertOutput(t, *target, []byte("hello"))
			if elapsed := time.Since(start); target.final.Code != 7 || target.grants != 1 || elapsed > 2*time.Second {
				t.Errorf("run %d: final = %+v, %d grants after %v, want code 7 and 1 grant within 2s",
					num, target.final, target.grants, elapsed)
			}
			time.Sleep(4 * time.Minute) // less than standbyIdleTimeout
		}
		if n := len(f.Session.runs); n != 0 {
			t.Errorf("%d runs are still in memory", n)
		}
		f.waitForExit(t, 2*time.Minute)
		if f.executor.executedCount() != 3 || handover.ready.Load() == 0 || handover.started.Load() != 0 ||
			len(f.node("a").standbyLinks) != 0 {
			t.Errorf("%d executions, handover %+v, %d standby links, want 3, ready with no successor, 0",
				f.executor.executedCount(), handover, len(f.node("a").standbyLinks))
		}
	})
}

// Many concurrent runs share one connection, which keeps failing. Each run must have its own secret and ordinal.
func TestStandbyRunsLaunchesDespiteDisconnects(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			f, _ := newStandbyFixture(t, 2, printThenExit("hello", 3*time.Second, 7))
			f.start(t)
			time.Sleep(time.Second)
			for num := 1; num <= 30; num++ {
				for _, node := range f.net {
					f.launch(node, num*2+len(f.state.targets)%2)
				}
				time.Sleep(time.Duration(rnd.IntN(400)) * time.Millisecond)
				if rnd.IntN(4) == 0 {
					f.node([]string{"a", "b"}[rnd.IntN(2)]).closeLinks()
				}
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			// Resend the launches that were lost with a connection.
			for _, target := range f.state.targets {
				for _, node := range f.net {
					if target.grants == 0 {
						f.sendLaunch(node, int(target.entry.RunNum))
					}
				}
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			nonces := map[[32]byte]bool{}
			for _, target := range f.state.targets {
				assertOutput(t, *target, []byte("hello"))
				if target.grants > 0 && (target.final == nil || target.final.Code != 7) {
					t.Errorf("seed %d: granted run %d is %v, want it ended with code 7",
						seed, target.entry.RunNum, target.state)
				}
				if target.grants > 0 && nonces[target.nonce] {
					t.Errorf("seed %d: two runs share a nonce", seed)
				}
				nonces[target.nonce] = true
			}
			f.waitForExit(t, 10*time.Minute)
			if n := f.executor.executedCount(); n != len(f.state.targets) {
				t.Errorf("seed %d: %d executions, want %d", seed, n, len(f.state.targets))
			}
		})
	}
}

// A standby wrapper hands over when a command runs for a long time or the binary is replaced. It still finishes its own
// commands.
func TestStandbyHandover(t *testing.T) {
	for name, tt := range map[string]struct {
		err         error
		change      func(handover *fakeHandover)
		runs        int
		wantStarts  int32 // expected calls of Handover.Start
		exitTimeout time.Duration
	}{
		"long command": {runs: 1, wantStarts: 1, exitTimeout: time.Minute},
		"program was replaced": {
			change:      func(handover *fakeHandover) { handover.replaced.Store(true) },
			wantStarts:  1,
			exitTimeout: 10 * time.Second,
		},
		"program that can't wait": {
			change:      func(handover *fakeHandover) { handover.replaced.Store(true) },
			err:         ErrNoSuccessor,
			wantStarts:  1,
			exitTimeout: 10 * time.Second,
		},
		"no successor comes": {
			change:      func(handover *fakeHandover) { handover.replaced.Store(true) },
			err:         errors.New("no memory"),
			wantStarts:  5,
			exitTimeout: 6 * time.Minute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, handover := newStandbyFixture(t, 1, printThenExit("x", 50*time.Second, 0))
				handover.err = tt.err
				if tt.change != nil {
					tt.change(handover)
				}
				f.start(t)
				time.Sleep(time.Second)
				for num := range tt.runs {
					f.launch(f.node("a"), num+1)
				}
				f.waitForExit(t, tt.exitTimeout)
				if got := handover.started.Load(); got != tt.wantStarts {
					t.Errorf("%d successors, want %d", got, tt.wantStarts)
				}
				for _, target := range f.state.targets {
					if target.final == nil || target.final.Code != 0 {
						t.Errorf("final = %+v, want code 0", target.final)
					}
				}
			})
		})
	}
}

func TestStandbyExitConditions(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(node *fakeNode)
		after  time.Duration
	}{
		"refused for good":         {func(node *fakeNode) { node.helloRejection = "not your key" }, 0},
		"no node takes it":         {func(node *fakeNode) { node.noStandby = true }, standbyIdleTimeout},
		"no node is there":         {func(node *fakeNode) { node.down = true }, standbyIdleTimeout},
		"asked to stay, then down": {func(node *fakeNode) { node.stay = true }, standbyStayTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, _ := newStandbyFixture(t, 1, printThenExit("", 0, 0))
				f.withLock(func() { tt.change(f.node("a")) })
				start := time.Now()
				f.start(t)
				time.Sleep(500 * time.Millisecond)
				f.withLock(func() { f.node("a").down = f.node("a").stay || f.node("a").down })
				if f.node("a").stay {
					f.node("a").closeLinks()
				}
				f.waitForExit(t, 2*time.Hour)
				if elapsed := time.Since(start); elapsed < tt.after || elapsed > tt.after+30*time.Second {
					t.Errorf("exited after %v, want %v", elapsed, tt.after)
				}
			})
		})
	}
}

// A standby wrapper may have to resume a run on a node that has standby wrappers turned off. The run must still finish
// there.
func TestStandbyResumesOnNodeWithoutStandbys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newStandbyFixture(t, 2, printThenExit("hello", 8*time.Second, 3))
		f.withLock(func() { f.node("b").noStandby = true })
		f.start(t)
		time.Sleep(time.Second)
		f.launch(f.node("a"), 1)
		time.Sleep(time.Second)
		f.withLock(func() { f.node("a").down = true })
		f.node("a").closeLinks()
		target := f.waitForFinalUpdate(t, 1)
		assertOutput(t, *target, []byte("hello"))
		if target.final.Code != 3 || target.state != model.OK {
			t.Errorf("final = %+v, want code 3 and the target in state OK", target.final)
		}
		f.waitForExit(t, 10*time.Minute)
	})
}
