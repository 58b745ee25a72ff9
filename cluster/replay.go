package cluster

import (
	"context"

	"github.com/hashicorp/raft"
)

// After a restart, Raft applies no entries until a leader sends the commit index. A node that comes up alone after a
// power failure would show only the state of its last snapshot, or none. So the node itself replays the entries that
// are certainly committed, and skips them when Raft applies them later.
//
// There are two ways to know that an entry is committed:
//   - A leader never has more than maxEntriesInFlight uncommitted command entries. So in each term, all but the last
//     maxEntriesInFlight are committed.
//   - Whenever the node is idle, it saves the index of the last entry that it has applied. This covers the newest
//     entries too.

// committedIndexKey is the key in Raft's stable store for the index of an entry that is known to be committed.
const committedIndexKey = "Committed"

// replayCommittedEntries applies, at startup, the log entries that are certainly committed. Raft itself would apply
// nothing until it hears from a leader.
func (n *Node) replayCommittedEntries(ctx context.Context) {
	// n.replayFrom is the first entry after the restored snapshot.
	commitIndex := n.store.highestKnownCommittedIndex(n.replayFrom, n.raft.LastIndex())
	for index := n.replayFrom; index <= commitIndex; index++ {
		if ctx.Err() != nil || n.fatalError() != nil {
			break
		}
		var log raft.Log
		if err := n.store.readLog(index, &log); err != nil {
			return
		}
		if log.Type == raft.LogCommand {
			n.fsmAdapter.applyIfNotYetApplied(&log)
		}
	}

	// Record how recent the state is, even if the snapshot already included every committed entry.
	var log raft.Log
	if commitIndex > 0 && n.store.readLog(commitIndex, &log) == nil {
		n.fsmAdapter.advanceLastAppendTime(log.AppendedAt)
	}
}

// highestKnownCommittedIndex returns the highest log index that is certainly committed, or 0 if there is none. It uses
// only this node's store, and reads only the entries from firstIndex to lastIndex.
func (s *checksumStore) highestKnownCommittedIndex(firstIndex, lastIndex uint64) uint64 {
	saved, err := s.GetUint64([]byte(committedIndexKey))
	if err != nil || saved > lastIndex { // no index was saved, or the log was truncated
		saved = 0
	}

	// Search backward for a later entry that must be committed. That is true of a command entry if maxEntriesInFlight
	// more command entries follow it in the same term.
	lowestIndex := max(firstIndex, saved+1)
	var term uint64
	commandsInTerm := 0
	for index := lastIndex; index >= lowestIndex; index-- {
		var log raft.Log
		if s.readLog(index, &log) != nil {
			break
		}
		if log.Term != term {
			term = log.Term
			commandsInTerm = 0
		}
		if log.Type == raft.LogCommand {
			commandsInTerm++
			if commandsInTerm > maxEntriesInFlight {
				return index
			}
		}
	}
	return saved
}

// applyIfNotYetApplied applies an entry, unless it was already applied.
func (a *fsmAdapter) applyIfNotYetApplied(log *raft.Log) {
	defer a.calls.trackCall()()
	a.applyMu.Lock()
	defer a.applyMu.Unlock()
	if log.Index > a.stateIndex {
		a.applyLocked(log)
	}
}

// setRestoredIndex records that the snapshot restored at startup includes all entries up to index.
func (a *fsmAdapter) setRestoredIndex(index uint64) {
	a.applyMu.Lock()
	defer a.applyMu.Unlock()
	a.stateIndex = max(a.stateIndex, index)
}

// commitIndexSaver saves the index of the last applied entry to disk. After a restart, that index tells the node how
// much of its log is committed and safe to replay.
type commitIndexSaver struct {
	lastSeen uint64 // the applied index at the previous call of saveIfIdle
	saved    uint64 // the index that was last written
}

// saveIfIdle saves the applied index if it has not changed since the previous call. Call it every Timings.WatchdogTick.
// On a slow disk, a busy node applies nothing for long too, so the last write must also be a few write times ago.
func (s *commitIndexSaver) saveIfIdle(n *Node) {
	applied := n.fsmAdapter.appliedIndex()
	idle := applied == s.lastSeen
	s.lastSeen = applied
	if idle && n.store.isIdle() {
		s.save(n, applied)
	}
}

// save writes the applied index to the stable store. It does nothing if no command was applied since the last write, or
// if the node has failed.
func (s *commitIndexSaver) save(n *Node, applied uint64) {
	if n.fsmAdapter.lastCommandIndex.Load() <= s.saved || n.fatalError() != nil {
		return
	}
	// The write needs its own goroutine, because the store calls runtime.Goexit if it fails.
	err := n.store.runInOwnGoroutine(func() error { return n.store.SetUint64([]byte(committedIndexKey), applied) })
	if err == nil {
		s.saved = applied
	}
}
