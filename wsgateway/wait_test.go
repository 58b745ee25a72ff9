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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// waiters notes who waits.
type waiters struct {
	mu     sync.Mutex
	off    bool
	here   []Waiter
	parted int
}

func (w *waiters) Wanted() bool { w.mu.Lock(); defer w.mu.Unlock(); return !w.off }
func (w *waiters) Stay() bool   { return true }
func (w *waiters) Came(x Waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.here = append(w.here, x)
}

func (w *waiters) Gone(x Waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.parted++
	for i, o := range w.here {
		if o == x {
			w.here = append(w.here[:i], w.here[i+1:]...)
			return
		}
	}
}

func (w *waiters) count() (here, parted int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.here), w.parted
}

func waitOf(machine string) *wire.Message {
	return &wire.Message{Type: wire.TypeWait, Version: wire.Version, Machine: machine, BootID: "boot", Host: "host", Build: "test", Place: "/bin/w", SinceMS: 5000}
}

// waiting dials and waits.
func waiting(t *testing.T, r Leader, change func(*Config)) (*node, *client, *waiters) {
	t.Helper()
	here := new(waiters)
	n := serve(t, r, func(c *Config) {
		c.Waiters = here
		if change != nil {
			change(c)
		}
	})
	c := n.dial()
	if !c.challenge.Waits {
		t.Fatal("the challenge does not say that wrappers may wait")
	}
	c.send(waitOf("web-1"))
	c.want(wire.TypeRuns)
	synctest.Wait()
	if count, _ := here.count(); count != 1 {
		t.Fatalf("%d wait", count)
	}
	return n, c, here
}

// launched is what run n of a test is.
func launched(n int) (saltpeter.LaunchID, saltpeter.LaunchedRun) {
	return testLaunch + saltpeter.LaunchID(n), saltpeter.LaunchedRun{Ref: saltpeter.TargetRef{Run: uint64(n), Target: 1}, Run: fmt.Sprint("job_", n), Job: "job", Heartbeat: 5 * time.Second, StartWindow: time.Minute}
}

func startOf(m *wire.Message, ord int) *wire.Message {
	nonce := nonceOf(m.Launch)
	return &wire.Message{Type: wire.TypeStart, Run: ord, Ask: 1, Launch: m.Launch, RunNum: m.Runs[0].RunNum, Target: m.Runs[0].Target, Nonce: nonce[:], Text: "a remark"}
}

// TestLaunchesOfAWaitingWrapper: hundreds of runs, each with its own secret, go over one connection; those that are over take no room, and
// those that are launched together are asked for together.
func TestLaunchesOfAWaitingWrapper(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRecord(t)
		r.setFault(func(op string) (bool, bool) {
			if op == "start" {
				time.Sleep(100 * time.Millisecond)
			}
			return true, true
		})
		n, c, here := waiting(t, r, func(c *Config) { c.Limits.Runs, c.Limits.Waiting = 1, 100 })
		const together = 60
		for round := range 10 {
			began := time.Now()
			for i := range together {
				num := 1 + round*together + i
				id, run := launched(num)
				r.add(run.Ref, id, "web-1")
				if !here.here[0].Launch(id, []saltpeter.LaunchedRun{run}) {
					t.Fatalf("launch %d is not taken", num)
				}
			}
			for i := range together {
				m := c.next()
				for m != nil && m.Type == wire.TypeAck {
					m = c.next()
				}
				if m == nil || len(m.Runs) != 1 || m.Runs[0].Run != fmt.Sprint("job_", m.Runs[0].RunNum) {
					t.Fatalf("%+v", m)
				}
				c.send(startOf(m, round*together+i))
			}
			for range together {
				g := c.next()
				for g != nil && g.Type == wire.TypeAck { // of the last word that came twice
					g = c.next()
				}
				if g == nil || g.Type != wire.TypeGrant || g.Ask != 1 {
					t.Fatalf("%+v", g)
				}
			}
			if took := time.Since(began); took > 150*time.Millisecond {
				t.Errorf("%d runs were granted after %v", together, took)
			}
			for i := range together {
				c.send(&wire.Message{Type: wire.TypeResult, Run: round*together + i, Seq: 1})
			}
			for ended := 0; ended < together; {
				if c.want(wire.TypeAck).Ended {
					ended++
				}
			}
			c.send(&wire.Message{Type: wire.TypeResult, Run: round * together, Seq: 1}) // was under way when the ack came
		}
		synctest.Wait()
		if s := n.g.Sessions(); s.Targets > 2*together {
			t.Errorf("%d runs that are over are still known", s.Targets)
		}
		if x := r.targets[saltpeter.TargetRef{Run: 7, Target: 1}]; x == nil || !x.done {
			t.Errorf("%+v", x)
		}
	})
}

