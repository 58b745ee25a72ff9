package standby

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// fakeWaiter is a standby wrapper that records the launches that it receives.
type fakeWaiter struct {
	info     model.StandbyInfo
	rejects  bool
	renewals atomic.Int32

	mu      sync.Mutex
	targets []uint32
}

func (w *fakeWaiter) Info() model.StandbyInfo { return w.info }
func (w *fakeWaiter) Renew()                  { w.renewals.Add(1) }
func (w *fakeWaiter) Launch(_ model.LaunchID, runs []model.LaunchedRun) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.rejects {
		w.targets = append(w.targets, runs[0].Ref.Target)
	}
	return !w.rejects
}

func (w *fakeWaiter) receivedTargets() []uint32 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.targets)
}

func newFakeWaiter(machine, bootID string, since time.Duration) *fakeWaiter {
	return &fakeWaiter{info: model.StandbyInfo{
		Machine: machine, BootID: bootID, StandbyKey: "p", StartedAfterBoot: since,
	}}
}

// fakeCluster connects the registries of several nodes to a leader that the test can replace.
type fakeCluster struct {
	t           *testing.T
	mu          sync.Mutex
	leader      *LeaderRegistry
	registries  map[string]*LocalRegistry
	partitioned map[string]bool
	connected   []string
	updateCount int
	stopLeader  context.CancelFunc
	wg          sync.WaitGroup
}

var errPartitioned = errors.New("cut off")

func newFakeCluster(t *testing.T, nodes ...string) *fakeCluster {
	c := &fakeCluster{t: t, registries: make(map[string]*LocalRegistry), partitioned: make(map[string]bool)}
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() { cancel(); c.deposeLeader(); c.wg.Wait() })
	for _, name := range nodes {
		registry := c.newRegistry(name)
		c.registries[name] = registry
		c.wg.Go(func() { _ = registry.Run(ctx) })
	}
	return c
}

func (c *fakeCluster) newRegistry(name string) *LocalRegistry {
	return NewLocalRegistry(LocalRegistryOptions{
		NodeID:  name,
		Enabled: func() bool { return true },
		Log:     slog.New(slog.DiscardHandler),
		SendUpdate: func(ctx context.Context, update ListUpdate) (UpdateResponse, error) {
			c.mu.Lock()
			leader, partitioned := c.leader, c.partitioned[name]
			c.updateCount++
			c.mu.Unlock()
			if leader == nil || partitioned {
				return UpdateResponse{}, errPartitioned
			}
			return leader.HandleUpdate(ctx, update)
		},
	})
}

func (c *fakeCluster) isPartitioned(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.partitioned[name]
}
func (c *fakeCluster) setPartitioned(name string, partitioned bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.partitioned[name] = partitioned
}

