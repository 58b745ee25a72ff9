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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// takeWait takes a wrapper that waits, or that does no more.
func (l *fakeLink) takeWait(m *wire.Message) func() {
	nd := l.node
	if r := nd.refuseAll; r != "" {
		return func() { l.send(wire.Message{Type: wire.TypeRefused, Text: r, Final: true}) }
	}
	if nd.old {
		nd.rec.bad("an old node is told of waiting")
	}
	l.hello = true
	nd.waiting = slices.DeleteFunc(nd.waiting, func(o *fakeLink) bool { return o == l })
	if !m.Done {
		nd.waiting = append(nd.waiting, l)
	}
	return func() { l.send(wire.Message{Type: wire.TypeRuns}) }
}

// bind takes what a wrapper that waits says of the run that it speaks of.
func (l *fakeLink) bind(m *wire.Message) {
	if m.RunNum == 0 || l.targets[m.Run] != nil {
		return
	}
	for _, t := range l.node.rec.targets {
		if t.entry.RunNum == m.RunNum {
			l.targets[m.Run] = t
		}
	}
	copy(l.nonce[:], m.Nonce)
}

// launch makes a run and hands it to who waits at a node.
func (w *world) launch(nd *node, num int) {
	spec := spec1()
	spec.Run = fmt.Sprintf("job_%d", num)
	w.rec.mu.Lock()
	t := newRecord(spec).targets[0]
	t.entry.RunNum = uint64(num)
	w.rec.targets = append(w.rec.targets, t)
	w.rec.mu.Unlock()
	w.hand(nd, num)
}

func (w *world) hand(nd *node, num int) {
	w.rec.mu.Lock()
	t := w.run(num)
	var l *fakeLink
	if len(nd.waiting) > 0 {
		l = nd.waiting[len(nd.waiting)-1]
	}
	w.rec.mu.Unlock()
	if l != nil {
		l.send(wire.Message{Type: wire.TypeLaunch, Launch: fmt.Sprintf("%020d", num), Runs: []wire.RunEntry{t.entry}})
	}
}

func (w *world) run(num int) *recorded {
	i := slices.IndexFunc(w.rec.targets, func(t *recorded) bool { return t.entry.RunNum == uint64(num) })
	return w.rec.targets[i]
}

// ended gives a run once it has its last update.
func (w *world) ended(t *testing.T, num int) *recorded {
	t.Helper()
	for range 600 {
		w.rec.mu.Lock()
		r := w.run(num)
		done := r.final != nil
		w.rec.mu.Unlock()
		if done {
			return r
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatalf("run %d does not end: %v", num, w.run(num).state)
	return nil
}

// heirs is a Succession whose successors are counted.
type heirs struct {
	replaced atomic.Bool
	started  atomic.Int32
	ready    atomic.Int32
	err      error
}

func (h *heirs) Replaced() bool { return h.replaced.Load() }
func (h *heirs) Ready()         { h.ready.Add(1) }
func (h *heirs) Start(context.Context) error {
	time.Sleep(30 * time.Millisecond)
	h.started.Add(1)
	return h.err
}

// newWaiting makes a wrapper that waits; nothing is launched yet.
func newWaiting(t *testing.T, nodes int, script func(p *fakeProcess) int) (*world, *heirs) {
	w, h := newWorld(t, nodes, script), new(heirs)
	w.rec.targets = nil
	w.opts.Launch, w.opts.Token, w.opts.Waits = "", "", true
	w.waits, w.parts.Succession = new(waiting), h
	return w, h
}

func TestWaitingWrapper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, h := newWaiting(t, 1, says("hello", time.Second, 7))
		w.start(t)
		time.Sleep(time.Second)
		for num := 1; num <= 3; num++ {
			w.launch(w.node("a"), num)
			w.hand(w.node("a"), num) // twice is once
			began := time.Now()
			r := w.ended(t, num)
			checkOutput(t, *r, []byte("hello"))
			if took := time.Since(began); r.final.Code != 7 || r.grants != 1 || took > 2*time.Second {
				t.Errorf("run %d: %+v, granted %d times, after %v", num, r.final, r.grants, took)
			}
			time.Sleep(4 * time.Minute) // not long enough to leave
		}
		if n := len(w.Session.targets); n != 0 {
			t.Errorf("%d runs are still in memory", n)
		}
		w.wait(t, 2*time.Minute)
		if w.executor.executed() != 3 || h.ready.Load() == 0 || h.started.Load() != 0 || len(w.node("a").waiting) != 0 {
			t.Errorf("%d executions, %+v, %d wait", w.executor.executed(), h, len(w.node("a").waiting))
		}
	})
}

