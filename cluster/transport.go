package cluster

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// transport extends Raft's network transport in five ways:
//
//   - It records when this node last accepted a leader's heartbeat. Raft's LastContact can't be used for this, because
//     Raft also resets it when this node grants a vote or steps down as the leader, even after a long pause.
//   - It blocks replication to a node that is down until the node responds again (see unreachableFollowerGate).
//   - It requests no votes until another node has connected to this one (see address_change.go).
//   - It delays redundant AppendEntries requests (see idleAppendEntriesDelayer).
//   - It sends fewer heartbeats than Raft asks for (see heartbeatsPerTimeout).
type transport struct {
	*raft.NetworkTransport
	contact    *leaderContactTracker
	gate       *unreachableFollowerGate
	addrState  *ownAddressState
	deduper    *idleAppendEntriesDelayer
	heartbeats heartbeatAcks
	roundTrips rttTracker

	minHeartbeatInterval time.Duration
}

// heartbeatsPerTimeout is the most heartbeats to send to a follower per heartbeat timeout. Raft by itself would send
// about seven, and they would be most of an idle cluster's work.
const heartbeatsPerTimeout = 3

// RequestVote implements raft.Transport. It fails until another member has connected to this node by ID. That
// connection proves that this process is the real member, and not running on a copied data directory (see
// address_change.go).
func (t *transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if !t.addrState.reached.Load() {
		return errNotReachedByPeer
	}
	return t.NetworkTransport.RequestVote(id, target, args, resp)
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if isHeartbeat(args) {
		return t.sendHeartbeat(id, target, args, resp)
	}
	if !t.deduper.mustSendNow(id, args) {
		if err := t.deduper.waitForEntries(id, args); err != nil {
			return err
		}
	}
	err := t.gate.send(id, args.Term, func() error { return t.NetworkTransport.AppendEntries(id, target, args, resp) })
	t.deduper.recordResult(id, args, err == nil && resp.Success && resp.Term == args.Term)
	return err
}

func (t *transport) sendHeartbeat(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	// Only an acknowledged heartbeat delays the next one, so a follower that is back is found as early as possible.
	if wait := time.Until(t.heartbeats.lastSentAt(id).Add(t.minHeartbeatInterval)); wait > 0 {
		select {
		case <-time.After(wait):
		case <-t.gate.closing:
			return ErrClosed
		}
	}
	sentAt := time.Now()
	if err := t.NetworkTransport.AppendEntries(id, target, args, resp); err != nil {
		t.deduper.recordResult(id, args, false)
		return err
	}
	t.roundTrips.record(string(id), time.Since(sentAt))
	t.gate.markUp(id)
	if resp.Success {
		t.heartbeats.record(id, sentAt)
	}
	return nil
}

// isHeartbeat reports whether args is a heartbeat, using the same test as Raft's NetworkTransport.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return args.Term != 0 && args.PrevLogEntry == 0 && args.PrevLogTerm == 0 && len(args.Entries) == 0 &&
		args.LeaderCommitIndex == 0
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	return t.gate.send(id, args.Term, func() error {
		return t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
	})
}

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

// SetHeartbeatHandler implements raft.Transport. It wraps handle to record the time of each accepted heartbeat.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		callerChan := rpc.RespChan
		respChan := make(chan raft.RPCResponse, 1)
		rpc.RespChan = respChan
		handle(rpc)
		select {
		case rpcResp := <-respChan:
			if resp, ok := rpcResp.Response.(*raft.AppendEntriesResponse); ok && resp.Success && rpcResp.Error == nil {
				t.contact.record(time.Now())
			}
			callerChan <- rpcResp
		default: // Raft is shutting down and sent no response
		}
	})
}

// leaderContactTracker records when this node last had contact with a leader. See Node.LeaderContact for what counts as
// contact.
type leaderContactTracker struct {
	mu   sync.Mutex // guards last
	last time.Time
}

func (c *leaderContactTracker) record(at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at.After(c.last) {
		c.last = at
	}
}

// age returns the time since the last contact. ok is false if there has been none since the node was opened.
func (c *leaderContactTracker) age() (age time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last.IsZero() {
		return 0, false
	}
	return time.Since(c.last), true
}
