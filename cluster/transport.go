package cluster

import (
	"io"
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

// AppendEntries implements raft.Transport. It may delay a request that contains nothing new, or one for a follower that
// is down.
func (t *transport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if isHeartbeat(args) {
		return t.sendHeartbeat(id, target, args, resp)
	}
	if t.deduper.mayDelay(id, args) {
		if err := t.deduper.waitForEntries(id, args); err != nil {
			return err
		}
	}

	err := t.gate.send(id, args.Term, func() error { return t.NetworkTransport.AppendEntries(id, target, args, resp) })
	if err == nil && resp.Success && resp.Term == args.Term {
		t.deduper.recordAccepted(id, args)
	} else {
		t.deduper.forgetPosition(id)
	}
	return err
}

func (t *transport) sendHeartbeat(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	// Wait for the minimum interval since the last acknowledged heartbeat. Failed heartbeats cause no wait, so the
	// leader notices quickly when a follower comes back.
	notBefore := t.heartbeats.lastSentAt(id).Add(t.minHeartbeatInterval)
	if wait := time.Until(notBefore); wait > 0 {
		select {
		case <-time.After(wait):
		case <-t.gate.closing:
			return ErrClosed
		}
	}
	sentAt := time.Now()
	if err := t.NetworkTransport.AppendEntries(id, target, args, resp); err != nil {
		t.deduper.forgetPosition(id)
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

// SetHeartbeatHandler implements raft.Transport. It wraps handle to record the time of each accepted heartbeat.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		// Intercept Raft's response to see whether it accepted the heartbeat, and then pass the response on.
		callerChan := rpc.RespChan
		intercepted := make(chan raft.RPCResponse, 1)
		rpc.RespChan = intercepted
		handle(rpc)

		select {
		case rpcResp := <-intercepted:
			resp, ok := rpcResp.Response.(*raft.AppendEntriesResponse)
			if ok && resp.Success && rpcResp.Error == nil {
				t.contact.record(time.Now())
			}
			callerChan <- rpcResp
		default: // Raft is shutting down and sent no response
		}
	})
}
