package cluster

import (
	"net"
	"slices"
	"sync"
	"testing"
	"time"
)

// idleListener is a listener that never receives a connection.
type idleListener struct {
	closed chan struct{}
	once   sync.Once
}

func (l *idleListener) Accept() (net.Conn, error) { <-l.closed; return nil, net.ErrClosed }
func (l *idleListener) Addr() net.Addr            { return &net.TCPAddr{} }
func (l *idleListener) Close() error              { l.once.Do(func() { close(l.closed) }); return nil }

// An idle leader delays redundant requests, but followers must still learn of a new entry without delay.
func TestIdleLeaderReplicatesPromptly(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		tc.mustPropose(leader, "first")
		time.Sleep(time.Minute)
		n := tc.nodes[leader]
		for range 20 {
			time.Sleep(1500 * time.Millisecond)
			start := time.Now()
			res, err := n.Propose(t.Context(), High, []byte("next"))
			if err != nil {
				t.Fatal(err)
			}
			commitTime := time.Since(start)
			for _, id := range tc.otherIDs(leader) {
				if err := tc.nodes[id].fsmAdapter.waitApplied(t.Context(), res.Index); err != nil {
					t.Fatal(err)
				}
			}
			if applyTime := time.Since(start); commitTime > 5*time.Millisecond || applyTime > 3*commitTimeout {
				t.Errorf("committed after %s, applied by all after %s, want within 5ms and 3*commitTimeout",
					commitTime, applyTime)
			}
		}
	})
}

// A start takes three commits in a row. None may wait for the request that only announces the one before.
func TestConsecutiveCommitsTakeOneRoundTripEach(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		const roundTrip = 100 * time.Millisecond
		tc.setLinks(roundTrip, 0)
		time.Sleep(10 * time.Second)

		var durations []time.Duration
		for range 20 {
			time.Sleep(3 * roundTrip)
			tc.mustPropose(leader, "first")
			time.Sleep(5 * time.Millisecond) // the caller's own work
			start := time.Now()
			tc.mustPropose(leader, "next")
			durations = append(durations, time.Since(start))
		}

		// A few commits wait for the entry that the watchdog proposes every second.
		slices.Sort(durations)
		if durations[len(durations)/2] > roundTrip*11/10 {
			t.Errorf("with a round trip of %s, the commits took %s", roundTrip, durations)
		}
	})
}

// An idle leader with a real disk appends almost no entries, but its leader contact must still stay fresh.
func TestIdleDiskNodeDoesNotGrowLog(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		n, _, err := openDiskNode(t, t.TempDir(), func(c *Config) {
			_ = c.Listener.Close() // a real listener would keep the bubble's clock from advancing
			c.Listener = &idleListener{closed: make(chan struct{})}
		})
		if err != nil {
			t.Fatal(err)
		}
		defer runNode(t, n)()
		time.Sleep(10 * time.Second)
		before := n.raft.LastIndex()
		for range idleTicksBeforeEmptyEntry {
			time.Sleep(time.Second)
			if age, known := n.LeaderContact(); !known || age > 2*time.Second {
				t.Fatalf("LeaderContact on the leader = %s, %t, want at most 2s and true", age, known)
			}
		}
		if grown := n.raft.LastIndex() - before; grown > 2 {
			t.Errorf("the idle log grew by %d entries, want at most 2", grown)
		}
	})
}
