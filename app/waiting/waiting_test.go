package waiting

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
)

// waiter is a wrapper that waits, and notes what it is handed.
type waiter struct {
	sight saltpeter.StandbyInfo
	deaf  bool

	mu  sync.Mutex
	got []uint32 // targets
}

func (w *waiter) Sight() saltpeter.StandbyInfo { return w.sight }
func (w *waiter) Launch(_ saltpeter.LaunchID, runs []saltpeter.LaunchedRun) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.deaf {
		w.got = append(w.got, runs[0].Ref.Target)
	}
	return !w.deaf
}

func (w *waiter) took() []uint32 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.got)
}

func on(machine, boot string, since time.Duration) *waiter {
	return &waiter{sight: saltpeter.StandbyInfo{Machine: machine, BootID: boot, Place: "p", Since: since}}
}

// cluster is some nodes, of which any may lead.
type cluster struct {
	t     *testing.T
	mu    sync.Mutex
	lead  *LeaderRegistry
	desks map[string]*LocalRegistry
	cut   map[string]bool
	came  []string
	words int
	stop  context.CancelFunc
	wg    sync.WaitGroup
}

var errCut = errors.New("cut off")

func newCluster(t *testing.T, nodes ...string) *cluster {
	c := &cluster{t: t, desks: make(map[string]*LocalRegistry), cut: make(map[string]bool)}
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() { cancel(); c.depose(); c.wg.Wait() })
	for _, name := range nodes {
		desk := c.desk(name)
		c.desks[name] = desk
		c.wg.Go(func() { _ = desk.Run(ctx) })
	}
	return c
}

func (c *cluster) desk(name string) *LocalRegistry {
	return NewLocalRegistry(LocalRegistryOptions{Node: name, Wanted: func() bool { return true }, Log: slog.New(slog.DiscardHandler),
		Tell: func(ctx context.Context, w Update) (UpdateResponse, error) {
			c.mu.Lock()
			lead, cut := c.lead, c.cut[name]
			c.words++
			c.mu.Unlock()
			if lead == nil || cut {
				return UpdateResponse{}, errCut
			}
			return lead.Hear(ctx, w)
		}})
}

func (c *cluster) isCut(name string) bool { c.mu.Lock(); defer c.mu.Unlock(); return c.cut[name] }
func (c *cluster) setCut(name string, cut bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut[name] = cut
}

// elect begins a leadership.
func (c *cluster) elect() *LeaderRegistry {
	c.depose()
	r := &LeaderRegistry{Log: slog.New(slog.DiscardHandler), Stay: func() bool { return true },
		Ask: func(ctx context.Context, heard func(Update)) {
			for name, d := range c.desks {
				if w, _ := d.All(struct{}{}); !c.isCut(name) {
					heard(w)
				}
			}
		},
		HandAt: func(ctx context.Context, node string, h Dispatch) ([]uint32, error) {
			if c.isCut(node) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return c.desks[node].Hand(h)
		},
		Came: func(machines []string) { c.mu.Lock(); c.came = append(c.came, machines...); c.mu.Unlock() },
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	c.mu.Lock()
	c.lead, c.stop = r, cancel
	c.mu.Unlock()
	c.wg.Go(func() { _ = r.Lead(ctx) })
	return r
}

func (c *cluster) depose() {
	c.mu.Lock()
	stop := c.stop
	c.lead, c.stop = nil, nil
	c.mu.Unlock()
	if stop != nil {
		stop()
	}
}

func launchOn(machines ...string) *saltpeter.Launch {
	l := &saltpeter.Launch{ID: 7, Run: 1, Machines: machines}
	for i := range machines {
		l.Targets = append(l.Targets, uint32(i))
	}
	return l
}

func TestLaunchesFindTheirWrappers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		r := c.elect()
		a, b, deaf := on("a", "x", 1), on("b", "x", 1), on("deaf", "x", 1)
		deaf.deaf = true
		c.desks["n1"].Came(a)
		c.desks["n2"].Came(b)
		c.desks["n3"].Came(deaf)
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		if !r.Waits("a", "p") || r.Waits("a", "q") || r.Waits("nobody", "p") {
			t.Error("the register is wrong")
		}
		left := r.Hand(t.Context(), "p", launchOn("b", "nobody", "a", "deaf"), saltpeter.LaunchedRun{})
		if !slices.Equal(left, []uint32{1, 3}) || !slices.Equal(a.took(), []uint32{2}) || !slices.Equal(b.took(), []uint32{0}) {
			t.Errorf("left %v, a took %v, b took %v", left, a.took(), b.took())
		}
		if left := r.Hand(t.Context(), "q", launchOn("a"), saltpeter.LaunchedRun{}); len(left) != 1 {
			t.Error("a launch of another place was handed over")
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if slices.Sort(c.came); !slices.Equal(c.came, []string{"a", "b", "deaf"}) {
			t.Errorf("came: %v", c.came)
		}
	})
}

