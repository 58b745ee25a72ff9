package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// The recovery of a damaged node keeps the newest intact snapshot, and the entries between it and the first damage.
// It works on a copy of those entries in a new log file, which replaces the damaged one in the last step.

// salvage returns stores with the part of dir that precedes the given damage.
func salvage(dir string, damage error) (*stoppedNodeStores, error) {
	snapshots, err := openSnapshots(dir, newRaftLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return nil, err
	}
	all, err := snapshots.files.List()
	if err != nil {
		return nil, fmt.Errorf("%w: list snapshots: %w", ErrStore, err)
	}
	base, err := firstIntactSnapshot(snapshots, all)
	if err != nil {
		return nil, err
	}
	if base == nil {
		base = &raft.SnapshotMeta{}
	}
	entries, term := readIntactEntries(filepath.Join(dir, raftLogFileName), base.Index+1)
	if key := snapshotKey(snapshots.files.newestID); key != nil {
		term = max(term, key[0]) // so that new snapshots sort after a damaged one
	}
	snapshots.files.newestID = base.ID
	snapshots.firstLogIndex, snapshots.lastLogIndex = base.Index+1, base.Index+uint64(len(entries))

	stores := &stoppedNodeStores{snapshots: snapshots, damage: damage}
	if stores.tempDir, err = os.MkdirTemp(filepath.Join(dir, "snapshots"), "recovery-*.tmp"); err != nil {
		return nil, err
	}
	disk, err := openBoltStore(stores.tempDir)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(stores.tempDir))
	}
	stores.disk, stores.store = disk, newOfflineStore(disk)
	err = stores.store.runInOwnGoroutine(func() error {
		return errors.Join(stores.store.SetUint64([]byte(currentTermKey), term), stores.store.StoreLogs(entries))
	})
	if err != nil {
		return nil, errors.Join(err, stores.close())
	}
	return stores, nil
}

// readIntactEntries reads a damaged log file, from the entry with the given index up to the first one that it can't
// read. It also returns the stored term, or 0.
func readIntactEntries(path string, index uint64) (entries []*raft.Log, term uint64) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { _ = recover() }() // bbolt panics at damaged pages

	disk, err := raftboltdb.New(raftboltdb.Options{
		Path: path, BoltOptions: &bbolt.Options{ReadOnly: true, Timeout: fileLockTimeout},
	})
	if err != nil {
		return nil, 0
	}
	defer func() { _ = disk.Close() }() // nothing was written

	// A store refuses all reads after its first error, so the term and the entries each get one.
	term, _ = newOfflineStore(disk).GetUint64([]byte(currentTermKey))
	for store := newOfflineStore(disk); ; index++ {
		var entry raft.Log
		if store.readLog(index, &entry) != nil {
			return entries, term
		}
		entries = append(entries, &entry)
	}
}

// replaceDamagedLog puts the new log file into dir, and keeps the damaged one under another name.
func (stores *stoppedNodeStores) replaceDamagedLog(dir string) error {
	path := filepath.Join(dir, raftLogFileName)
	err := os.Link(path, fmt.Sprintf("%s-%d.damaged", path, time.Now().UnixMilli()))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(filepath.Join(stores.tempDir, raftLogFileName), path); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(path+lostLogSuffix), fileutil.SyncDir(dir))
}
