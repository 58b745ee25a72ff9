package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft keeps its entries in a log store, and its term and vote in a key-value store called the stable store. Both are
// backed by bbolt, which does not detect flipped bits and keeps working after a failed sync. Raft, in turn, panics on
// some store errors and ignores others.
//
// checksumStore sits between the two. It reports the first failure to the node, which shuts down. Where an error would
// make Raft panic, checksumStore ends the calling goroutine with runtime.Goexit instead of returning.

// checksumStore wraps Raft's log store and stable store. It adds a checksum to every entry and value, caches the newest
// entries, and fails permanently after the first error.
type checksumStore struct {
	log       raft.LogStore
	stable    raft.StableStore
	onFailure func(error)      // called once, with the first failure
	calls     stuckCallMonitor // lets the watchdog detect a hung store
	cache     *logCache
	appended  *changeNotifier // notified when entries are stored
	writeTurn chan struct{}   // holds a value during each write

	mu         sync.Mutex // guards the fields below
	failErr    error
	writeTimes samples
	writtenAt  time.Time // when the last write ended
}

func newChecksumStore(log raft.LogStore, stable raft.StableStore, onFailure func(error)) *checksumStore {
	return &checksumStore{
		log:       log,
		stable:    stable,
		onFailure: onFailure,
		cache:     newLogCache(maxCacheBytes),
		appended:  newChangeNotifier(),
		writeTurn: make(chan struct{}, 1),
	}
}

// err returns the store's first failure, or nil if it has not failed.
func (s *checksumStore) err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failErr
}

// markFailed marks the store as permanently failed and returns its first failure. Only the first failure is reported to
// the node.
func (s *checksumStore) markFailed(op string, cause error) error {
	s.mu.Lock()
	first := s.failErr == nil
	if first {
		s.failErr = fmt.Errorf("%w: %s: %w", ErrStore, op, cause)
	}
	err := s.failErr
	s.mu.Unlock()
	if first {
		s.onFailure(err)
	}
	return err
}

// runStoreOp runs one operation on an underlying store, unless the store has already failed. A panic, or any error
// other than "not found", fails the store permanently.
func (s *checksumStore) runStoreOp(op string, call func() error) (err error) {
	if err := s.err(); err != nil {
		return err
	}
	endCall := s.calls.trackCall()
	defer endCall()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // the mapped file may have been cut short
	defer func() {
		if p := recover(); p != nil { // bbolt panics on corrupt pages
			err = s.markFailed(op, fmt.Errorf("panic: %v", p))
		}
	}()
	err = call()
	if err == nil || isNotFound(err) {
		return err
	}
	return s.markFailed(op, err)
}

// runWrite is like runStoreOp, but waits for other writes first. bbolt would queue them too, but would then start
// the next one after a failed sync.
func (s *checksumStore) runWrite(op string, call func() error) error {
	s.writeTurn <- struct{}{}
	defer func() { <-s.writeTurn }()
	return s.runStoreOp(op, call)
}

// isNotFound reports whether err means that a log entry or key does not exist. Such an error is not a store failure.
func isNotFound(err error) bool {
	return errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, errKeyNotFound)
}

// errKeyNotFound is the error for a missing key in the stable store. Raft recognizes it by its exact text.
var errKeyNotFound = errors.New("not found")

// exitGoroutineOnFailure ends the calling goroutine if err is a store failure, because Raft would panic on that error.
// Otherwise it returns err.
func (s *checksumStore) exitGoroutineOnFailure(err error) error {
	if err != nil && !isNotFound(err) {
		runtime.Goexit()
	}
	return err
}

// runInOwnGoroutine runs f in a new goroutine and waits for it. Use it for store methods such as Set and GetLog, which
// call runtime.Goexit when they fail.
//
// The returned error combines the error from f with any failure that the store has recorded.
func (s *checksumStore) runInOwnGoroutine(f func() error) (err error) {
	var group sync.WaitGroup
	group.Go(func() { err = f() })
	group.Wait()
	return errors.Join(err, s.err())
}

// FirstIndex implements raft.LogStore.
func (s *checksumStore) FirstIndex() (index uint64, err error) {
	err = s.runStoreOp("read first index", func() error { index, err = s.log.FirstIndex(); return err })
	return index, err
}

// LastIndex implements raft.LogStore.
func (s *checksumStore) LastIndex() (index uint64, err error) {
	err = s.runStoreOp("read last index", func() error { index, err = s.log.LastIndex(); return err })
	return index, err
}

// GetLog implements raft.LogStore. If the entry is damaged, it ends the calling goroutine instead of returning.
func (s *checksumStore) GetLog(index uint64, log *raft.Log) error {
	return s.exitGoroutineOnFailure(s.readLog(index, log))
}

// readLog is like GetLog, but returns store failures as errors. It is for callers other than Raft.
func (s *checksumStore) readLog(index uint64, log *raft.Log) error {
	if s.cache.get(index, log) {
		return s.err() // a failed store refuses even cached entries
	}
	return s.runStoreOp(fmt.Sprintf("read entry %d", index), func() error {
		var stored raft.Log
		if err := s.log.GetLog(index, &stored); err != nil {
			return err
		}
		return verifyChecksum(index, &stored, log)
	})
}

