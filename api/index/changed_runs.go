package index

import "sync"

// maxChangedRuns limits how many changed runs are tracked one by one. If more change, all runs count as changed.
const maxChangedRuns = 100_000

// ChangeTracker records which runs have changed in the replicated state. An [Index] uses it to update only the
// summaries that these runs affect.
type ChangeTracker struct {
	mu         sync.Mutex          // guards what follows
	advanced   *sync.Cond          // signaled when index may have grown
	index      uint64              // index of the newest Raft log entry that was applied
	lastChange uint64              // index of the newest entry that changed something
	changed    chan struct{}       // closed at the next change; nil if there are no waiters
	runs       map[uint64]struct{} // numbers of the runs that changed since the last takeChanges
	all        bool                // any run may have changed; runs is then empty
}

// NewChangeTracker returns a ChangeTracker in which all runs count as changed, because no summaries exist yet.
func NewChangeTracker() *ChangeTracker {
	t := &ChangeTracker{runs: map[uint64]struct{}{}, all: true}
	t.advanced = sync.NewCond(&t.mu)
	return t
}

// Record notes the runs that one Raft log entry changed. If allChanged is true, any run may have changed.
//
// It must be called after each entry is applied, in log order. Its cost is proportional to len(runs).
func (t *ChangeTracker) Record(index uint64, runs []uint64, allChanged bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, num := range runs {
		t.runs[num] = struct{}{}
	}
	if allChanged || len(t.runs) > maxChangedRuns {
		t.all = true
	}
	if t.all {
		clear(t.runs)
	}

	t.index = max(t.index, index)
	t.lastChange = index
	t.advanced.Broadcast()
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// Advance records that the Raft log entry with the given index was applied, but changed nothing. An example is the
// empty entry that a consistent read adds to the log.
func (t *ChangeTracker) Advance(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.index = max(t.index, index)
	t.advanced.Broadcast()
}

// LastChange returns the index of the newest Raft log entry that changed the state. It also returns a channel that is
// closed at the next change.
func (t *ChangeTracker) LastChange() (index uint64, next <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.changed == nil {
		t.changed = make(chan struct{})
	}
	return t.lastChange, t.changed
}

// takeChanges returns the set of changed runs, and resets that set. It first waits until the tracker has reached the
// given Raft log index. If the "all" result is true, the caller must assume that every run has changed.
func (t *ChangeTracker) takeChanges(index uint64) (runs map[uint64]struct{}, all bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	// A reader can see an entry's effect shortly before the tracker records the entry.
	for t.index < index {
		t.advanced.Wait()
	}

	runs, all = t.runs, t.all
	t.runs, t.all = map[uint64]struct{}{}, false
	return runs, all
}
