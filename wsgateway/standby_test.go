package wsgateway

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// fakeRegistry implements StandbyRegistry and records the registered standby wrappers.
type fakeRegistry struct {
	mu       sync.Mutex
	disabled bool
	wrappers []StandbyWrapper
	removed  int
}

func (f *fakeRegistry) IsEnabled() bool         { f.mu.Lock(); defer f.mu.Unlock(); return !f.disabled }
func (f *fakeRegistry) KeepsIdleWrappers() bool { return true }
func (f *fakeRegistry) Add(wrapper StandbyWrapper) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wrappers = append(f.wrappers, wrapper)
}

func (f *fakeRegistry) Remove(wrapper StandbyWrapper) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removed++
	for i, other := range f.wrappers {
		if other == wrapper {
			f.wrappers = append(f.wrappers[:i], f.wrappers[i+1:]...)
			return
		}
	}
}

func (f *fakeRegistry) counts() (registered, removed int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.wrappers), f.removed
}

func newWait(machine string) *wire.Message {
	return &wire.Message{
		Type:               wire.TypeStandby,
		Version:            wire.Version,
		Machine:            machine,
		BootID:             "boot",
		Host:               "host",
		WrapperVersion:     "test",
		StandbyKey:         "/bin/w",
		StartedAfterBootMS: 5000,
	}
}

// startWithStandby starts a gateway and connects a standby wrapper for the machine web-1.
func startWithStandby(t *testing.T, leader Leader, configure func(*Config)) (*testGateway, *testClient, *fakeRegistry) {
	t.Helper()
	registry := new(fakeRegistry)
	gw := startGateway(t, leader, func(c *Config) {
		c.Standbys = registry
		if configure != nil {
			configure(c)
		}
	})
	c := gw.mustDial()
	if !c.challenge.AcceptsStandby {
		t.Fatal("the challenge does not advertise standby support")
	}
	c.send(newWait("web-1"))
	c.expectMessage(wire.TypeRuns)
	synctest.Wait()
	if count, _ := registry.counts(); count != 1 {
		t.Fatalf("%d standby wrappers registered, want 1", count)
	}
	return gw, c, registry
}

// newLaunchedRun returns a launch ID and a run for run number n.
func newLaunchedRun(n int) (model.LaunchID, model.LaunchedRun) {
	return testLaunch + model.LaunchID(n), model.LaunchedRun{
		Ref:         model.TargetRef{Run: uint64(n), Target: 1},
		Run:         fmt.Sprint("job_", n),
		Job:         "job",
		Heartbeat:   5 * time.Second,
		StartWindow: time.Minute,
	}
}

func newStandbyStart(launchMsg *wire.Message, ordinal int) *wire.Message {
	nonce := nonceFor(launchMsg.Launch)
	return &wire.Message{
		Type:       wire.TypeStart,
		Run:        ordinal,
		RequestNum: 1,
		Launch:     launchMsg.Launch,
		RunNum:     launchMsg.Runs[0].RunNum,
		Target:     launchMsg.Runs[0].Target,
		Nonce:      nonce[:],
		Text:       "a remark",
	}
}

