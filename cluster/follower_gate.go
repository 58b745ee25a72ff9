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

func (g *unreachableFollowerGate) send(id raft.ServerID, term uint64, send func() error) error {
	if err := g.waitUntilUp(id, term); err != nil {
		return err
	}
	err := send()
	if err != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.down[id] == nil {
			g.down[id] = make(chan struct{})
		}
	}
	return err
}

func (g *unreachableFollowerGate) waitUntilUp(id raft.ServerID, term uint64) error {
	for g.ready.Load() {
		changed := g.changed()
		g.mu.Lock()
		recovered := g.down[id]
		g.mu.Unlock()
		if recovered == nil {
			break
		}
		// Stop waiting, because Raft keeps sending heartbeats to the follower until this call returns.
		if !g.isLeaderOf(string(id), term) {
			return fmt.Errorf("send to %s in term %d: %w", id, term, ErrNotLeader)
		}
		select {
		case <-recovered:
		case <-changed:
		case <-g.closing:
			return ErrClosed
		}
	}
	return nil
}

func (g *unreachableFollowerGate) markUp(id raft.ServerID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if recovered := g.down[id]; recovered != nil {
		close(recovered)
		delete(g.down, id)
	}
}
