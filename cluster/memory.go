package cluster

import (
	"bytes"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// MemoryStorage replaces a node's data directory in tests, which can then run under testing/synctest. Its contents
// survive Close and are available to the next Open.
type MemoryStorage struct {
	store     *raft.InmemStore
	snapshots memorySnapshotStore
}

// NewMemoryStorage returns an empty MemoryStorage.
func NewMemoryStorage() *MemoryStorage { return &MemoryStorage{store: raft.NewInmemStore()} }

// memorySnapshotStore keeps the newest completed snapshot. Unlike raft.InmemSnapshotStore, it never lists a snapshot
// that is still being written.
type memorySnapshotStore struct {
	mu     sync.Mutex // guards latest
	latest *memorySnapshot
}

type memorySnapshot struct {
	meta raft.SnapshotMeta
	data []byte
}

// Create starts a new snapshot. It replaces the previous snapshot once the returned sink is closed.
func (m *memorySnapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	meta := raft.SnapshotMeta{
		Version:            version,
		ID:                 fmt.Sprintf("%d-%d", term, index),
		Index:              index,
		Term:               term,
		Configuration:      conf,
		ConfigurationIndex: confIndex,
	}
	return &memorySnapshotSink{owner: m, meta: meta}, nil
}

// List returns the newest snapshot, if there is one.
func (m *memorySnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest == nil {
		return nil, nil
	}
	meta := m.latest.meta
	return []*raft.SnapshotMeta{&meta}, nil
}

// Open returns the snapshot with the given ID.
func (m *memorySnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest == nil || m.latest.meta.ID != id {
		return nil, nil, fmt.Errorf("open snapshot %s: not there", id)
	}
	meta := m.latest.meta
	return &meta, io.NopCloser(bytes.NewReader(m.latest.data)), nil
}

// memorySnapshotSink collects the data of a snapshot while it is being written. It implements raft.SnapshotSink.
type memorySnapshotSink struct {
	owner  *memorySnapshotStore
	meta   raft.SnapshotMeta
	data   bytes.Buffer
	closed bool
}

func (s *memorySnapshotSink) Write(p []byte) (int, error) { return s.data.Write(p) }
func (s *memorySnapshotSink) ID() string                  { return s.meta.ID }
func (s *memorySnapshotSink) Cancel() error               { s.closed = true; return nil }

// Close makes the snapshot the newest one in its store, unless it was canceled.
func (s *memorySnapshotSink) Close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	s.meta.Size = int64(s.data.Len())
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	s.owner.latest = &memorySnapshot{meta: s.meta, data: s.data.Bytes()}
	return nil
}