// One connection serves hundreds of runs, each with its own secret. Finished runs are pruned, and runs that are
// launched together request their grants concurrently.
func TestStandbyServesManyLaunches(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeader(t)
		leader.setFault(func(op string) (bool, bool) {
			if op == "start" {
				time.Sleep(100 * time.Millisecond)
			}
			return true, true
		})
		gw, c, registry := startWithStandby(t, leader, func(c *Config) {
			c.Limits.SessionRuns, c.Limits.StandbyRuns = 1, 100
		})
		const runsPerRound = 60
		for round := range 10 {
			start := time.Now()
			for i := range runsPerRound {
				num := 1 + round*runsPerRound + i
				id, run := newLaunchedRun(num)
				leader.addTarget(run.Ref, id, "web-1")
				if !registry.wrappers[0].Launch(id, []model.LaunchedRun{run}) {
					t.Fatalf("launch %d was not accepted", num)
				}
			}
			for i := range runsPerRound {
				m := c.nextMessage()
				for m != nil && m.Type == wire.TypeAck {
					m = c.nextMessage()
				}
				if m == nil || len(m.Runs) != 1 || m.Runs[0].Run != fmt.Sprint("job_", m.Runs[0].RunNum) {
					t.Fatalf("launch = %+v, want one run named after its number", m)
				}
				c.send(newStandbyStart(m, round*runsPerRound+i))
			}
			for range runsPerRound {
				grant := c.nextMessage()
				// Skip the ack for the previous round's duplicate result.
				for grant != nil && grant.Type == wire.TypeAck {
					grant = c.nextMessage()
				}
				if grant == nil || grant.Type != wire.TypeGrant || grant.RequestNum != 1 {
					t.Fatalf("message = %+v, want a grant with Ask 1", grant)
				}
			}
			if elapsed := time.Since(start); elapsed > 150*time.Millisecond {
				t.Errorf("granting %d runs took %v, want at most 150ms", runsPerRound, elapsed)
			}
			for i := range runsPerRound {
				c.send(&wire.Message{Type: wire.TypeResult, Run: round*runsPerRound + i, Seq: 1})
			}
			for ended := 0; ended < runsPerRound; {
				if c.expectMessage(wire.TypeAck).FinalCommitted {
					ended++
				}
			}
			// Simulate a duplicate result that was in transit when the ack arrived.
			c.send(&wire.Message{Type: wire.TypeResult, Run: round * runsPerRound, Seq: 1})
		}
		synctest.Wait()
		if s := gw.gateway.Stats(); s.Targets > 2*runsPerRound {
			t.Errorf("%d targets are still tracked, want at most two rounds' worth", s.Targets)
		}
		if target := leader.targets[model.TargetRef{Run: 7, Target: 1}]; target == nil || !target.done {
			t.Errorf("target = %+v, want it done", target)
		}
	})
}

// A standby wrapper may have two grant requests in flight for one run. If the second is denied because the command has
// already started, the gateway must not reject the run.
func TestStandbyDuplicateRequestAfterStart(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeader(t)
		leader.setFault(func(op string) (bool, bool) {
			if op == "start" && leader.callCount(op) == 2 {
				time.Sleep(200 * time.Millisecond)
			}
			return true, true
		})
		_, c, registry := startWithStandby(t, leader, nil)
		id, run := newLaunchedRun(1)
		target := leader.addTarget(run.Ref, id, "web-1")
		registry.wrappers[0].Launch(id, []model.LaunchedRun{run})
		first := newStandbyStart(c.expectMessage(wire.TypeLaunch), 0)
		second := *first
		second.RequestNum = 2
		c.send(first)
		c.expectMessage(wire.TypeGrant)
		c.send(&second)
		c.send(&wire.Message{Type: wire.TypeStarted, Run: 0})
		time.Sleep(300 * time.Millisecond)
		c.send(&wire.Message{Type: wire.TypeResult, Run: 0, Seq: 1})
		for m := c.nextMessage(); m != nil && !m.FinalCommitted; m = c.nextMessage() {
			if m.Type != wire.TypeAck {
				t.Fatalf("message = %+v, want an ack", m)
			}
		}
		if !target.done {
			t.Error("the result was not recorded")
		}
	})
}

func TestStandbyUnregistersOnDone(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		_, c, registry := startWithStandby(t, newFakeLeader(t), nil)
		id, run := newLaunchedRun(1)
		registry.wrappers[0].Launch(id, []model.LaunchedRun{run})
		c.send(&wire.Message{Type: wire.TypeStandby, Done: true})
		c.expectMessage(wire.TypeLaunch) // the launch must precede the response to wait
		c.expectMessage(wire.TypeRuns)
		if count, _ := registry.counts(); count != 0 {
			t.Errorf("%d standby wrappers registered, want 0", count)
		}
		c.disconnect()
		synctest.Wait()
		if _, removed := registry.counts(); removed != 1 {
			t.Errorf("unregistered %d times, want 1", removed)
		}
	})
}