// StoreLog implements raft.LogStore.
func (s *checksumStore) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (s *checksumStore) StoreLogs(logs []*raft.Log) error {
	checksummed := make([]*raft.Log, len(logs))
	for i, log := range logs {
		checksummed[i] = addChecksum(log)
	}
	defer s.recordWrite(time.Now())
	err := s.runWrite("write entries", func() error { return s.log.StoreLogs(checksummed) })
	if err == nil {
		s.cache.put(logs)
		s.appended.notify()
	}
	return err
}

func (s *checksumStore) recordWrite(start time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeTimes = s.writeTimes.with(time.Since(start), writeSamples)
	s.writtenAt = time.Now()
}

// isIdle reports whether the store has written nothing for twice as long as a write usually takes.
func (s *checksumStore) isIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.writeTurn) == 0 && time.Since(s.writtenAt) >= 2*s.writeTimes.median()
}

func (s *checksumStore) medianWriteTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writeTimes.median()
}

// DeleteRange implements raft.LogStore.
func (s *checksumStore) DeleteRange(first, last uint64) error {
	s.cache.deleteRange(first, last)
	return s.runWrite("delete entries", func() error { return s.log.DeleteRange(first, last) })
}

// Set implements raft.StableStore. If the write fails, Set ends the calling goroutine instead of returning. Raft would
// otherwise panic, or vote twice in one term.
func (s *checksumStore) Set(key, value []byte) error {
	checksummed := binary.BigEndian.AppendUint32(slices.Clone(value), valueChecksum(key, value))
	defer s.recordWrite(time.Now())
	err := s.runWrite("write "+string(key), func() error { return s.stable.Set(key, checksummed) })
	return s.exitGoroutineOnFailure(err)
}

// Get implements raft.StableStore.
func (s *checksumStore) Get(key []byte) (value []byte, err error) {
	err = s.runStoreOp("read "+string(key), func() error {
		checksummed, err := s.stable.Get(key)
		if err != nil {
			return normalizeNotFound(err)
		}
		value, err = verifyValue(key, checksummed)
		return err
	})
	return value, err
}

// normalizeNotFound converts a stable store's own "not found" error to errKeyNotFound, so that isNotFound recognizes
// it. It returns other errors unchanged.
func normalizeNotFound(err error) error {
	if err.Error() == errKeyNotFound.Error() { // raft.StableStore defines this error only by its text
		return errKeyNotFound
	}
	return err
}

// SetUint64 implements raft.StableStore.
func (s *checksumStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (s *checksumStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, s.markFailed("read "+string(key), fmt.Errorf("value of %q has %d bytes", key, len(value)))
	}
	return binary.BigEndian.Uint64(value), nil
}

// verifyLog reads the log at startup, so that damage causes an error now instead of a later panic in Raft. It returns
// the range of contiguous entries at the end of the log, or zeros if the log is empty.
func (s *checksumStore) verifyLog() (first, last uint64, err error) {
	oldest, err := s.FirstIndex()
	if err != nil {
		return 0, 0, err
	}
	last, err = s.LastIndex()
	if err != nil || last == 0 {
		return 0, 0, err
	}

	for index := last; ; index-- {
		var log raft.Log
		err := s.readLog(index, &log)
		// Stop at a gap. A gap is not damage, because installing a snapshot leaves one.
		if isNotFound(err) && index < last {
			return index + 1, last, nil
		}
		if err != nil || index == oldest {
			return index, last, err
		}
	}
}

// currentTermKey is the key under which Raft saves its current term in the stable store.
const currentTermKey = "CurrentTerm"

// verifyStoredTerm checks that Raft's saved term is at least the term of the log entry at lastIndex. An older term
// means that the stable store has lost data, so the node could vote twice in one term.
func (s *checksumStore) verifyStoredTerm(lastIndex uint64) error {
	if lastIndex == 0 {
		return nil
	}
	var log raft.Log
	if err := s.readLog(lastIndex, &log); err != nil {
		return err
	}
	term, err := s.GetUint64([]byte(currentTermKey))
	termIsBehindLog := err == nil && term < log.Term
	if isNotFound(err) || termIsBehindLog {
		cause := fmt.Errorf("the stored term is %d, the log's is %d: it is damaged", term, log.Term)
		return s.markFailed("check the term", cause)
	}
	return err
}

// bootstrap writes the first log entry of a new cluster, which holds the initial members. Unlike raft.BootstrapCluster,
// it can be repeated after a crash.
func (s *checksumStore) bootstrap(conf raft.Configuration) error {
	// The term already exists if the node crashed before writing the entry. In that case raft.BootstrapCluster would do
	// nothing, and the node would wait forever.
	_, err := s.GetUint64([]byte(currentTermKey))
	if isNotFound(err) {
		err = s.SetUint64([]byte(currentTermKey), 1)
	}
	if err != nil {
		return err
	}
	return s.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(conf)})
}
