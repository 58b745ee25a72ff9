package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// history records what the clients observed during one test run.
type history struct {
	mu         sync.Mutex // guards the fields below
	acked      []string   // in order of acknowledgment
	unknown    []string
	rejected   []string
	leaders    map[uint64]string // leader ID by term
	violations []string
}

func (h *history) addViolation(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.violations = append(h.violations, fmt.Sprintf(format, args...))
}

func (h *history) record(list *[]string, cmd string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	*list = append(*list, cmd)
}

// leadFunc returns a Lead function for node id. It records the leader of each term, and a violation if a term has two.
func (h *history) leadFunc(id string) LeaderFunc {
	return func(ctx context.Context, term uint64) error {
		h.mu.Lock()
		if other, ok := h.leaders[term]; ok && other != id {
			h.violations = append(h.violations, fmt.Sprintf("%s and %s both led in term %d", other, id, term))
		}
		h.leaders[term] = id
		h.mu.Unlock()
		<-ctx.Done()
		return nil
	}
}

// runWriter proposes unique commands on random nodes until deadline, without retries.
func (h *history) runWriter(tc *testCluster, random *rand.Rand, client int, deadline time.Time) {
	for i := 0; time.Now().Before(deadline); i++ {
		cmd := fmt.Sprintf("client %d command %d", client, i)
		n := tc.nodeIfRunning(tc.ids[random.IntN(len(tc.ids))])
		if n == nil {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		_, err := n.Propose(ctxCanceledAfter(2*time.Second), Priority(random.IntN(int(numPriorities))), []byte(cmd))
		switch {
		case err == nil:
			h.record(&h.acked, cmd)
		case errors.Is(err, ErrUnknown):
			h.record(&h.unknown, cmd)
		default:
			h.record(&h.rejected, cmd)
		}
		time.Sleep(time.Duration(random.IntN(20)) * time.Millisecond)
	}
}

// runReader calls Barrier on random nodes until deadline. After each barrier, it checks that the node has applied all
// commands that were acknowledged before it.
func (h *history) runReader(tc *testCluster, random *rand.Rand, deadline time.Time) {
	for time.Now().Before(deadline) {
		time.Sleep(time.Duration(random.IntN(200)) * time.Millisecond)
		id := tc.ids[random.IntN(len(tc.ids))]
		n := tc.nodeIfRunning(id)
		if n == nil {
			continue
		}
		h.mu.Lock()
		before := slices.Clone(h.acked)
		h.mu.Unlock()
		if _, err := n.Barrier(ctxCanceledAfter(time.Second)); err != nil {
			continue
		}
		applied := map[string]bool{}
		for _, line := range n.fsm.lines() {
			applied[line] = true
		}
		for _, cmd := range before {
			if !applied[cmd] {
				h.addViolation("%q was acked and is not on %s after a barrier", cmd, id)
				return
			}
		}
	}
}

// nodeIfRunning returns node id, or nil if it is stopped.
func (tc *testCluster) nodeIfRunning(id string) *testNode {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	if n := tc.nodes[id]; n != nil && n.Node != nil {
		return n
	}
	return nil
}

// injectRandomFault disrupts the network, restarts a node, or heals the network.
func injectRandomFault(tc *testCluster, random *rand.Rand) {
	a, b := tc.ids[random.IntN(len(tc.ids))], tc.ids[random.IntN(len(tc.ids))]
	switch random.IntN(9) {
	case 0:
		tc.net.Isolate(a, tc.ids...)
	case 1:
		tc.net.Cut(a, b)
	case 2:
		tc.net.Pause(a)
	case 3:
		tc.net.Reset(a, b)
	case 4:
		tc.net.SetDelay(a, b, time.Duration(random.IntN(100))*time.Millisecond)
	case 5:
		if tc.nodeIfRunning(a) != nil {
			tc.crash(a)
			tc.start(a)
		}
	case 6:
		if n := tc.nodeIfRunning(a); n != nil {
			tc.stop(a)
			tc.start(a)
		}
	default:
		tc.net.HealAll()
		for _, id := range tc.ids {
			tc.net.Resume(id)
		}
	}
}

// These guarantees must hold under any node or network faults:
//
//   - Every node applies each acknowledged command exactly once, in the same order.
//   - No node applies a rejected command.
//   - After a barrier, a node has applied all commands that were acknowledged before it.
//   - Each term has at most one leader.
func TestGuaranteesHoldUnderRandomFaults(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			runInBubble(t, func(t *testing.T) { runWithRandomFaults(t, seed) })
		})
	}
}

func runWithRandomFaults(t *testing.T, seed uint64) {
	h := &history{leaders: map[uint64]string{}}
	tc := newTestCluster(t, "a", "b", "c")
	tc.net = vnet.New(seed)
	tc.configure = func(id string, cfg *Config) {
		cfg.Lead = h.leadFunc(id)
		cfg.Timings.SnapshotBytes, cfg.Timings.TrailingLogs = 3000, 20
	}
	tc.startAll()
	defer tc.stopAll()
	tc.net.SetLoss(0.0005)
	deadline := time.Now().Add(60 * time.Second)
	var group sync.WaitGroup
	for client := range 8 {
		group.Go(func() { h.runWriter(tc, rand.New(rand.NewPCG(seed, uint64(client))), client, deadline) })
	}
	for reader := range 2 {
		group.Go(func() { h.runReader(tc, rand.New(rand.NewPCG(seed, 100+uint64(reader))), deadline) })
	}
	random := rand.New(rand.NewPCG(seed, 200))
	for time.Now().Before(deadline) {
		injectRandomFault(tc, random)
		time.Sleep(time.Duration(random.IntN(1500)) * time.Millisecond)
	}
	group.Wait()
	tc.net.HealAll()
	tc.net.SetLoss(0)
	for _, id := range tc.ids {
		tc.net.Resume(id)
	}
	time.Sleep(20 * time.Second)
	tc.mustPropose(tc.waitForLeader(), "the end")
	h.verify(t, tc.waitForConvergence())
}

func (h *history) verify(t *testing.T, lines []string) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	count := map[string]int{}
	for _, line := range lines {
		count[line]++
	}
	for _, cmd := range h.acked {
		if count[cmd] != 1 {
			t.Errorf("%q was acked and applied %d times, want once", cmd, count[cmd])
		}
	}
	for _, cmd := range h.rejected {
		if count[cmd] != 0 {
			t.Errorf("%q was rejected but applied", cmd)
		}
	}
	committedUnknown := 0
	for _, cmd := range h.unknown {
		if count[cmd] > 1 {
			t.Errorf("%q was applied %d times, want at most once", cmd, count[cmd])
		}
		committedUnknown += count[cmd]
	}
	for _, violation := range h.violations {
		t.Error(violation)
	}
	t.Logf("%d acked, %d unknown (%d of them committed), %d refused, %d terms",
		len(h.acked), len(h.unknown), committedUnknown, len(h.rejected), len(h.leaders))
	if len(h.acked) < 100 || len(h.leaders) < 2 {
		t.Errorf("test setup: fewer than 100 acked commands or fewer than 2 leaders")
	}
}
