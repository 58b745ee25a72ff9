package cluster

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft sends each follower an AppendEntries request every commitTimeout (10 ms), so that followers learn of commits
// quickly. In an idle cluster these requests contain nothing new, yet they would be most of the work. So the leader
// remembers what each follower has acknowledged, and holds back a request that only repeats it. If a new entry is
// stored in the meantime, the leader adds it to the waiting request and sends that at once.

// maxRedundantAppendDelay is the longest time that the leader holds back an AppendEntries request with nothing new in
// it. The request is then sent anyway, in case the follower missed something.
const maxRedundantAppendDelay = 3 * time.Second

// commitDelaysPerTrip divides the round-trip time into the delay of a request that has only a new commit index. One
// commit often leads to the next entry, which would otherwise wait a whole round trip for that request's response.
const commitDelaysPerTrip = 8

// idleAppendEntriesDelayer delays AppendEntries requests that contain nothing new for the follower. This saves most of
// an idle cluster's work.
type idleAppendEntriesDelayer struct {
	store *checksumStore
	gate  *unreachableFollowerGate // used here only to learn of leader changes and of the node closing
	// transferring reports whether a leadership transfer is in progress. Requests must not be delayed then, because the
	// transfer waits for their responses.
	transferring func() bool

	mu    sync.Mutex // guards acked
	acked map[raft.ServerID]followerLogPosition
}

// followerLogPosition is the term, last index and commit index that a follower has received from the leader.
type followerLogPosition struct{ term, last, commit uint64 }

// recordAccepted records the log position of a follower that has accepted the request.
func (d *idleAppendEntriesDelayer) recordAccepted(id raft.ServerID, args *raft.AppendEntriesRequest) {
	d.mu.Lock()
	defer d.mu.Unlock()
	last := args.PrevLogEntry + uint64(len(args.Entries))
	d.acked[id] = followerLogPosition{term: args.Term, last: last, commit: args.LeaderCommitIndex}
}

// forgetPosition forgets a follower's log position, so that the next request to that follower is sent without delay.
// Call it when a request fails or is rejected, because the follower may have restarted.
func (d *idleAppendEntriesDelayer) forgetPosition(id raft.ServerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.acked, id)
}

// maxDelay returns how long an AppendEntries request may wait for new entries, or 0 if it must be sent at once.
func (d *idleAppendEntriesDelayer) maxDelay(
	id raft.ServerID, args *raft.AppendEntriesRequest, roundTrip time.Duration,
) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	acked := d.acked[id]
	if d.transferring() || len(args.Entries) > 0 || acked.term != args.Term || acked.last != args.PrevLogEntry {
		return 0
	}
	if acked.commit == args.LeaderCommitIndex && acked.commit >= acked.last {
		return maxRedundantAppendDelay
	}
	return roundTrip / commitDelaysPerTrip
}

// waitForEntries waits up to limit for new log entries, and adds them to the request. It fails if this node is closing
// or is no longer the follower's leader.
func (d *idleAppendEntriesDelayer) waitForEntries(
	id raft.ServerID, args *raft.AppendEntriesRequest, limit time.Duration,
) error {
	if err := d.delay(id, args, limit); err != nil {
		return err
	}
	entries := d.cachedEntriesAfter(args)
	// Check leadership after reading the entries. If this node is still the leader, no other leader can have written
	// them.
	if !d.gate.isLeaderOf(string(id), args.Term) {
		return fmt.Errorf("send to %s in term %d: %w", id, args.Term, ErrNotLeader)
	}
	args.Entries = entries
	return nil
}

// delay holds back an empty AppendEntries request for up to limit. It returns early if new log entries arrive, or if
// leadership is lost or being transferred. It returns ErrClosed if the node is closing.
func (d *idleAppendEntriesDelayer) delay(id raft.ServerID, args *raft.AppendEntriesRequest, limit time.Duration) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		// Get the channels before the check, so that no change is missed.
		appended := d.store.appended.changed()
		leaderChanged := d.gate.leaderChanged()
		if d.transferring() || len(d.cachedEntriesAfter(args)) > 0 {
			return nil
		}

		select {
		case <-appended:
		case <-leaderChanged:
			if !d.gate.isLeaderOf(string(id), args.Term) {
				return nil // waitForEntries checks again, and returns the error
			}
		case <-timer.C:
			return nil
		case <-d.gate.closing:
			return ErrClosed
		}
	}
}

// cachedEntriesAfter returns the cached log entries that can be added to an empty AppendEntries request. They follow
// args.PrevLogEntry and belong to the request's term.
func (d *idleAppendEntriesDelayer) cachedEntriesAfter(args *raft.AppendEntriesRequest) (entries []*raft.Log) {
	for index := args.PrevLogEntry + 1; len(entries) < maxAppendEntries; index++ {
		log := new(raft.Log)
		// An entry from another term may have been written by another leader.
		if !d.store.cache.get(index, log) || log.Term != args.Term {
			break
		}
		entries = append(entries, log)
	}
	return entries
}
