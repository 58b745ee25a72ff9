package cluster

import (
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// Raft sends its messages through the transport in this file, which differs from Raft's own in these ways:
//
//   - It requests no votes until a member has connected to this node (see address_change.go).
//   - It delays AppendEntries requests that contain no entries (see append_dedup.go).
//   - It holds back requests to a follower that is down, until the follower responds again (see follower_gate.go).
//   - It limits the size of an AppendEntries request.
//   - It checks incoming requests against this node's log (see rollback_guard.go), and corrects their commit index.
//   - It sends fewer heartbeats than Raft asks for, but repeats one whose response is late.
//   - It records when heartbeats are accepted (see leader_contact.go).

// transport wraps Raft's network transport. It holds back requests that are unsafe or unnecessary, and records the
// heartbeats that this node exchanges.
type transport struct {
	*raft.NetworkTransport
	store      *checksumStore
	contact    *leaderContactTracker
	gate       *unreachableFollowerGate
	addrState  *addressConfirmationState
	delayer    *idleAppendEntriesDelayer
	heartbeats heartbeatAcks
	roundTrips rttTracker
	screened   chan raft.RPC
	// transfers tracks the requests that a follower needs to catch up. Commits may have to wait for them.
	transfers stuckCallMonitor

	minHeartbeatInterval time.Duration
	openedAt             time.Time // the start of the first heartbeat interval
}

// heartbeatsPerTimeout limits how many heartbeats a follower gets per heartbeat timeout (Timings.Heartbeat). Without
// the limit, Raft would send about seven, and an idle cluster would spend most of its effort on heartbeats.
const heartbeatsPerTimeout = 3

const (
	// maxHeartbeatCopies limits how often one heartbeat is sent while no response has arrived.
	maxHeartbeatCopies = 5
	// copiesPerInterval is how many copies of a heartbeat are sent in the time between two heartbeats.
	copiesPerInterval = 3
)

// RequestVote implements raft.Transport. It keeps a node that runs on a copied data directory from requesting votes.
func (t *transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	// The other members dial only the real node. Until one of them has connected, this process could be a copy.
	if !t.addrState.reachedByPeer.Load() {
		return errNotReachedByPeer
	}
	if err := t.NetworkTransport.RequestVote(id, target, args, resp); err == nil {
		return nil
	}
	// The voter may still be storing its vote. It then returns the same answer to a second request.
	return t.NetworkTransport.RequestVote(id, target, args, resp)
}

// AppendEntries implements raft.Transport. It may delay a request without entries, or one for a follower that is down.
func (t *transport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if isHeartbeat(args) {
		return t.sendHeartbeat(id, target, args, resp)
	}
	if limit := t.delayer.maxDelay(id, args, t.roundTrips.median(string(id))); limit > 0 {
		if err := t.delayer.waitForEntries(id, args, limit); err != nil {
			return err
		}
	}

	// After a failure, send only one entry, and don't count that as progress. The link may be dropping large packets.
	hasFailed := t.gate.hasLastRequestFailed(id)
	args.Entries = firstEntries(args.Entries, maxAppendBytes)
	if hasFailed {
		args.Entries = firstEntries(args.Entries, 0)
	}
	t.addPreviousTime(args)

	// The gate waits while the follower is down, and marks it as down if the request fails.
	err := t.gate.send(id, args.Term, func() error {
		if len(args.Entries) > 0 && !hasFailed {
			defer t.transfers.trackCall()()
		}
		return t.NetworkTransport.AppendEntries(id, target, args, resp)
	})
	// The delayer needs the follower's log position to recognize the next request that has nothing new.
	if err == nil && resp.Success && resp.Term == args.Term {
		t.delayer.recordAccepted(id, args)
	} else {
		t.delayer.forgetPosition(id)
	}
	return err
}

// firstEntries returns as many of the entries as fit in maxBytes, but at least one. Raft sends the rest next.
func firstEntries(entries []*raft.Log, maxBytes int) []*raft.Log {
	for i, entry := range entries {
		maxBytes -= len(entry.Data)
		if maxBytes < 0 {
			return entries[:max(i, 1)]
		}
	}
	return entries
}

// limitCommitIndex keeps a request from committing entries beyond its own last one. The Raft library would commit up to
// the end of the follower's log, where a deposed leader's entries may still wait to be overwritten.
func limitCommitIndex(request any) {
	if req, ok := request.(*raft.AppendEntriesRequest); ok {
		req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	}
}

// sendHeartbeat sends a heartbeat to a follower, and records its round-trip time and whether it was acknowledged.
func (t *transport) sendHeartbeat(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	// A follower gets one acknowledged heartbeat in each interval. All followers share the intervals, so an idle leader
	// wakes up once for all of them. Failed heartbeats cause no wait, so the leader soon notices a follower's return.
	elapsed := time.Since(t.openedAt) % t.minHeartbeatInterval
	if time.Since(t.heartbeats.lastSentAt(id)) <= elapsed {
		select {
		case <-time.After(t.minHeartbeatInterval - elapsed):
		case <-t.gate.closing:
			return ErrClosed
		}
	}

	sentAt := time.Now()
	if err := t.sendUntilAnswered(id, target, *args, resp); err != nil {
		t.delayer.forgetPosition(id)
		return err
	}

	t.roundTrips.record(string(id), time.Since(sentAt))
	t.gate.markUp(id)
	if resp.Success {
		t.heartbeats.record(id, sentAt)
	}
	return nil
}

// sendUntilAnswered sends copies of a heartbeat, each on its own connection, and takes the first response. A lost
// packet stalls its connection for about as long as the leader's lease lasts.
func (t *transport) sendUntilAnswered(
	id raft.ServerID, target raft.ServerAddress, args raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	type result struct {
		resp raft.AppendEntriesResponse
		err  error
	}
	results := make(chan result, maxHeartbeatCopies)
	send := func() {
		var r result
		r.err = t.NetworkTransport.AppendEntries(id, target, &args, &r.resp)
		results <- r
	}
	ticker := time.NewTicker(t.minHeartbeatInterval / copiesPerInterval)
	defer ticker.Stop()

	go send()
	for sent, failed := 1, 0; ; {
		select {
		case <-ticker.C:
			go send()
			sent++
			if sent == maxHeartbeatCopies {
				ticker.Stop()
			}
		case r := <-results:
			failed++
			if r.err == nil || failed == sent {
				*resp = r.resp
				return r.err
			}
		}
	}
}

// isHeartbeat reports whether args is a heartbeat, using the same test as Raft's NetworkTransport.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return args.Term != 0 && args.PrevLogEntry == 0 && args.PrevLogTerm == 0 && len(args.Entries) == 0 &&
		args.LeaderCommitIndex == 0
}

// InstallSnapshot implements raft.Transport. If the follower is down, it first waits for the follower to come back.
func (t *transport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	return t.gate.send(id, args.Term, func() error {
		defer t.transfers.trackCall()()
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
