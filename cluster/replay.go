package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// After a restart, Raft applies no entries until a leader sends the commit index. A node that comes up alone after a
// power failure would show only the state of its last snapshot, or none. So the node itself replays the entries that
// are certainly committed, and skips them when Raft applies them later.
//
// The log shows which entries these are. A leader proposes an entry only while fewer than maxInFlight others are
// pending, so all command entries of a term are committed except possibly the last maxInFlight. To cover those too, the
// node saves its applied index whenever no new entries arrive.

// keyCommitted is the stable store key for the index of an entry that is known to be committed.
const keyCommitted = "Committed"

// provenCommitIndex returns the highest index up to last that is certainly committed, or 0 if there is none. It does
// not read entries before first.
func (s *checksumStore) provenCommitIndex(first, last uint64) uint64 {
	saved, err := s.GetUint64([]byte(keyCommitted))
	if err != nil || saved > last { // no index was saved, or the log was truncated
		saved = 0
	}
	var term uint64
	commands := 0
	for index := last; index >= max(first, saved+1); index-- {
		var log raft.Log
		if s.readLog(index, &log) != nil {
			break
		}
		if log.Term != term {
			term, commands = log.Term, 0
		}
		if log.Type == raft.LogCommand {
			commands++
			if commands > maxInFlight {
				return index
			}
		}
	}
	return saved
}

// replayCommitted applies the entries that are certainly committed. A sole voter does not need this, because it becomes
// the leader immediately.
func (n *Node) replayCommitted(ctx context.Context) {
	commitIndex := n.store.provenCommitIndex(n.replayFrom, n.raft.LastIndex())
	for index := n.replayFrom; index <= commitIndex && ctx.Err() == nil && n.failure() == nil; index++ {
		var log raft.Log
		if err := n.store.readLog(index, &log); err != nil {
			return
		}
		if log.Type == raft.LogCommand {
			n.fsmAdapter.replay(&log)
		}
	}
	var log raft.Log
	if commitIndex > 0 && n.store.readLog(commitIndex, &log) == nil {
		n.fsmAdapter.advanceAsOf(log.AppendedAt)
	}
}

// replay applies an entry, unless it was already applied.
func (a *fsmAdapter) replay(log *raft.Log) {
	defer a.calls.begin()()
	a.applyMu.Lock()
	defer a.applyMu.Unlock()
	if log.Index > a.stateIndex {
		a.applyLocked(log)
	}
}

// setStartIndex records that the state restored at startup includes all entries up to index.
func (a *fsmAdapter) setStartIndex(index uint64) {
	a.applyMu.Lock()
	defer a.applyMu.Unlock()
	a.stateIndex = max(a.stateIndex, index)
}

func (a *fsmAdapter) advanceAsOf(at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at.After(a.asOf) {
		a.asOf = at
	}
}

// asOfTime returns when a leader appended the last applied entry, or the zero time if that is unknown.
func (a *fsmAdapter) asOfTime() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.asOf
}

// commitIndexSaver saves the applied index in the stable store, so that a restart can also replay the newest entries,
// which no later entry proves to be committed.
type commitIndexSaver struct {
	lastSeen, saved uint64
}

// maybeSave is called every Timings.Tick. It saves the applied index if commands were applied since the last save, and
// the index has not changed since the previous call. If stopping is true, it does not wait for the index to stop
// changing.
func (s *commitIndexSaver) maybeSave(n *Node, stopping bool) {
	applied := n.fsmAdapter.appliedIndex()
	lastCommand := n.fsmAdapter.lastCommandIndex.Load()
	idle := applied == s.lastSeen || stopping
	s.lastSeen = applied
	if !idle || lastCommand <= s.saved || n.failure() != nil {
		return
	}
	err := n.store.runIsolated(func() error { return n.store.SetUint64([]byte(keyCommitted), applied) })
	if err == nil {
		s.saved = applied
	}
}
