package cluster

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A follower that was down for a long time receives entries as soon as it is back. So the cluster keeps committing even
// if the other follower fails right then.
func TestRestartedFollowerReplicatesImmediately(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		restarted, other := tc.otherIDs(leader)[0], tc.otherIDs(leader)[1]
		for round := range 5 {
			tc.crash(restarted)
			for range 30 + 2*round {
				tc.mustPropose(leader, "while it is down")
				time.Sleep(time.Second)
			}
			tc.start(restarted)
			time.Sleep(time.Second)
			tc.crash(other)
			start := time.Now()
			tc.mustPropose(leader, "with the one that is back")
			if elapsed := time.Since(start); elapsed > 250*time.Millisecond {
				t.Errorf("committed after %s, want at most 250ms", elapsed)
			}
			tc.start(other)
			time.Sleep(15 * time.Second)
		}
		tc.waitForConvergence()
	})
}

// Removing a node that is down must release the requests that unreachableFollowerGate blocks for it. Otherwise Raft
// keeps sending it heartbeats.
func TestRemovedNodeIsNotDialed(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		var dialed sync.Map // set of dialed addresses
		tc, leader := startThreeNodes(t, func(_ string, cfg *Config) {
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				dialed.Store(addr, true)
				return dial(ctx, addr)
			}
		})
		defer tc.stopAll()
		down := tc.otherIDs(leader)[0]
		dialedWithin := func(d time.Duration) bool {
			dialed.Delete(down + ":8890")
			time.Sleep(d)
			_, ok := dialed.Load(down + ":8890")
			return ok
		}
		tc.crash(down)
		if !dialedWithin(10 * time.Second) {
			t.Fatal("a member that is down was not dialed")
		}
		if err := tc.nodes[leader].Remove(ctxCanceledAfter(10*time.Second), down, true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if dialedWithin(10 * time.Second) {
			t.Error("a removed node was dialed")
		}
	})
}

// Heartbeats are most of an idle cluster's work. Fewer than two per timeout would risk needless elections.
func TestIdleLeaderSendsThreeHeartbeatsPerTimeout(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		n, follower := tc.nodes[leader], raft.ServerID(tc.otherIDs(leader)[0])
		const timeouts = 20
		sendTimes := map[time.Time]bool{}
		for end := time.Now().Add(timeouts * n.cfg.Timings.Heartbeat); time.Now().Before(end); {
			time.Sleep(5 * time.Millisecond)
			sendTimes[n.transport.heartbeats.lastSentAt(follower)] = true
		}
		if got := len(sendTimes); got < 3*timeouts || got > 3*timeouts+2 {
			t.Errorf("sent %d heartbeats in %d timeouts, want %d", got, timeouts, 3*timeouts)
		}
	})
}

// The leader should wake up once for all followers, also if one of them has been away.
func TestIdleLeaderSendsHeartbeatsTogether(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		followers := tc.otherIDs(leader)
		tc.crash(followers[0])
		time.Sleep(time.Second)

		tc.start(followers[0])
		time.Sleep(5 * time.Second)
		synctest.Wait()

		acks := &tc.nodes[leader].transport.heartbeats
		first, second := acks.lastSentAt(raft.ServerID(followers[0])), acks.lastSentAt(raft.ServerID(followers[1]))
		if !first.Equal(second) {
			t.Errorf("the heartbeats were sent %s apart", first.Sub(second).Abs())
		}
	})
}