// The youngest takes launches; where two hosts use one id, both ask, so that it is seen.
func TestWhoTakesLaunches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2")
		r := c.elect()
		old, young, other := on("a", "x", 1), on("a", "x", 2), on("a", "y", 1)
		hand := func(want ...int) {
			t.Helper()
			time.Sleep(10 * time.Millisecond)
			synctest.Wait()
			r.Hand(t.Context(), "p", launchOn("a"), saltpeter.LaunchedRun{})
			if got := []int{len(old.took()), len(young.took()), len(other.took())}; !slices.Equal(got, want) {
				t.Errorf("taken %v, want %v", got, want)
			}
		}
		c.desks["n1"].Came(young)
		c.desks["n2"].Came(old)
		hand(0, 1, 0)
		c.desks["n2"].Came(other)
		hand(0, 2, 1)
		c.desks["n1"].Gone(young)
		hand(1, 2, 2)
	})
}

// Whoever leads next knows all from its first moment on, but for a node that can't be heard, of which it learns later.
func TestNewLeaderKnowsWhoWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2")
		a, b := on("a", "x", 1), on("b", "x", 1)
		c.desks["n1"].Came(a)
		c.desks["n2"].Came(b)
		c.setCut("n2", true)
		time.Sleep(time.Second)
		r := c.elect()
		synctest.Wait()
		if left := r.Hand(t.Context(), "p", launchOn("a", "b"), saltpeter.LaunchedRun{}); !slices.Equal(left, []uint32{1}) {
			t.Errorf("left %v", left)
		}
		c.setCut("n2", false)
		time.Sleep(2 * remind)
		if left := r.Hand(t.Context(), "p", launchOn("a", "b"), saltpeter.LaunchedRun{}); len(left) != 0 || !c.desks["n2"].Stay() {
			t.Errorf("left %v, stay %t", left, c.desks["n2"].Stay())
		}
		c.desks["n2"].Gone(b)
		time.Sleep(10 * time.Millisecond)
		if synctest.Wait(); r.Waits("b", "p") || !r.Waits("a", "p") {
			t.Error("who left is still known, or another is not")
		}
	})
}

// A node that hangs holds up a launch for a second, once.
func TestNodeThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1")
		r := c.elect()
		c.desks["n1"].Came(on("a", "x", 1))
		time.Sleep(10 * time.Millisecond)
		c.setCut("n1", true)
		for i, want := range []int{0, 1} {
			began := time.Now()
			left := r.Hand(t.Context(), "p", launchOn("a"), saltpeter.LaunchedRun{})
			if took := time.Since(began); len(left) != want || took > handLimit || i == 1 && took > firstWords {
				t.Errorf("launch %d: left %v after %v", i, left, took)
			}
		}
	})
}

// Whatever is lost between node and leader, and however often, the leader comes to know who waits; a node at which little happens says little.
func TestWordsArriveInTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1")
		r := c.elect()
		here := map[string]*waiter{}
		for i := range 300 {
			name := fmt.Sprint("m", i%40)
			if w := here[name]; w != nil {
				c.desks["n1"].Gone(w)
				delete(here, name)
			} else {
				here[name] = on(name, "x", time.Duration(i))
				c.desks["n1"].Came(here[name])
			}
			c.setCut("n1", i%7 < 3)
			if i%50 == 0 {
				r = c.elect()
			}
			time.Sleep(time.Duration(i%5) * time.Millisecond)
		}
		c.setCut("n1", false)
		time.Sleep(2 * remind)
		for i := range 40 {
			name := fmt.Sprint("m", i)
			if r.Waits(name, "p") != (here[name] != nil) {
				t.Errorf("%s waits: %t", name, here[name] != nil)
			}
		}
		c.mu.Lock()
		before := c.words
		c.mu.Unlock()
		time.Sleep(time.Minute)
		c.mu.Lock()
		defer c.mu.Unlock()
		if n := c.words - before; n > 31 {
			t.Errorf("%d words in a quiet minute", n)
		}
	})
}