// A standby wrapper can report a held lock for a run without first requesting a grant.
func TestStandbyLockedWithoutStart(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeader(t)
		_, c, registry := startWithStandby(t, leader, nil)
		id, run := newLaunchedRun(1)
		registry.wrappers[0].Launch(id, []model.LaunchedRun{run})
		m := newStandbyStart(c.expectMessage(wire.TypeLaunch), 0)
		m.Type, m.Text = wire.TypeLocked, "PID 7 has it"
		c.send(m)
		if a := c.expectMessage(wire.TypeAck); !a.FinalCommitted {
			t.Errorf("ack = %+v, want Ended", a)
		}
		if lock := leader.locks[0]; lock.Wrapper.Launch != id || lock.Wrapper.Machine != "web-1" ||
			lock.Wrapper.Remark != "" || lock.Ref != run.Ref || lock.Text != m.Text {
			t.Errorf("lock = %+v, want the run's launch, machine, ref and text, and no remark", lock)
		}
	})
}

// fakeIdentity is an IdentityVerifier that counts its calls and returns an error that the test can change.
type fakeIdentity struct {
	mu    sync.Mutex
	err   error
	calls int
}

func (f *fakeIdentity) Verify(context.Context, string, *wire.IdentityProof, []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls++
	return f.err
}

// A standby wrapper is disconnected when its machine's key is no longer accepted, but not when the masters are merely
// unreachable.
func TestStandbyKeyRevocation(t *testing.T) {
	for _, tc := range []struct {
		err        error
		wantClosed bool
	}{
		{nil, false},
		{fmt.Errorf("%w: silence", ErrIdentityUnavailable), false},
		{fmt.Errorf("%w: %w", ErrIdentityUnavailable, ErrNoKey), true},
		{ErrIdentityRefused, true},
	} {
		runInBubble(t, func(t *testing.T) {
			identity := new(fakeIdentity)
			_, client, registry := startWithStandby(t, newFakeLeader(t), func(c *Config) { c.Identity = identity })
			identity.mu.Lock()
			identity.err = tc.err
			identity.mu.Unlock()
			for range 130 {
				time.Sleep(5 * time.Second)
				b, err := wire.Encode(&wire.Message{Type: wire.TypeBeat, BeatNum: 1})
				if err != nil || client.ws.Write(t.Context(), websocket.MessageText, b) != nil {
					break
				}
				if m := client.nextMessage(); m == nil {
					break
				} else if m.Type != wire.TypeBeat || !m.KeepStandby {
					t.Fatalf("message = %+v, want a heartbeat with Stay set", m)
				}
			}
			synctest.Wait() // the gateway closes the connection before it unregisters the wrapper
			if count, _ := registry.counts(); identity.calls < 2 || (count == 0) != tc.wantClosed {
				t.Errorf("error %v: %d key checks, %d registered, want at least 2, and 0 only if revoked",
					tc.err, identity.calls, count)
			}
			if tc.wantClosed {
				client.expectClosed(websocket.StatusPolicyViolation)
			}
		})
	}
}