// A wrapper that waits may have two asks for one run under way. It must not give up the run for the one that is answered after the other's command
// has begun.
func TestAskBesideTheOneThatWasGranted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRecord(t)
		r.setFault(func(op string) (bool, bool) {
			if op == "start" && r.count(op) == 2 {
				time.Sleep(200 * time.Millisecond)
			}
			return true, true
		})
		_, c, here := waiting(t, r, nil)
		id, run := launched(1)
		x := r.add(run.Ref, id, "web-1")
		here.here[0].Launch(id, []saltpeter.LaunchedRun{run})
		first := startOf(c.want(wire.TypeLaunch), 0)
		second := *first
		second.Ask = 2
		c.send(first)
		c.want(wire.TypeGrant)
		c.send(&second)
		c.send(&wire.Message{Type: wire.TypeStarted, Run: 0})
		time.Sleep(300 * time.Millisecond)
		c.send(&wire.Message{Type: wire.TypeResult, Run: 0, Seq: 1})
		for m := c.next(); m != nil && !m.Ended; m = c.next() {
			if m.Type != wire.TypeAck {
				t.Fatalf("%+v", m)
			}
		}
		if !x.done {
			t.Error("the result is not there")
		}
	})
}

func TestWaitingWrapperLeaves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, c, here := waiting(t, newRecord(t), nil)
		id, run := launched(1)
		here.here[0].Launch(id, []saltpeter.LaunchedRun{run})
		c.send(&wire.Message{Type: wire.TypeWait, Done: true})
		c.want(wire.TypeLaunch) // before the answer: after it none comes
		c.want(wire.TypeRuns)
		if count, _ := here.count(); count != 0 {
			t.Errorf("%d wait", count)
		}
		c.hangUp()
		synctest.Wait()
		if _, parted := here.count(); parted != 1 {
			t.Errorf("parted %d times", parted)
		}
	})
}

// A lock that is taken is said of a run that was never asked for.
func TestLockOfAWaitingWrapper(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRecord(t)
		_, c, here := waiting(t, r, nil)
		id, run := launched(1)
		here.here[0].Launch(id, []saltpeter.LaunchedRun{run})
		m := startOf(c.want(wire.TypeLaunch), 0)
		m.Type, m.Text = wire.TypeLocked, "PID 7 has it"
		c.send(m)
		if a := c.want(wire.TypeAck); !a.Ended {
			t.Errorf("%+v", a)
		}
		if l := r.locks[0]; l.Sight.Launch != id || l.Sight.Machine != "web-1" || l.Sight.Remark != "" || l.Ref != run.Ref || l.Text != m.Text {
			t.Errorf("%+v", l)
		}
	})
}

// looked is an Identity that changes its mind.
type looked struct {
	mu  sync.Mutex
	err error
	n   int
}

func (l *looked) Verify(context.Context, string, *wire.Proof, []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.n++
	return l.err
}

// TestKeyIsTakenAway: nothing is handed to a machine whose key is accepted no more; that no master answers changes nothing.
func TestKeyIsTakenAway(t *testing.T) {
	for _, c := range []struct {
		err  error
		ends bool
	}{
		{nil, false},
		{fmt.Errorf("%w: silence", ErrIdentityUnavailable), false},
		{fmt.Errorf("%w: %w", ErrIdentityUnavailable, ErrNoKey), true},
		{ErrIdentityRefused, true},
	} {
		bubble(t, func(t *testing.T) {
			id := new(looked)
			_, client, here := waiting(t, newRecord(t), func(c *Config) { c.Identity = id })
			id.mu.Lock()
			id.err = c.err
			id.mu.Unlock()
			for range 130 {
				time.Sleep(5 * time.Second)
				b, err := wire.Encode(&wire.Message{Type: wire.TypeBeat, N: 1})
				if err != nil || client.ws.Write(t.Context(), websocket.MessageText, b) != nil {
					break
				}
				if m := client.next(); m == nil {
					break
				} else if m.Type != wire.TypeBeat || !m.Stay {
					t.Fatalf("%+v", m)
				}
			}
			synctest.Wait() // the gateway closes the connection before it unregisters the wrapper
			if count, _ := here.count(); id.n < 2 || (count == 0) != c.ends {
				t.Errorf("%v: looked %d times, %d wait", c.err, id.n, count)
			}
			if c.ends {
				client.wantClosed(websocket.StatusPolicyViolation)
			}
		})
	}
}

