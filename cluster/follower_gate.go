package cluster

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// unreachableFollowerGate blocks the leader's requests to a follower after a send has failed, until a heartbeat reaches
// that follower again.
//
// Without the gate, Raft would retry with a backoff that doubles up to 10 s (replicateTo in replication.go of v1.7). A
// follower that came back would receive no entries for that long, and commits that need the follower would stall.
type unreachableFollowerGate struct {
	// ready is set once Raft has started. isLeaderOf must not be called before that.
	ready atomic.Bool
	// isLeaderOf reports whether this node is the leader in the given term, and the node with the given ID is a member.
	isLeaderOf func(id string, term uint64) bool
	// changed returns a channel that is closed when the leader changes or a member is removed.
	changed func() <-chan struct{}
	closing <-chan struct{}

	mu   sync.Mutex // guards down
	down map[raft.ServerID]chan struct{}
}

// send waits until the follower counts as reachable, and then calls sendRequest. If that fails, the follower is marked
// as down.
func (g *unreachableFollowerGate) send(id raft.ServerID, term uint64, sendRequest func() error) error {
	if err := g.waitUntilUp(id, term); err != nil {
		return err
	}
	err := sendRequest()
	if err != nil {
		g.markDown(id)
	}
	return err
}

// waitUntilUp blocks while the follower is marked as down. It fails if this node is closing or is no longer the
// follower's leader.
func (g *unreachableFollowerGate) waitUntilUp(id raft.ServerID, term uint64) error {
	if !g.ready.Load() {
		return nil
	}
	for {
		leaderChanged := g.changed()
		g.mu.Lock()
		recovered, isDown := g.down[id]
		g.mu.Unlock()
		if !isDown {
			return nil
		}

		// A former leader must give up, because Raft keeps sending heartbeats to the follower until this call returns.
		if !g.isLeaderOf(string(id), term) {
			return fmt.Errorf("send to %s in term %d: %w", id, term, ErrNotLeader)
		}
		select {
		case <-recovered:
		case <-leaderChanged:
		case <-g.closing:
			return ErrClosed
		}
	}
}

// markDown makes further requests to the follower wait until markUp is called.
func (g *unreachableFollowerGate) markDown(id raft.ServerID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.down[id] == nil {
		g.down[id] = make(chan struct{})
	}
}

func (g *unreachableFollowerGate) markUp(id raft.ServerID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if recovered := g.down[id]; recovered != nil {
		close(recovered)
		delete(g.down, id)
	}
}