// Once the gateway knows that a machine's key was deleted, the machine gets no more grants. Its running commands can
// still report their results.
func TestStandbyGetsNoGrantAfterKeyDeletion(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		identity, fingerprint := new(fakeIdentity), atomic.Value{}
		fingerprint.Store("accepted")
		leader := newFakeLeader(t)
		_, c, registry := startWithStandby(t, leader, func(c *Config) {
			c.Identity, c.KeyFingerprint = identity, func(string) string {
				s, _ := fingerprint.Load().(string)
				return s
			}
		})
		launchAndStart := func(n int) {
			launch, run := newLaunchedRun(n)
			leader.addTarget(run.Ref, launch, "web-1")
			registry.wrappers[0].Launch(launch, []model.LaunchedRun{run})
			c.send(newStandbyStart(c.expectMessage(wire.TypeLaunch), n))
		}
		launchAndStart(1)
		c.expectMessage(wire.TypeGrant)
		launchAndStart(2)
		c.expectMessage(wire.TypeGrant)
		callsBefore := identity.calls
		identity.mu.Lock()
		identity.err = fmt.Errorf("%w: %w", ErrIdentityUnavailable, ErrNoKey)
		identity.mu.Unlock()
		launch, run := newLaunchedRun(3) // this launch is in transit when the key is deleted
		leader.addTarget(run.Ref, launch, "web-1")
		registry.wrappers[0].Launch(launch, []model.LaunchedRun{run})
		fingerprint.Store("")
		c.send(newStandbyStart(c.expectMessage(wire.TypeLaunch), 3))
		if m := c.expectMessage(wire.TypeRefused); !m.Final || m.Run != 3 || callsBefore != 1 {
			t.Errorf("rejection = %+v after %d key checks, want it final for run 3 after 1", m, callsBefore)
		}
		if launch, run := newLaunchedRun(4); registry.wrappers[0].Launch(launch, []model.LaunchedRun{run}) {
			t.Error("a launch was dispatched to a machine without a key")
		}
		for n := 1; n <= 2; n++ {
			c.send(&wire.Message{Type: wire.TypeResult, Run: n, Seq: 1, Cause: wire.CauseExit})
			if m := c.expectMessage(wire.TypeAck); !m.FinalCommitted || m.Run != n {
				t.Errorf("ack = %+v, want Ended for the run", m)
			}
		}
		time.Sleep(keyRetryDelay)
		c.send(&wire.Message{Type: wire.TypeBeat})
		c.expectClosed(websocket.StatusPolicyViolation)
	})
}

func TestSilentStandbyGetsNoLaunch(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		_, c, registry := startWithStandby(t, newFakeLeader(t), nil)
		time.Sleep(maxStandbySilence + time.Second)
		id, run := newLaunchedRun(1)
		if registry.wrappers[0].Launch(id, []model.LaunchedRun{run}) {
			t.Error("a launch was dispatched to a silent wrapper")
		}
		c.send(&wire.Message{Type: wire.TypeBeat})
		c.expectMessage(wire.TypeBeat)
		if !registry.wrappers[0].Launch(id, []model.LaunchedRun{run}) {
			t.Error("no launch was dispatched after the wrapper became active again")
		}
	})
}

func TestWaitRejectsInvalidRequests(t *testing.T) {
	for name, tc := range map[string]struct {
		change    func(*wire.Message)
		before    *wire.Message
		disabled  bool
		closeCode websocket.StatusCode // -1 expects a non-final rejection instead of a close
	}{
		"not wanted": {disabled: true, closeCode: -1},
		"another version": {
			change: func(m *wire.Message) { m.Version = 9 }, closeCode: websocket.StatusPolicyViolation,
		},
		"no machine": {
			change: func(m *wire.Message) { m.Machine = "" }, closeCode: websocket.StatusInvalidFramePayloadData,
		},
		"long place": {
			change:    func(m *wire.Message) { m.StandbyKey = strings.Repeat("x", maxPlaceLen+1) },
			closeCode: websocket.StatusInvalidFramePayloadData,
		},
		"after hello": {before: newHello(testLaunch, "web-1", "a"), closeCode: websocket.StatusPolicyViolation},
		"twice":       {before: newWait("web-1"), closeCode: websocket.StatusPolicyViolation},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				registry := &fakeRegistry{disabled: tc.disabled}
				configure := func(cfg *Config) { cfg.Standbys = registry }
				client := startGateway(t, newFakeLeaderWithTarget(t), configure).mustDial()
				if client.challenge.AcceptsStandby == tc.disabled {
					t.Error("want the challenge to advertise standby support only if it is enabled")
				}
				if tc.before != nil {
					client.send(tc.before)
					client.expectMessage(wire.TypeRuns)
				}
				m := newWait("web-1")
				if tc.change != nil {
					tc.change(m)
				}
				client.send(m)
				if tc.closeCode != -1 {
					client.expectClosed(tc.closeCode)
				} else if got := client.expectMessage(wire.TypeRefused); got.Final {
					t.Errorf("rejection = %+v, want it not final", got)
				}
			})
		})
	}
}
