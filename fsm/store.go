package fsm

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"github.com/syscollective/saltpeter/internal/entry"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/internal/spill"
)

// ErrHalted is under every error of a state that can't go on: an entry that it doesn't understand, or a store that
// failed. The process must end; nothing is applied any more.
var ErrHalted = errors.New("state machine halted")

// Options say where a Store keeps what does not fit into memory.
type Options struct {
	FS  outlog.FS // the file layer; outlog.OS() but in tests
	Dir string    // holds "output" and "feed"
	// Output and Feed are the segments' settings.
	Output outlog.Options
	Feed   outlog.Options
	// Shelf takes the packed history out of the heap; nil leaves it there. A failed read of it halts the store.
	Shelf *spill.File
	// PackAtOnce has each run packed as soon as it has settled, so that tests with few runs meet packed ones.
	PackAtOnce bool
	// Changed is called after each entry, by raft's goroutine: it must not block and must not call the store.
	// After a Restore its Plan is set.
	Changed func(Change)
}

// Store keeps the replicated state, as raft's state machine. Apply, Snapshot and Restore are raft's to call; View and the
// readers of output may be called by anyone.
type Store struct {
	opts Options

	mu     sync.RWMutex
	state  *state // changed under mu by raft's goroutine alone
	view   *View  // of the present state, nil after a change
	halted error
	haltCh chan struct{}

	worked       atomic.Uint64
	snapshotSize atomic.Int64

	output *outlog.Store // opened by the first Apply or Restore: a snapshot's manifest says what is valid
	feed   *outlog.Feed
}

// New makes a store. Its files are opened when raft has said whether there is a snapshot.
func New(o Options) *Store {
	if o.Changed == nil {
		o.Changed = func(Change) {}
	}
	p := usualPacking(o.Shelf)
	if o.PackAtOnce {
		p.blockRuns, p.large, p.slack, p.eager = 4, 3, 1, true
	}
	m := &Store{opts: o, state: newState(p), haltCh: make(chan struct{})}
	if o.Shelf != nil {
		o.Shelf.OnReadError = m.lockAndHalt
	}
	return m
}

// Halted is closed when the store can't go on; Err says why.
func (m *Store) Halted() <-chan struct{} { return m.haltCh }

// Err gives the reason of Halted, nil before.
func (m *Store) Err() error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.halted
}

// halt latches the first reason. m.mu must be held.
func (m *Store) halt(err error) {
	if m.halted == nil {
		m.halted = fmt.Errorf("%w: %w", ErrHalted, err)
		close(m.haltCh)
	}
}

// lockAndHalt is halt for a caller that doesn't hold m.mu.
func (m *Store) lockAndHalt(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.halt(err)
}

// Close closes the files. Raft must have been stopped.
func (m *Store) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.output == nil {
		return nil
	}
	return errors.Join(m.output.Close(), m.feed.Close())
}

// open opens the files as of a snapshot's manifests, nil for none. m.mu must be held.
func (m *Store) open(output, feed *outlog.Manifest) error {
	store, err := outlog.Open(m.opts.FS, m.opts.Dir+"/output", m.opts.Output, output)
	if err != nil {
		return fmt.Errorf("open output: %w", err)
	}
	f, err := outlog.OpenFeed(m.opts.FS, m.opts.Dir+"/feed", m.opts.Feed, feed)
	if err != nil {
		return errors.Join(fmt.Errorf("open change feed: %w", err), store.Close())
	}
	m.output, m.feed = store, f
	return nil
}

// Apply applies one raft entry, a batch of commands, and gives []any, one result per command: a result type of this
// package or *Refusal. When the store has halted it gives an error instead, and nothing is applied any more.
func (m *Store) Apply(l *raft.Log) any {
	cmds, err := entry.Split(l.Data)
	m.mu.Lock()
	if err == nil && m.halted == nil && m.output == nil {
		err = m.open(nil, nil)
	}
	if err != nil {
		m.halt(fmt.Errorf("entry %d: %w", l.Index, err))
	}
	results := make([]any, len(cmds))
	a := &applier{s: m.state, term: l.Term, out: (*files)(m)}
	a.changed.Index, a.changed.Empty = l.Index, len(cmds) == 0
	for i, cmd := range cmds {
		results[i] = m.applyOne(a, l.Index, cmd)
	}
	halted := m.halted
	if halted == nil {
		m.state.Index = l.Index
		m.state.sweep()
	}
	m.view = nil
	m.mu.Unlock()
	if halted != nil {
		return halted
	}
	m.opts.Changed(a.changed)
	return results
}

// maxMillis is the last instant of the year 9999. Instant 0 means "not yet" everywhere.
const maxMillis = 253_402_300_799_999

func (m *Store) applyOne(a *applier, index uint64, cmd []byte) any {
	if m.halted != nil {
		return m.halted
	}
	env, c, err := Decode(cmd)
	if err != nil {
		m.halt(fmt.Errorf("entry %d: %w", index, err))
		return m.halted
	}
	env.Millis = min(max(env.Millis, 1), maxMillis)
	a.env = &env
	if code := c.Code(); code > BaseCode {
		a.s.use(code)
	}
	result := c.apply(a)
	a.wakeFleetLines()
	if m.halted != nil { // by an effect
		return m.halted
	}
	return result
}

// View gives an immutable view of the present state, in O(1).
func (m *Store) View() *View {
	m.mu.RLock()
	v := m.view
	m.mu.RUnlock()
	if v != nil {
		return v
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.view == nil {
		m.view = &View{s: m.state.freeze()}
	}
	return m.view
}

// AppliedIndex gives the index of the last entry in the state.
func (m *Store) AppliedIndex() uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.state.Index
}

// Worked grows while a command is applied that may take longer than a disk that hangs is waited for: the restore of a state with a
// million runs (BenchmarkRestoreMillionTargets).
func (m *Store) Worked() uint64 { return m.worked.Load() }

// SnapshotSize gives the bytes of the snapshot that was written or read last, 0 before the first.
func (m *Store) SnapshotSize() int64 { return m.snapshotSize.Load() }

// Output gives the store of output for reading; nil before the first entry.
func (m *Store) Output() *outlog.Store {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.output
}

// Feed gives the change feed for reading; nil before the first entry.
func (m *Store) Feed() *outlog.Feed {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.feed
}

// files is the store as the applier's effects. Its errors halt the store.
type files Store

func (f *files) check(err error) {
	if err != nil {
		f.halt(err)
	}
}

func (f *files) halt(err error) { (*Store)(f).halt(err) }
func (f *files) working()       { f.worked.Add(1) }

func (f *files) appendOutput(k outlog.Key, fr outlog.Frame) { f.check(f.output.Append(k, fr)) }
func (f *files) dropOutput(run uint64)                      { f.check(f.output.DropRun(run)) }
func (f *files) dropKey(k outlog.Key)                       { f.check(f.output.Drop(k)) }
func (f *files) compact(from, to uint64)                    { f.check(f.output.Compact(from, to)) }
func (f *files) lose(feed bool, lost []outlog.SegmentInfo) {
	if feed {
		f.check(f.feed.Lose(lost))
		return
	}
	f.check(f.output.Lose(lost))
}
func (f *files) trimFeed(limit int64) { f.check(f.feed.Trim(limit)) }
func (f *files) appendEvent(seq uint64, b []byte, limit int64) {
	f.check(f.feed.Append(seq, b, limit))
}
