package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// gaplessSnapshotStore hides snapshots from Raft during startup if they are too old to connect to the log.
//
// When the newest snapshot can't be loaded, Raft falls back to an older one. Suppose that one ends at entry 100, and
// the compacted log starts at entry 200. Raft would silently lose the entries in between.
type gaplessSnapshotStore struct {
	raft.SnapshotStore
	first, last uint64 // the log's last contiguous range; last is 0 if the log is empty
	newest      string // ID of the newest snapshot on disk, even if it is unreadable
	started     atomic.Bool
}

// openSnapshots opens the snapshot store in a data directory.
func openSnapshots(dir string, log hclog.Logger) (*gaplessSnapshotStore, error) {
	newest, err := newestSnapshotID(dir)
	if err != nil {
		return nil, err
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, log.Named("snapshots"))
	if err != nil {
		return nil, fmt.Errorf("%w: open snapshots: %w", ErrStore, err)
	}
	return &gaplessSnapshotStore{SnapshotStore: store, newest: newest}, nil
}

// loadLogRange verifies the given store's log and its stored term, and remembers the log's first and last index.
func (u *gaplessSnapshotStore) loadLogRange(s *checksumStore) (err error) {
	if u.first, u.last, err = s.verifyLog(); err != nil {
		return err
	}
	return s.verifyStoredTerm(u.last)
}

// List implements raft.SnapshotStore.
func (u *gaplessSnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	all, err := u.SnapshotStore.List()
	if err != nil || u.started.Load() {
		return all, err
	}
	var usable []*raft.SnapshotMeta
	for _, meta := range all {
		if u.isUsable(meta) {
			usable = append(usable, meta)
		}
	}
	return usable, nil
}

// isUsable reports whether the snapshot and the log together cover every entry. If the log is empty or ends before the
// snapshot does, the snapshot must be the newest on disk.
func (u *gaplessSnapshotStore) isUsable(meta *raft.SnapshotMeta) bool {
	if u.last == 0 || meta.Index > u.last {
		return u.newest == "" || meta.ID == u.newest
	}
	return meta.Index+1 >= u.first
}

// verify checks that the node can rebuild its state. Either a usable snapshot must open and have a valid checksum, or
// the log must be complete from its first entry.
func (u *gaplessSnapshotStore) verify() error {
	usable, err := u.List()
	if err != nil {
		return fmt.Errorf("%w: list snapshots: %w", ErrStore, err)
	}
	var damaged []error
	for _, meta := range usable {
		_, r, err := u.Open(meta.ID)
		if err == nil {
			return r.Close()
		}
		damaged = append(damaged, fmt.Errorf("snapshot %s: %w", meta.ID, err))
	}

	// Without a snapshot, the log must be complete. An empty log is complete only if no snapshot was ever taken.
	snapshotReplacedLog := u.last == 0 && u.newest != ""
	if u.first <= 1 && !snapshotReplacedLog {
		return nil
	}
	damaged = append(damaged,
		fmt.Errorf("the log begins at entry %d and no local snapshot covers the earlier entries", u.first))
	return fmt.Errorf("%w: %w", ErrStore, errors.Join(damaged...))
}

// isEmpty reports whether there are no log entries and no snapshots.
func (u *gaplessSnapshotStore) isEmpty() bool {
	all, err := u.SnapshotStore.List()
	return err == nil && len(all) == 0 && u.newest == "" && u.last == 0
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

	// A snapshot's ID is the name of its directory, such as "3-1200-1767225600000". The numbers are the term, the index
	// and the Unix time in milliseconds. Snapshots are compared by these numbers, in that order.
	var newest string
	var newestKey [3]uint64
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			continue
		}
		var key [3]uint64
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-%d", &key[0], &key[1], &key[2]); err != nil {
			continue
		}
		if newest == "" || slices.Compare(key[:], newestKey[:]) > 0 {
			newest, newestKey = e.Name(), key
		}
	}
	return newest, nil
}
