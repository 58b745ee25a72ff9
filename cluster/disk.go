package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

const (
	raftLogFileName = "raft.db"
	// snapshotsKept is the number of snapshots on disk. The older one is kept for operators to inspect. Raft can fall
	// back to it only if gaplessSnapshotStore allows that.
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
	if err := checkBoltFileLength(path); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrStore, path, err)
	}
	// bbolt memory-maps the file, so damage that checkBoltFileLength missed causes a memory fault or a panic in bbolt.
	// Turn both into errors.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			store, err = nil, fmt.Errorf("%w: %s is damaged: %v", ErrStore, path, p)
		}
	}()
	if err := scanBoltPages(path); err != nil {
		return nil, err
	}
	store, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{
		Timeout: fileLockTimeout,
		// Don't write the free list. A commit then takes two syncs and writes less, and bbolt rebuilds the list by
		// scanning the file at startup.
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
	}})
	return store, wrapBoltOpenErr(path, err)
}

func wrapBoltOpenErr(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, berrors.ErrTimeout):
		return fmt.Errorf("%w: %s is in use by another process", ErrStore, path)
	default:
		return fmt.Errorf("%w: open %s: %w", ErrStore, path, err)
	}
}

// scanBoltPages reads every page in use, so that a damaged page causes a panic that the caller can recover from.
// Otherwise bbolt would find the damage in its own goroutine when it opens the file for writing, and crash the process
// without a helpful message.
func scanBoltPages(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		return nil
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: fileLockTimeout})
	if err != nil {
		return wrapBoltOpenErr(path, err)
	}
	err = db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(_, _ []byte) error { return nil })
		})
	})
	return wrapBoltOpenErr(path, errors.Join(err, db.Close()))
}

// The layout of a bbolt file, as far as checkBoltFileLength needs it. The file starts with two meta pages. Each has a
// 16-byte header followed by the meta fields.
const (
	boltMagic          = 0xED0CDAED
	metaHeaderSize     = 16
	metaSize           = 64 // including the checksum
	metaChecksumOffset = 56 // the checksum is the FNV-1a of the preceding meta fields
	minPageSize        = 512
	maxPageSize        = 64 << 10
)

// checkBoltFileLength checks that a bbolt file is at least as long as its newest meta page requires. If a full disk or
// an incomplete copy truncated the file, bbolt would read past its end. A missing file is not an error.
func checkBoltFileLength(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 { // bbolt initializes an empty file
		return err
	}
	minSize, found := int64(0), false
	var newestTxID uint64
	for _, offset := range possibleMetaPageOffsets() {
		page := make([]byte, metaHeaderSize+metaSize)
		if _, err := f.ReadAt(page, offset); err != nil {
			continue
		}
		meta := page[metaHeaderSize:]
		hash := fnv.New64a()
		hash.Write(meta[:metaChecksumOffset])
		if binary.NativeEndian.Uint32(meta) != boltMagic ||
			hash.Sum64() != binary.NativeEndian.Uint64(meta[metaChecksumOffset:]) {
			continue
		}
		if txid := binary.NativeEndian.Uint64(meta[48:]); !found || txid > newestTxID {
			found, newestTxID = true, txid
			minSize = int64(binary.NativeEndian.Uint64(meta[40:])) * int64(binary.NativeEndian.Uint32(meta[8:]))
		}
	}
	switch {
	case !found:
		return fmt.Errorf("no valid meta page in %d bytes: the file is cut short, damaged or not a Raft log",
			info.Size())
	case info.Size() < minSize:
		return fmt.Errorf("the file is cut short: %d bytes of at least %d", info.Size(), minSize)
	}
	return nil
}

// possibleMetaPageOffsets returns all offsets at which a bbolt file may have one of its two meta pages. The first meta
// page is at offset 0, and the second is one page later. The page size that the file records may be damaged, so the
// result has an offset for every possible page size.
func possibleMetaPageOffsets() []int64 {
	offsets := []int64{0}
	for size := int64(minPageSize); size <= maxPageSize; size *= 2 {
		offsets = append(offsets, size)
	}
	return offsets
}
