package cluster

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/storage/entry"
)

// fsmAdapter sits between Raft and the application's state machine. Entries normally reach it from Raft. After a
// restart, the node also replays committed entries itself (see replay.go), so the state machine can be ahead of Raft.
// The adapter therefore tracks both positions, and skips the entries that Raft passes to it a second time.

// StateMachine is the state that a [Node] replicates.
type StateMachine interface {
	raft.FSM
	// AppliedIndex returns the index of the last applied entry. It shows which entries a restored snapshot includes, so
	// that a Barrier call after a restore need not wait for the next entry.
	AppliedIndex() uint64
	// Progress returns a counter that increases as long as the state machine makes progress. It keeps the watchdog from
	// mistaking a slow entry for a hang.
	Progress() uint64
	// SnapshotSize returns the size of the last snapshot in bytes. The node takes snapshots less often as they grow.
	SnapshotSize() int64
}

// fsmAdapter wraps the state machine for Raft. It tracks the applied index, and counts the bytes applied since the last
// snapshot. If an entry can't be applied, it halts and rejects all further entries.
type fsmAdapter struct {
	inner              StateMachine
	onFailure          func(error)
	calls              stuckCallMonitor // lets the watchdog detect a hung state machine
	bytesSinceSnapshot atomic.Int64

	// applyMu guards stateIndex and raftIndex. It is held while an entry is applied, which can take long.
	applyMu sync.Mutex
	// stateIndex is the index of the last entry that the state machine has applied.
	stateIndex uint64
	// raftIndex is the index of the last entry that Raft passed to Apply. It can be less than stateIndex after startup
	// (see replay.go).
	raftIndex uint64
	// lastCommandIndex is the index of the last applied entry that contained commands.
	lastCommandIndex atomic.Uint64
	// lastEntry is the last entry that was applied from the log, or nil.
	lastEntry atomic.Pointer[logPosition]

	advanced *changeNotifier // notified when the applied index increases

	mu             sync.Mutex // guards the fields below
	lastAppendedAt time.Time  // when a leader appended the last applied entry
	haltErr        error      // why the state machine halted, or nil
	// applied is the highest index that was ever applied. Unlike stateIndex, it can be read without waiting for
	// applyMu.
	applied uint64
}

// applyResult is the outcome of applying one log entry. Raft passes it from fsmAdapter.Apply back to the proposer.
type applyResult struct {
	term    uint64
	results []any // one for each command in the entry
	err     error
}

func newFSMAdapter(inner StateMachine, onFailure func(error)) *fsmAdapter {
	return &fsmAdapter{inner: inner, onFailure: onFailure, advanced: newChangeNotifier()}
}

// Apply implements raft.FSM.
func (a *fsmAdapter) Apply(log *raft.Log) any {
	endCall := a.calls.trackCall()
	defer endCall()
	a.applyMu.Lock()
	defer a.applyMu.Unlock()
	a.raftIndex = log.Index
	a.bytesSinceSnapshot.Add(int64(len(log.Data)))

	// Skip an entry that was already replayed at startup. No proposer is waiting for its results.
	if log.Index <= a.stateIndex {
		return applyResult{term: log.Term}
	}
	return a.applyLocked(log)
}

// applyLocked applies the next entry, and halts the state machine if that fails. a.applyMu must be held.
func (a *fsmAdapter) applyLocked(log *raft.Log) applyResult {
	if err := a.haltCause(); err != nil {
		return applyResult{term: log.Term, err: err}
	}
	results, err := a.applyAndCheckResultCount(log)
	if err != nil {
		err = fmt.Errorf("%w: entry %d: %w", ErrHalted, log.Index, err)
		a.halt(err)
		return applyResult{term: log.Term, err: err}
	}

	a.stateIndex = log.Index
	a.lastEntry.Store(&logPosition{log.Index, log.Term})
	if len(results) > 0 {
		a.lastCommandIndex.Store(log.Index)
	}
	a.advanceAppliedIndex(log.Index)
	a.advanceLastAppendTime(log.AppendedAt)
	return applyResult{term: log.Term, results: results}
}

