package fsm

import (
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/storage/spill"
)

// ErrHalted is wrapped by every error from a Store that has halted. A Store halts if it doesn't understand a log entry,
// if applying one panics, or if its storage fails. It then applies nothing more, and the process must exit.
var ErrHalted = errors.New("state machine halted")

// Options configures a Store.
type Options struct {
	FS  outlog.FS // the file system; outlog.OS() except in tests
	Dir string    // contains the directories "output" and "feed"
	// Output and Feed configure the files of the output store and of the change feed.
	Output outlog.Options
	Feed   outlog.Options
	// SpillFile is the temporary file that finished runs are moved to, to save memory. If it is nil, they stay in
	// memory. An error in reading it halts the Store.
	SpillFile *spill.File
	// CompactRunsAtOnce converts each run to its compact form as soon as it has finished. It lets tests with few runs
	// exercise that form.
	CompactRunsAtOnce bool
	// OnChange is called from raft's goroutine after each entry, and after a Restore. It must not block or call the
	// Store. After a Restore, Change.NeedsReplan and Change.StateReplaced are set.
	OnChange func(Change)
}

// Store holds the replicated state, and implements raft.FSM. Only raft may call Apply, Snapshot and Restore. View and
// the methods that read output are safe to call from any goroutine.
type Store struct {
	opts Options

	mu      sync.RWMutex
	state   *state // modified only by raft's goroutine, with mu held
	view    *View  // cached view of the current state; nil after a change
	haltErr error
	haltCh  chan struct{}

	progress     atomic.Uint64
	snapshotSize atomic.Int64

	// output and feed are nil until the first Apply, Snapshot or Restore. They can't be opened earlier, because a
	// snapshot determines which of their data is valid.
	output *outlog.Store
	feed   *outlog.Feed
}

// New returns an empty Store. Its files are opened later, once raft has either restored a snapshot or started to apply
// entries.
func New(opts Options) *Store {
	if opts.OnChange == nil {
		opts.OnChange = func(Change) {}
	}
	packing := defaultRunPackingConfig(opts.SpillFile)
	if opts.CompactRunsAtOnce {
		packing.runsPerBlock = 4
		packing.minLargeTargets = 3
		packing.sweepThreshold = 1
		packing.eager = true
	}
	st := &Store{opts: opts, state: newState(packing), haltCh: make(chan struct{})}
	if opts.SpillFile != nil {
		opts.SpillFile.OnReadError = st.lockAndHalt
	}
	return st
}

// Halted returns a channel that is closed when the Store halts. Err then returns the reason.
func (st *Store) Halted() <-chan struct{} { return st.haltCh }

// Err returns why the Store halted, or nil if it has not halted.
func (st *Store) Err() error {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.haltErr
}

// halt halts the Store. Only the first error is kept. st.mu must be held.
func (st *Store) halt(err error) {
	if st.haltErr == nil {
		st.haltErr = fmt.Errorf("%w: %w", ErrHalted, err)
		close(st.haltCh)
	}
}

// lockAndHalt is like halt, but acquires st.mu itself.
func (st *Store) lockAndHalt(err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.halt(err)
}

// Close closes the Store's files. Raft must be stopped first.
func (st *Store) Close() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.output == nil {
		return nil
	}
	return errors.Join(st.output.Close(), st.feed.Close())
}

// openSegments opens the files of the output store and of the change feed. output and feed are a snapshot's lists of
// those files, or nil if there is no snapshot. st.mu must be held.
func (st *Store) openSegments(output, feed *outlog.Manifest) error {
	store, err := outlog.Open(st.opts.FS, st.opts.Dir+"/output", st.opts.Output, output)
	if err != nil {
		return fmt.Errorf("open output: %w", err)
	}
	f, err := outlog.OpenFeed(st.opts.FS, st.opts.Dir+"/feed", st.opts.Feed, feed)
	if err != nil {
		return errors.Join(fmt.Errorf("open change feed: %w", err), store.Close())
	}
	st.output = store
	st.feed = f
	return nil
}