// electLeader stops the current leader and starts a new one.
func (c *fakeCluster) electLeader() *LeaderRegistry {
	c.deposeLeader()
	r := &LeaderRegistry{Log: slog.New(slog.DiscardHandler), KeepIdle: func() bool { return true },
		RequestLists: func(ctx context.Context, onUpdate func(ListUpdate)) {
			for name, registry := range c.registries {
				if update, _ := registry.FullUpdate(struct{}{}); !c.isPartitioned(name) {
					onUpdate(update)
				}
			}
		},
		DeliverToNode: func(ctx context.Context, node string, h Dispatch) ([]uint32, error) {
			if c.isPartitioned(node) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return c.registries[node].Deliver(h)
		},
		OnConnected: func(machines []string) {
			c.mu.Lock()
			c.connected = append(c.connected, machines...)
			c.mu.Unlock()
		},
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	c.mu.Lock()
	c.leader, c.stopLeader = r, cancel
	c.mu.Unlock()
	c.wg.Go(func() { _ = r.Lead(ctx) })
	return r
}

func (c *fakeCluster) deposeLeader() {
	c.mu.Lock()
	stop := c.stopLeader
	c.leader, c.stopLeader = nil, nil
	c.mu.Unlock()
	if stop != nil {
		stop()
	}
}

func newLaunch(machines ...string) *model.Launch {
	l := &model.Launch{ID: 7, Run: 1, Machines: machines}
	for i := range machines {
		l.Targets = append(l.Targets, uint32(i))
	}
	return l
}

func TestHandDeliversToStandbyWrappers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "n1", "n2", "n3")
		r := c.electLeader()
		a := newFakeWaiter("a", "x", 1)
		b := newFakeWaiter("b", "x", 1)
		rejecting := newFakeWaiter("deaf", "x", 1)
		rejecting.rejects = true
		c.registries["n1"].Add(a)
		c.registries["n2"].Add(b)
		c.registries["n3"].Add(rejecting)
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		if !r.HasStandby("a", "p") || r.HasStandby("a", "q") || r.HasStandby("nobody", "p") {
			t.Error("Waits is not true for just the registered machine and place")
		}
		missed := r.Deliver(t.Context(), "p", newLaunch("b", "nobody", "a", "deaf"), model.LaunchedRun{})
		if !slices.Equal(missed, []uint32{1, 3}) || !slices.Equal(a.receivedTargets(), []uint32{2}) ||
			!slices.Equal(b.receivedTargets(), []uint32{0}) {
			t.Errorf("missed %v, a got %v, b got %v, want [1 3], [2] and [0]",
				missed, a.receivedTargets(), b.receivedTargets())
		}
		if missed := r.Deliver(t.Context(), "q", newLaunch("a"), model.LaunchedRun{}); len(missed) != 1 {
			t.Error("a launch for another place was delivered")
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		slices.Sort(c.connected)
		if !slices.Equal(c.connected, []string{"a", "b", "deaf"}) {
			t.Errorf("connected = %v, want [a b deaf]", c.connected)
		}
	})
}

func TestRenewReachesOnlyWrappersThatNeedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "n1")
		idle := newFakeWaiter("a", "x", 2)
		replaced := newFakeWaiter("a", "x", 1)
		busy := newFakeWaiter("b", "x", 1)
		unneeded := newFakeWaiter("c", "x", 1)
		want := map[*fakeWaiter]int32{idle: 3, replaced: 0, busy: 0, unneeded: 0}
		for w := range want {
			c.registries["n1"].Add(w)
		}
		r := c.electLeader()

		for range 5 {
			time.Sleep(time.Minute)
			r.Deliver(t.Context(), "p", newLaunch("b"), model.LaunchedRun{})
			r.Renew(t.Context(), "p", []string{"a", "b", "nobody"})
		}

		for w, count := range want {
			if got := w.renewals.Load(); got != count {
				t.Errorf("%+v got %d renewals, want %d", w.info, got, count)
			}
		}
	})
}

// Only the newest wrapper of a machine receives launches. If two hosts use the same machine name, both receive them, so
// that the conflict is detected.
func TestHandPicksNewestWrapperPerHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "n1", "n2")
		r := c.electLeader()
		older := newFakeWaiter("a", "x", 1)
		newer := newFakeWaiter("a", "x", 2)
		otherHost := newFakeWaiter("a", "y", 1)
		launchAndAssertCounts := func(want ...int) {
			t.Helper()
			time.Sleep(10 * time.Millisecond)
			synctest.Wait()
			r.Deliver(t.Context(), "p", newLaunch("a"), model.LaunchedRun{})
			got := []int{len(older.receivedTargets()), len(newer.receivedTargets()), len(otherHost.receivedTargets())}
			if !slices.Equal(got, want) {
				t.Errorf("delivered %v, want %v", got, want)
			}
		}
		c.registries["n1"].Add(newer)
		c.registries["n2"].Add(older)
		launchAndAssertCounts(0, 1, 0)
		c.registries["n2"].Add(otherHost)
		launchAndAssertCounts(0, 2, 1)
		c.registries["n1"].Remove(newer)
		launchAndAssertCounts(1, 2, 2)
	})
}