// Many runs at once share the connection, whatever breaks: each has its own secret and its own ordinal.
func TestWaitingThroughBreaks(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			w, _ := newWaiting(t, 2, says("hello", 3*time.Second, 7))
			w.start(t)
			time.Sleep(time.Second)
			for num := 1; num <= 30; num++ {
				for _, nd := range w.net {
					w.launch(nd, num*2+len(w.rec.targets)%2)
				}
				time.Sleep(time.Duration(rnd.IntN(400)) * time.Millisecond)
				if rnd.IntN(4) == 0 {
					w.node([]string{"a", "b"}[rnd.IntN(2)]).cutAll()
				}
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			for _, r := range w.rec.targets { // what was lost on its way is handed over again
				for _, nd := range w.net {
					if r.grants == 0 {
						w.hand(nd, int(r.entry.RunNum))
					}
				}
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			nonces := map[[32]byte]bool{}
			for _, r := range w.rec.targets {
				checkOutput(t, *r, []byte("hello"))
				if r.grants > 0 && (r.final == nil || r.final.Code != 7) {
					t.Errorf("seed %d: run %d was granted and is %v", seed, r.entry.RunNum, r.state)
				}
				if r.grants > 0 && nonces[r.nonce] {
					t.Errorf("seed %d: two runs have one secret", seed)
				}
				nonces[r.nonce] = true
			}
			w.wait(t, 10*time.Minute)
			if n := w.executor.executed(); n != len(w.rec.targets) {
				t.Errorf("seed %d: %d of %d were executed", seed, n, len(w.rec.targets))
			}
		})
	}
}

// A command that runs for long is alone with those that began before it: another process takes what comes.
func TestSuccession(t *testing.T) {
	for name, c := range map[string]struct {
		err    error
		change func(h *heirs)
		runs   int
		begun  int32 // successors
		ends   time.Duration
	}{
		"long command":            {runs: 1, begun: 1, ends: time.Minute},
		"program was replaced":    {change: func(h *heirs) { h.replaced.Store(true) }, begun: 1, ends: 10 * time.Second},
		"program that can't wait": {change: func(h *heirs) { h.replaced.Store(true) }, err: ErrNoSuccessor, begun: 1, ends: 10 * time.Second},
		"no successor comes":      {change: func(h *heirs) { h.replaced.Store(true) }, err: errors.New("no memory"), begun: 5, ends: 6 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, h := newWaiting(t, 1, says("x", 50*time.Second, 0))
				h.err = c.err
				if c.change != nil {
					c.change(h)
				}
				w.start(t)
				time.Sleep(time.Second)
				for num := range c.runs {
					w.launch(w.node("a"), num+1)
				}
				w.wait(t, c.ends)
				if got := h.started.Load(); got != c.begun {
					t.Errorf("%d successors, want %d", got, c.begun)
				}
				for _, r := range w.rec.targets {
					if r.final == nil || r.final.Code != 0 {
						t.Errorf("%+v", r.final)
					}
				}
			})
		})
	}
}

func TestWaitingEnds(t *testing.T) {
	for name, c := range map[string]struct {
		change func(nd *node)
		after  time.Duration
	}{
		"refused for good":         {func(nd *node) { nd.refuseAll = "not your key" }, 0},
		"no node takes it":         {func(nd *node) { nd.old = true }, waitIdle},
		"no node is there":         {func(nd *node) { nd.down = true }, waitIdle},
		"asked to stay, then down": {func(nd *node) { nd.stay = true }, waitStay},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _ := newWaiting(t, 1, says("", 0, 0))
				w.change(func() { c.change(w.node("a")) })
				began := time.Now()
				w.start(t)
				time.Sleep(500 * time.Millisecond)
				w.change(func() { w.node("a").down = w.node("a").stay || w.node("a").down })
				if w.node("a").stay {
					w.node("a").cutAll()
				}
				w.wait(t, 2*time.Hour)
				if took := time.Since(began); took < c.after || took > c.after+30*time.Second {
					t.Errorf("left after %v, want %v", took, c.after)
				}
			})
		})
	}
}

// A node that resumes a run of a wrapper that waits may be too old to know of waiting: the run ends well there.
func TestWaitingBesideAnOldNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWaiting(t, 2, says("hello", 8*time.Second, 3))
		w.change(func() { w.node("b").old = true })
		w.start(t)
		time.Sleep(time.Second)
		w.launch(w.node("a"), 1)
		time.Sleep(time.Second)
		w.change(func() { w.node("a").down = true })
		w.node("a").cutAll()
		r := w.ended(t, 1)
		checkOutput(t, *r, []byte("hello"))
		if r.final.Code != 3 || r.state != saltpeter.OK {
			t.Errorf("%+v", r.final)
		}
		w.wait(t, 10*time.Minute)
	})
}
