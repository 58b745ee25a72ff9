package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// At startup, a node rebuilds its state from a snapshot and the log entries that follow it. If the newest snapshot
// can't be loaded, Raft falls back to an older one. Suppose that the older one ends at entry 100, and the log now
// starts at entry 200. Raft would silently lose the entries in between. So Raft is shown only the usable snapshots,
// which are those that leave no such gap.

// gaplessSnapshotStore wraps Raft's snapshot store. During startup, it hides any snapshot that would leave a gap
// between its last entry and the start of the log.
type gaplessSnapshotStore struct {
	raft.SnapshotStore
	files *snapshotFiles // the same store; nil if the snapshots are in memory
	// firstLogIndex and lastLogIndex delimit the contiguous entries at the end of the log. Both are 0 if the log is
	// empty.
	firstLogIndex, lastLogIndex uint64
	// started is set once Raft has started. From then on, no snapshots are hidden.
	started atomic.Bool
}

// openSnapshots opens the snapshot store in a data directory.
func openSnapshots(dir string, log hclog.Logger) (*gaplessSnapshotStore, error) {
	newestID, err := newestSnapshotID(dir)
	if err != nil {
		return nil, err
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, log.Named("snapshots"))
	if err != nil {
		return nil, fmt.Errorf("%w: open snapshots: %w", ErrStore, err)
	}
	files := &snapshotFiles{
		SnapshotStore: store, dir: filepath.Join(dir, "snapshots"), newestID: newestID, damaged: map[string]error{},
	}
	return &gaplessSnapshotStore{SnapshotStore: files, files: files}, nil
}

// verifyLogAndLoadRange reads the given store's log, and records its first and last index. It fails if the log or the
// saved Raft term is damaged.
func (s *gaplessSnapshotStore) verifyLogAndLoadRange(store *checksumStore) (err error) {
	if s.firstLogIndex, s.lastLogIndex, err = store.verifyLog(); err != nil {
		return err
	}
	// A node stores a term before it takes or receives a snapshot.
	if _, err := store.GetUint64([]byte(currentTermKey)); isNotFound(err) && s.files.newest() != "" {
		return fmt.Errorf("%w: %s was deleted or emptied", ErrStore, raftLogFileName)
	}
	return store.verifyStoredTerm(s.lastLogIndex)
}

// List implements raft.SnapshotStore. During startup, it omits a snapshot if restoring that snapshot would lose log
// entries.
func (s *gaplessSnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.SnapshotStore.List()
	if err != nil {
		return nil, err
	}
	if s.started.Load() {
		// An older snapshot could set a follower back, so the leader sends none until it has replaced a damaged one.
		_, err := s.files.damage()
		return all, err
	}
	var usable []*raft.SnapshotMeta
	for _, meta := range all {
		if s.isUsable(meta) {
			usable = append(usable, meta)
		}
	}
	return usable, nil
}

// isUsable reports whether the node can start from the given snapshot without losing any entry.
func (s *gaplessSnapshotStore) isUsable(meta *raft.SnapshotMeta) bool {
	// If the log is empty or ends before the snapshot does, it adds nothing. Only the newest snapshot is complete then.
	if s.lastLogIndex == 0 || meta.Index > s.lastLogIndex {
		return s.files.newest() == "" || meta.ID == s.files.newest()
	}
	// The log must continue where the snapshot ends.
	return meta.Index+1 >= s.firstLogIndex
}

// verify checks that the node can rebuild its state. The node needs either its complete log, or an intact snapshot and
// all log entries after that snapshot.
func (s *gaplessSnapshotStore) verify() error {
	usable, err := s.List()
	if err != nil {
		return fmt.Errorf("%w: list snapshots: %w", ErrStore, err)
	}
	if meta, err := firstIntactSnapshot(s, usable); meta != nil || err != nil {
		return err
	}

	// Without a snapshot, the log must be complete. An empty log is complete only if no snapshot was ever taken.
	snapshotReplacedLog := s.lastLogIndex == 0 && s.files.newest() != ""
	if s.firstLogIndex <= 1 && !snapshotReplacedLog {
		return nil
	}
	_, damage := s.files.damage()
	gap := fmt.Errorf("the log begins at entry %d and no local snapshot covers the earlier entries", s.firstLogIndex)
	return fmt.Errorf("%w: %w", ErrStore, errors.Join(damage, gap))
}

// firstIntactSnapshot returns the first of the given snapshots that has the right checksum, or nil.
func firstIntactSnapshot(s raft.SnapshotStore, metas []*raft.SnapshotMeta) (*raft.SnapshotMeta, error) {
	for _, meta := range metas {
		_, r, err := s.Open(meta.ID)
		if err == nil {
			return meta, r.Close()
		}
		if isAccessFailure(err) {
			return nil, fmt.Errorf("%w: %w", ErrStore, err)
		}
	}
	return nil, nil
}

// isEmpty reports whether there are no log entries and no snapshots.
func (s *gaplessSnapshotStore) isEmpty() bool {
	all, err := s.SnapshotStore.List()
	return err == nil && len(all) == 0 && s.files.newest() == "" && s.lastLogIndex == 0
}

// removeUnfinishedSnapshots deletes the partial snapshots that a crash left behind. Raft never deletes them.
func removeUnfinishedSnapshots(dir string) error {
	leftovers, err := filepath.Glob(filepath.Join(dir, "snapshots", "*.tmp"))
	for _, path := range leftovers {
		err = errors.Join(err, os.RemoveAll(path))
	}
	if err != nil {
		return fmt.Errorf("%w: remove unfinished snapshots: %w", ErrStore, err)
	}
	return nil
}

// newestSnapshotID returns the ID of the newest completed snapshot in the data directory, or "" if there is none. It
// reads the directory itself, because Raft's List omits snapshots with unreadable metadata.
func newestSnapshotID(dir string) (string, error) {
	entries, err := os.ReadDir(filepath.Join(dir, "snapshots"))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("%w: list snapshots: %w", ErrStore, err)
	}

	var newestID string
	for _, e := range entries {
		if isNewerSnapshot(e.Name(), newestID) {
			newestID = e.Name()
		}
	}
	return newestID, nil
}