// Apply implements raft.FSM. It applies one log entry, which is a batch of commands.
//
// It returns a []any with one result per command: a type from this package, such as Done or *Refusal. If the Store has
// halted, it returns an error instead.
func (st *Store) Apply(log *raft.Log) any {
	cmds, err := entry.SplitCommands(log.Data)

	st.mu.Lock()
	needsOpening := st.output == nil && st.haltErr == nil // no snapshot or earlier entry has opened the files
	if err == nil && needsOpening {
		err = st.openSegments(nil, nil)
	}
	if err != nil {
		st.halt(fmt.Errorf("entry %d: %w", log.Index, err))
	}

	// Once the Store has halted, applyCommand applies nothing.
	results := make([]any, len(cmds))
	effects := (*outputAndFeedWriter)(st) // writes to st.output and st.feed, and halts the Store if that fails
	a := &applier{s: st.state, term: log.Term, effects: effects}
	a.changed.Index = log.Index
	a.changed.IsBarrier = len(cmds) == 0
	for i, cmd := range cmds {
		results[i] = st.applyCommand(a, log.Index, cmd)
	}

	haltErr := st.haltErr
	if haltErr == nil {
		st.state.Index = log.Index
		st.state.packSomeFinishedRuns()
		if a.isCheckpoint {
			a.changed.Checkpoint = &View{s: st.state.immutableCopy()}
		}
	}
	st.view = nil
	st.mu.Unlock()

	if haltErr != nil {
		return haltErr
	}
	st.opts.OnChange(a.changed)
	return results
}

// maxMillis is the latest time that a command can have. It is the last millisecond of the year 9999.
const maxMillis = 253_402_300_799_999

// panicFormat describes a panic, given the entry's index, the panic's value and the stack. A bug ends every node at the
// same entry, and again after each restart.
const panicFormat = "entry %d can't be applied: %v; if all nodes stop here, use a corrected version, " +
	"or run on one node: saltpeter recover --before %[1]d\n%[3]s"

// applyCommand applies one command of the log entry with the given index, and returns its result. st.mu must be held.
func (st *Store) applyCommand(a *applier, index uint64, encoded []byte) (result any) {
	if st.haltErr != nil {
		return st.haltErr
	}
	defer func() {
		if cause := recover(); cause != nil {
			st.halt(fmt.Errorf(panicFormat, index, cause, debug.Stack()))
			result = st.haltErr
		}
	}()
	env, cmd, err := Decode(encoded)
	if err != nil {
		st.halt(fmt.Errorf("entry %d: %w", index, err))
		return st.haltErr
	}

	// Keep the time above 0, because 0 means "not yet" throughout the state.
	env.Millis = min(max(env.Millis, 1), maxMillis)
	a.env = &env
	// Every version supports the codes up to BaseCode. A higher code can turn on new rules of the state machine.
	if code := cmd.Code(); code > BaseCode {
		a.s.raiseHighestCommandCode(code)
	}

	if refusal := a.checkLeaderTerm(cmd); refusal != nil {
		result = refusal
	} else {
		result = a.applyOnce(cmd)
	}
	a.settleChangedJobs()
	a.wakeFleetResourceQueues()
	if st.haltErr != nil { // a write to the output store or the change feed failed
		return st.haltErr
	}
	return result
}

// View returns an immutable view of the current state, in O(1).
func (st *Store) View() *View {
	st.mu.RLock()
	v := st.view
	st.mu.RUnlock()
	if v != nil {
		return v
	}

	// Making a view starts a new copy-on-write generation, which needs the write lock.
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.view == nil {
		st.view = &View{s: st.state.immutableCopy()}
	}
	return st.view
}

// AppliedIndex returns the index of the last applied log entry.
func (st *Store) AppliedIndex() uint64 {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.state.Index
}

// Progress returns a progress counter, which keeps increasing while a slow command is being applied. It lets callers
// distinguish a slow command from a hung disk. For example, restoring a million runs can take longer than the disk
// timeout (see BenchmarkRestoreMillionTargets).
func (st *Store) Progress() uint64 { return st.progress.Load() }

// SnapshotSize returns the size in bytes of the last snapshot that was written or read, or 0 if there was none.
func (st *Store) SnapshotSize() int64 { return st.snapshotSize.Load() }

// Output returns the output store, for reading only. It is nil until the first entry or snapshot is applied.
func (st *Store) Output() *outlog.Store {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.output
}

// Feed returns the change feed, for reading only. It is nil until the first entry or snapshot is applied.
func (st *Store) Feed() *outlog.Feed {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.feed
}
