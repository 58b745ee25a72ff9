package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

// The Raft log is stored in a bbolt file. bbolt trusts that file, so a truncated or damaged one crashes the process
// without a helpful message. The functions here check the file before opening it for writing, and turn damage into a
// readable error.

const (
	raftLogFileName = "raft.db"
	// snapshotsKept is the number of snapshots that stay on disk. The older one is kept for operators to inspect. It
	// also serves as a fallback, but only if the log still has all entries that follow it.
	snapshotsKept = 2
	// fileLockTimeout is how long to wait for the previous process to release the log file.
	fileLockTimeout = time.Second
)

// openBoltStore opens the Raft log file in dir, creating it if necessary.
func openBoltStore(dir string) (store *raftboltdb.BoltStore, err error) {
	path := filepath.Join(dir, raftLogFileName)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStore, err)
	}
	if _, err := os.Stat(path + lostLogSuffix); err == nil {
		return nil, fmt.Errorf("%w: %s %w", ErrStore, path, errLostInUse)
	}
	if _, err := checkBoltFile(path); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrStore, path, err)
	}

	// bbolt memory-maps the file, so damage that checkBoltFile missed causes a memory fault or a panic in bbolt.
	// Turn both into errors.
	oldPanicOnFault := debug.SetPanicOnFault(true)
	defer debug.SetPanicOnFault(oldPanicOnFault)
	var file *os.File
	defer func() {
		if p := recover(); p != nil {
			if file != nil { // bbolt's mapping would keep the lock even after Close
				_ = syscall.Flock(int(file.Fd()), syscall.LOCK_UN)
			}
			store, err = nil, fmt.Errorf("%w: %s is damaged: %v", ErrStore, path, p)
		}
	}()
	if err := scanBoltPages(path); err != nil {
		return nil, err
	}

	store, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{
		Timeout: fileLockTimeout,
		OpenFile: func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
			file, err = os.OpenFile(name, flag, mode)
			return file, err
		},
		// Don't write the free list. A commit then takes two syncs and writes less, and bbolt rebuilds the list by
		// scanning the file at startup.
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
	}})
	return store, wrapBoltOpenErr(path, err)
}

var errInUse = errors.New("is in use by another process")

// isAccessFailure reports whether err says that a file can't be read now, and so nothing about what it contains.
func isAccessFailure(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	// Disks and file systems report a bad sector or checksum with the last three.
	isLoss := slices.Contains([]syscall.Errno{syscall.ENOENT, syscall.EIO, syscall.EBADMSG, syscall.EUCLEAN}, errno)
	return (ok && !isLoss) || errors.Is(err, errInUse) || errors.Is(err, berrors.ErrVersionMismatch)
}

// IsDamage reports whether [Open] has failed with err because the node has lost entries, votes or a snapshot.
func IsDamage(err error) bool { return errors.Is(err, ErrStore) && !isAccessFailure(err) }

func wrapBoltOpenErr(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, berrors.ErrTimeout):
		return fmt.Errorf("%w: %s %w", ErrStore, path, errInUse)
	default:
		return fmt.Errorf("%w: open %s: %w", ErrStore, path, err)
	}
}

// scanBoltPages checks a bbolt file for damage by reading every used page. A damaged page causes a panic, which the
// caller can recover from. Without this check, bbolt could panic later in its own goroutine and crash the process.
func scanBoltPages(path string) error {
	info, err := os.Stat(path)
	isEmpty := err == nil && info.Size() == 0
	if isEmpty || errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: fileLockTimeout})
	if err != nil {
		return wrapBoltOpenErr(path, err)
	}
	defer func() { _ = db.Close() }() // also after a panic; nothing was written
	return wrapBoltOpenErr(path, db.View(func(tx *bbolt.Tx) error { return tx.ForEach(scanBoltBucket) }))
}

// scanBoltBucket reads a bucket. It checks names too, because a vote or a log whose name is damaged would seem absent.
func scanBoltBucket(name []byte, b *bbolt.Bucket) error {
	switch string(name) {
	case "logs":
		// A writable open would panic at a misplaced key, while its other goroutine is still reading.
		var previous []byte
		return b.ForEach(func(key, _ []byte) error {
			if bytes.Compare(previous, key) >= 0 || b.Get(key) == nil {
				return fmt.Errorf("the keys near %x are damaged", key)
			}
			previous = key
			return nil
		})
	case "conf":
		return b.ForEach(func(key, stored []byte) error {
			_, err := verifyValue(key, stored)
			return err
		})
	default:
		return fmt.Errorf("the name of bucket %q is damaged", name)
	}
}