// applyAndCheckResultCount passes an entry to the state machine, and checks that it returns one result per command.
// With a wrong count, a caller could receive the result of another command.
func (a *fsmAdapter) applyAndCheckResultCount(log *raft.Log) ([]any, error) {
	switch results := a.inner.Apply(log).(type) {
	case error: // the state machine could not apply the entry
		return nil, results
	case []any:
		cmds, err := entry.SplitCommands(log.Data)
		if err == nil && len(cmds) != len(results) {
			err = fmt.Errorf("%d results for %d commands", len(results), len(cmds))
		}
		return results, err
	default:
		return nil, fmt.Errorf("result of type %T", results)
	}
}

// Snapshot implements raft.FSM.
func (a *fsmAdapter) Snapshot() (raft.FSMSnapshot, error) {
	// A halted state machine lacks entries that Raft considers applied.
	if err := a.haltCause(); err != nil {
		return nil, err
	}

	a.applyMu.Lock()
	defer a.applyMu.Unlock()
	// While the state machine is ahead of Raft, Raft would label the snapshot with an index older than its contents.
	if a.raftIndex < a.stateIndex {
		return nil, raft.ErrNothingNewToSnapshot
	}
	a.bytesSinceSnapshot.Store(0)
	return a.inner.Snapshot()
}

// Restore implements raft.FSM.
func (a *fsmAdapter) Restore(r io.ReadCloser) error {
	if err := a.haltCause(); err != nil {
		return err
	}
	a.applyMu.Lock()
	defer a.applyMu.Unlock()
	if err := a.inner.Restore(r); err != nil {
		return err
	}
	a.bytesSinceSnapshot.Store(0)

	previousIndex := a.stateIndex
	a.stateIndex = a.inner.AppliedIndex()
	// Normally the snapshot advances the state, and Raft continues from there. Otherwise the state machine has kept a
	// state newer than the snapshot, and Raft still has to catch up with it.
	a.raftIndex = 0
	if a.stateIndex > previousIndex {
		a.raftIndex = a.stateIndex
	}
	a.advanceAppliedIndex(a.stateIndex)
	return nil
}

// madeProgress reports whether the state machine's progress counter differs from *lastCount. It stores the current
// value in *lastCount for the next call.
func (a *fsmAdapter) madeProgress(lastCount *uint64) bool {
	before := *lastCount
	*lastCount = a.inner.Progress()
	return *lastCount != before
}

func (a *fsmAdapter) haltCause() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.haltErr
}

func (a *fsmAdapter) halt(err error) {
	a.mu.Lock()
	a.haltErr = err
	a.mu.Unlock()
	a.onFailure(err)
}

func (a *fsmAdapter) advanceAppliedIndex(index uint64) {
	a.mu.Lock()
	a.applied = max(a.applied, index)
	a.mu.Unlock()
	a.advanced.notify()
}

// appliedIndex returns the index of the last entry that the state machine has applied.
func (a *fsmAdapter) appliedIndex() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.applied
}

func (a *fsmAdapter) advanceLastAppendTime(at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at.After(a.lastAppendedAt) {
		a.lastAppendedAt = at
	}
}

// lastAppliedEntryTime returns when the leader wrote the last entry that this node has applied. It returns the zero
// time if that is unknown.
func (a *fsmAdapter) lastAppliedEntryTime() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lastAppendedAt
}

// waitApplied waits until this node has applied the entry at index.
func (a *fsmAdapter) waitApplied(ctx context.Context, index uint64) error {
	for {
		advanced := a.advanced.changed()
		if a.appliedIndex() >= index {
			return nil
		}
		if err := a.haltCause(); err != nil {
			return err
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return fmt.Errorf("wait for entry %d: %w", index, ctx.Err())
		}
	}
}
