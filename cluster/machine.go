package cluster

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/entry"
)

// AppliedIndexer is what a state machine may offer so that a barrier on a follower that was just fed by a snapshot need not
// wait for the next entry: the index of the last entry in its state.
type AppliedIndexer interface {
	AppliedIndex() uint64
}

// Worker is what a state machine may offer that has entries which take longer than the watchdog waits: a number that grows while it
// works on one.
type Worker interface {
	Worked() uint64
}

// Sized is what a state machine may offer whose snapshots can be large: the bytes of the last one.
type Sized interface {
	SnapshotSize() int64
}

// machine stands between Raft and the state machine: it says how far entries were applied, counts their bytes for the
// next snapshot and keeps a halted state machine from going on.
type machine struct {
	inner raft.FSM
	fail  func(error)
	busy  monitor
	bytes atomic.Int64 // applied since the last snapshot

	order   sync.Mutex    // held over each entry, which may take long; guards at and asked
	at      uint64        // the last entry that was applied
	asked   uint64        // the last one that Raft wanted applied: less than at after a start (see replay.go)
	content atomic.Uint64 // the last one that held commands

	moved *watch // notified when applied grows

	mu      sync.Mutex // guards what follows
	asOf    time.Time  // when a leader made the entry that was applied last
	halted  error
	applied uint64
}

// applied is what machine.Apply hands to the proposer.
type applied struct {
	term    uint64
	results []any
	err     error
}

func newMachine(inner raft.FSM, fail func(error)) *machine {
	return &machine{inner: inner, fail: fail, moved: newWatch()}
}

// Apply implements raft.FSM.
func (m *machine) Apply(log *raft.Log) any {
	defer m.busy.begin()()
	m.order.Lock()
	defer m.order.Unlock()
	m.asked = log.Index
	m.bytes.Add(int64(len(log.Data)))
	if log.Index <= m.at { // replayed before Raft knew that it is committed; nobody waits for its results
		return applied{term: log.Term}
	}
	return m.next(log)
}

// next applies an entry that follows the last one. m.order must be held.
func (m *machine) next(log *raft.Log) applied {
	if err := m.haltedErr(); err != nil {
		return applied{term: log.Term, err: err}
	}
	results, err := m.apply(log)
	if err != nil {
		err = fmt.Errorf("%w: entry %d: %w", ErrHalted, log.Index, err)
		m.halt(err)
		return applied{term: log.Term, err: err}
	}
	if m.at = log.Index; len(results) > 0 {
		m.content.Store(log.Index)
	}
	m.advance(log.Index)
	m.sayAsOf(log.AppendedAt)
	return applied{term: log.Term, results: results}
}

// apply checks what the state machine returns against what the entry holds: a result in the wrong place would be
// somebody else's.
func (m *machine) apply(log *raft.Log) ([]any, error) {
	switch results := m.inner.Apply(log).(type) {
	case error:
		return nil, results
	case []any:
		cmds, err := entry.Split(log.Data)
		if err == nil && len(cmds) != len(results) {
			err = fmt.Errorf("%d results for %d commands", len(results), len(cmds))
		}
		return results, err
	default:
		return nil, fmt.Errorf("result of type %T", results)
	}
}

// Snapshot implements raft.FSM. A halted state lacks entries that Raft counts as applied, so it is never saved.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	if err := m.haltedErr(); err != nil {
		return nil, err
	}
	m.order.Lock()
	defer m.order.Unlock()
	if m.asked < m.at { // Raft would take the snapshot for an older one
		return nil, raft.ErrNothingNewToSnapshot
	}
	m.bytes.Store(0)
	return m.inner.Snapshot()
}

// Restore implements raft.FSM.
func (m *machine) Restore(r io.ReadCloser) error {
	if err := m.haltedErr(); err != nil {
		return err
	}
	m.order.Lock()
	defer m.order.Unlock()
	if err := m.inner.Restore(r); err != nil {
		return err
	}
	m.bytes.Store(0)
	before := m.at
	m.at, m.asked = 0, 0
	if a, ok := m.inner.(AppliedIndexer); ok {
		if m.at = a.AppliedIndex(); m.at > before { // else the state was newer, and Raft comes to these entries again
			m.asked = m.at
		}
		m.advance(m.at)
	}
	return nil
}

// works says whether the state machine got on with a long entry since it was last asked, whose answer it keeps in last.
func (m *machine) works(last *uint64) bool {
	w, ok := m.inner.(Worker)
	if !ok {
		return false
	}
	before := *last
	*last = w.Worked()
	return *last != before
}

func (m *machine) haltedErr() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.halted
}

func (m *machine) halt(err error) {
	m.mu.Lock()
	m.halted = err
	m.mu.Unlock()
	m.fail(err)
}

func (m *machine) advance(index uint64) {
	m.mu.Lock()
	m.applied = max(m.applied, index)
	m.mu.Unlock()
	m.moved.notify()
}

// appliedIndex is the index of the last entry that the state machine holds.
func (m *machine) appliedIndex() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applied
}

// wait returns once the entry with the index is applied here.
func (m *machine) wait(ctx context.Context, index uint64) error {
	for {
		moved := m.moved.changed()
		if m.appliedIndex() >= index {
			return nil
		}
		if err := m.haltedErr(); err != nil {
			return err
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return fmt.Errorf("wait for entry %d: %w", index, ctx.Err())
		}
	}
}
