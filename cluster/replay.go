package cluster

import (
	"context"

	"github.com/hashicorp/raft"
)

// After a restart, Raft applies no entries until a leader sends the commit index. A node that comes up alone after a
// power failure would show only the state of its last snapshot, or none. So the node itself replays the entries that
// are certainly committed, and skips them when Raft applies them later.
//
// The log shows which entries these are. A leader proposes an entry only while fewer than maxEntriesInFlight others are
// pending, so all command entries of a term are committed except possibly the last maxEntriesInFlight. To cover those
// too, the node saves its applied index whenever no new entries arrive.

// committedIndexKey is the key in Raft's stable store for the index of an entry that is known to be committed.
const committedIndexKey = "Committed"

// replayCommittedEntries applies, at startup, the log entries that are certainly committed. Raft itself would apply
// nothing until a leader sends the commit index. A node that is its cluster's only voter does not need the replay,
// because it becomes the leader immediately.
func (n *Node) replayCommittedEntries(ctx context.Context) {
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
	var log raft.Log
	if commitIndex > 0 && n.store.readLog(commitIndex, &log) == nil {
		n.fsmAdapter.advanceLastAppendTime(log.AppendedAt)
	}
}

// highestKnownCommittedIndex returns the highest log index that this node's own store proves to be committed, or 0 if
// there is none. It reads only the entries from firstIndex to lastIndex.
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

// setRestoredIndex records that the state restored at startup includes all entries up to the given index.
func (a *fsmAdapter) setRestoredIndex(index uint64) {
	a.applyMu.Lock()
	defer a.applyMu.Unlock()
	a.stateIndex = max(a.stateIndex, index)
}

// commitIndexSaver saves the index of the last applied entry in the stable store. After a restart, this index shows how
// much of the log is committed and safe to replay. The log alone can't show whether its newest entries are committed.
type commitIndexSaver struct {
	lastSeen, saved uint64
}

// saveIfIdle saves the applied index if it has not changed since the previous call. Call it every Timings.Tick.
func (s *commitIndexSaver) saveIfIdle(n *Node) {
	applied := n.fsmAdapter.appliedIndex()
	idle := applied == s.lastSeen
	s.lastSeen = applied
	if idle {
		s.save(n, applied)
	}
}

// save writes the applied index to the stable store. It does nothing if no command was applied since the last write, or
// if the node has failed.
func (s *commitIndexSaver) save(n *Node, applied uint64) {
	if n.fsmAdapter.lastCommandIndex.Load() <= s.saved || n.fatalError() != nil {
		return
	}
	err := n.store.runInOwnGoroutine(func() error { return n.store.SetUint64([]byte(committedIndexKey), applied) })
	if err == nil {
		s.saved = applied
	}
}
