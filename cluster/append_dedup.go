package cluster

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// maxRedundantAppendDelay is the longest time that a redundant AppendEntries request is delayed. The request is then
// sent anyway, in case the follower missed something.
const maxRedundantAppendDelay = time.Second

// idleAppendEntriesDelayer delays AppendEntries requests that contain nothing new for the follower. Raft sends such a
// request every commitTimeout, so that followers learn of commits quickly. Without the delay, these requests would be
// most of an idle cluster's work.
//
// If a new entry is stored during the delay, it is added to the request, which is then sent at once.
type idleAppendEntriesDelayer struct {
	store *checksumStore
	gate  *unreachableFollowerGate
	// transferring reports whether a leadership transfer is in progress. Requests must not be delayed then, because the
	// transfer waits for their responses.
	transferring func() bool

	mu    sync.Mutex // guards acked
	acked map[raft.ServerID]followerLogPosition
}

// followerLogPosition is the term, last index and commit index that a follower has received from the leader.
type followerLogPosition struct{ term, last, commit uint64 }

func followerLogPositionAfter(args *raft.AppendEntriesRequest) followerLogPosition {
	return followerLogPosition{args.Term, args.PrevLogEntry + uint64(len(args.Entries)), args.LeaderCommitIndex}
}

// recordResult records the follower's log position if the follower accepted the request. If the request failed or was
// rejected, it forgets the position, because an unreachable follower may have restarted.
func (d *idleAppendEntriesDelayer) recordResult(id raft.ServerID, args *raft.AppendEntriesRequest, accepted bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if accepted {
		d.acked[id] = followerLogPositionAfter(args)
		return
	}
	delete(d.acked, id)
}

// mustSendNow reports whether an AppendEntries request must be sent without delay. A request may be delayed only if all
// of the following hold:
//   - It has no entries.
//   - It repeats the position that the follower has already acknowledged.
//   - All entries that precede it are committed.
//   - No leadership transfer is in progress.
func (d *idleAppendEntriesDelayer) mustSendNow(id raft.ServerID, args *raft.AppendEntriesRequest) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.transferring() || len(args.Entries) > 0 || args.LeaderCommitIndex < args.PrevLogEntry ||
		d.acked[id] != followerLogPositionAfter(args)
}

// waitForEntries waits up to maxRedundantAppendDelay for new log entries, and adds them to the request. It fails if
// this node is closing or no longer leads the follower.
func (d *idleAppendEntriesDelayer) waitForEntries(id raft.ServerID, args *raft.AppendEntriesRequest) error {
	timer := time.NewTimer(maxRedundantAppendDelay)
	defer timer.Stop()
	for keepWaiting := true; keepWaiting; {
		appended := d.store.appended.changed()
		changed := d.gate.changed()
		if d.transferring() || len(d.cachedEntriesAfter(args)) > 0 {
			break
		}
		select {
		case <-appended:
		case <-changed:
			keepWaiting = d.gate.isLeaderOf(string(id), args.Term)
		case <-timer.C:
			keepWaiting = false
		case <-d.gate.closing:
			return ErrClosed
		}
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

// cachedEntriesAfter returns the cached log entries that follow args.PrevLogEntry. It stops at an entry from a term
// other than args.Term, because another leader may have written that entry.
func (d *idleAppendEntriesDelayer) cachedEntriesAfter(args *raft.AppendEntriesRequest) (entries []*raft.Log) {
	for index := args.PrevLogEntry + 1; len(entries) < maxAppendEntries; index++ {
		log := new(raft.Log)
		if !d.store.cache.get(index, log) || log.Term != args.Term {
			break
		}
		entries = append(entries, log)
	}
	return entries
}