// Nothing is granted to a machine from the moment at which it is known that its key was deleted, and what runs there can still tell its end.
func TestNoGrantWithoutAKey(t *testing.T) {
	bubble(t, func(t *testing.T) {
		id, mark := new(looked), atomic.Value{}
		mark.Store("accepted")
		r := newRecord(t)
		_, c, here := waiting(t, r, func(c *Config) {
			c.Identity, c.KeyMark = id, func(string) string { s, _ := mark.Load().(string); return s }
		})
		begin := func(n int) {
			launch, run := launched(n)
			r.add(run.Ref, launch, "web-1")
			here.here[0].Launch(launch, []saltpeter.LaunchedRun{run})
			c.send(startOf(c.want(wire.TypeLaunch), n))
		}
		begin(1)
		c.want(wire.TypeGrant)
		begin(2)
		c.want(wire.TypeGrant)
		looks := id.n
		id.mu.Lock()
		id.err = fmt.Errorf("%w: %w", ErrIdentityUnavailable, ErrNoKey)
		id.mu.Unlock()
		launch, run := launched(3) // on its way when the key is deleted
		r.add(run.Ref, launch, "web-1")
		here.here[0].Launch(launch, []saltpeter.LaunchedRun{run})
		mark.Store("")
		c.send(startOf(c.want(wire.TypeLaunch), 3))
		if m := c.want(wire.TypeRefused); !m.Final || m.Run != 3 || looks != 1 {
			t.Errorf("%+v, after %d looks", m, looks)
		}
		if launch, run := launched(4); here.here[0].Launch(launch, []saltpeter.LaunchedRun{run}) {
			t.Error("a launch is handed to a machine without a key")
		}
		for n := 1; n <= 2; n++ {
			c.send(&wire.Message{Type: wire.TypeResult, Run: n, Seq: 1, Cause: wire.CauseExit})
			if m := c.want(wire.TypeAck); !m.Ended || m.Run != n {
				t.Errorf("%+v", m)
			}
		}
		time.Sleep(proveSoon)
		c.send(&wire.Message{Type: wire.TypeBeat})
		c.want(wire.TypeBeat)
		c.wantClosed(websocket.StatusPolicyViolation)
	})
}

func TestSilentWaiterGetsNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, c, here := waiting(t, newRecord(t), nil)
		time.Sleep(quietWaiter + time.Second)
		id, run := launched(1)
		if here.here[0].Launch(id, []saltpeter.LaunchedRun{run}) {
			t.Error("a silent wrapper was handed a launch")
		}
		c.send(&wire.Message{Type: wire.TypeBeat})
		c.want(wire.TypeBeat)
		if !here.here[0].Launch(id, []saltpeter.LaunchedRun{run}) {
			t.Error("it speaks again, and gets nothing")
		}
	})
}

func TestWaitIsChecked(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*wire.Message)
		before *wire.Message
		off    bool
		closed websocket.StatusCode // -1 = refused, for another node to take
	}{
		"not wanted":      {off: true, closed: -1},
		"another version": {change: func(m *wire.Message) { m.Version = 9 }, closed: websocket.StatusPolicyViolation},
		"no machine":      {change: func(m *wire.Message) { m.Machine = "" }, closed: websocket.StatusInvalidFramePayloadData},
		"long place":      {change: func(m *wire.Message) { m.Place = strings.Repeat("x", maxPlace+1) }, closed: websocket.StatusInvalidFramePayloadData},
		"after hello":     {before: helloOf(testLaunch, "web-1", "a"), closed: websocket.StatusPolicyViolation},
		"twice":           {before: waitOf("web-1"), closed: websocket.StatusPolicyViolation},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				here := &waiters{off: c.off}
				client := serve(t, oneTarget(t), func(cfg *Config) { cfg.Waiters = here }).dial()
				if client.challenge.Waits == c.off {
					t.Error("the challenge is wrong")
				}
				if c.before != nil {
					client.send(c.before)
					client.want(wire.TypeRuns)
				}
				m := waitOf("web-1")
				if c.change != nil {
					c.change(m)
				}
				client.send(m)
				if c.closed != -1 {
					client.wantClosed(c.closed)
				} else if got := client.want(wire.TypeRefused); got.Final {
					t.Errorf("%+v", got)
				}
			})
		})
	}
}