// A new leader immediately knows the wrappers on all reachable nodes. It learns about those on a partitioned node after
// the partition ends.
func TestNewLeaderLearnsStandbyWrappers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "n1", "n2")
		a, b := newFakeWaiter("a", "x", 1), newFakeWaiter("b", "x", 1)
		c.registries["n1"].Add(a)
		c.registries["n2"].Add(b)
		c.setPartitioned("n2", true)
		time.Sleep(time.Second)
		r := c.electLeader()
		synctest.Wait()
		missed := r.Deliver(t.Context(), "p", newLaunch("a", "b"), model.LaunchedRun{})
		if !slices.Equal(missed, []uint32{1}) {
			t.Errorf("missed = %v, want [1]", missed)
		}
		c.setPartitioned("n2", false)
		time.Sleep(2 * keepaliveInterval)
		missed = r.Deliver(t.Context(), "p", newLaunch("a", "b"), model.LaunchedRun{})
		if len(missed) != 0 || !c.registries["n2"].KeepsIdleWrappers() {
			t.Errorf("missed = %v, Stay = %t, want none and true", missed, c.registries["n2"].KeepsIdleWrappers())
		}
		c.registries["n2"].Remove(b)
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		if r.HasStandby("b", "p") || !r.HasStandby("a", "p") {
			t.Error("after b disconnected, a is not the only wrapper waiting")
		}
	})
}

func TestHandForgetsWrappersOnlyOfNodeThatStaysSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "n1")
		r := c.electLeader()
		c.registries["n1"].Add(newFakeWaiter("a", "x", 1))
		time.Sleep(10 * time.Millisecond)
		c.setPartitioned("n1", true)

		missed := r.Deliver(t.Context(), "p", newLaunch("a"), model.LaunchedRun{})
		if len(missed) != 0 || !r.HasStandby("a", "p") {
			t.Errorf("one slow answer has cost the node's wrapper; missed %v", missed)
		}

		time.Sleep(maxReportGap)
		r.Deliver(t.Context(), "p", newLaunch("a"), model.LaunchedRun{})
		if r.HasStandby("a", "p") {
			t.Error("the wrapper of a silent node still gets launches")
		}
	})
}

// The leader eventually learns about all standby wrappers, however many updates are lost. A node without changes sends
// few updates.
func TestRegistriesConvergeAfterLostUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "n1")
		r := c.electLeader()
		connected := map[string]*fakeWaiter{}
		for i := range 300 {
			name := fmt.Sprint("m", i%40)
			if w := connected[name]; w != nil {
				c.registries["n1"].Remove(w)
				delete(connected, name)
			} else {
				connected[name] = newFakeWaiter(name, "x", time.Duration(i))
				c.registries["n1"].Add(connected[name])
			}
			c.setPartitioned("n1", i%7 < 3)
			if i%50 == 0 {
				r = c.electLeader()
			}
			time.Sleep(time.Duration(i%5) * time.Millisecond)
		}
		c.setPartitioned("n1", false)
		time.Sleep(2 * keepaliveInterval)
		for i := range 40 {
			name := fmt.Sprint("m", i)
			if r.HasStandby(name, "p") != (connected[name] != nil) {
				t.Errorf("Waits(%s) disagrees with connected = %t", name, connected[name] != nil)
			}
		}
		c.mu.Lock()
		before := c.updateCount
		c.mu.Unlock()
		time.Sleep(time.Minute)
		c.mu.Lock()
		defer c.mu.Unlock()
		if n := c.updateCount - before; n > 31 {
			t.Errorf("got %d updates in an idle minute, want at most 31", n)
		}
	})
}

func TestWrapperThatReconnectsIsNotNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		started := 0
		r := &LeaderRegistry{
			RequestLists: func(context.Context, func(ListUpdate)) {},
			OnConnected:  func([]string) {},
			OnNewWrapper: func(string) { started++ },
		}
		go r.Lead(t.Context())
		synctest.Wait()
		connect := func(node string, since time.Duration) int {
			wrapper := Wrapper{ID: 1, Info: model.StandbyInfo{Machine: "m", StartedAfterBoot: since}}
			r.applyUpdateAndNotify(&ListUpdate{Node: node, IsFull: true, Added: []Wrapper{wrapper}})
			return started
		}

		got := [...]int{connect("a", time.Second), connect("b", time.Second), connect("c", time.Minute)}

		if got != [...]int{1, 1, 2} {
			t.Errorf("new wrappers after a start, a reconnection and another start = %v, want 1, 1 and 2", got)
		}
	})
}
