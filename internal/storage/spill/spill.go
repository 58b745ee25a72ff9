// Package spill stores immutable bytes in a file instead of on the heap, for as long as the process refers to them.
// [File.Put] stores bytes and returns a [StoredBytes] from which to read them.
//
// The file is unlinked and disappears with the process, because nothing in it needs to survive. Recently used parts
// stay in the kernel's page cache, which evicts them when the host needs memory. The disk space of a StoredBytes is
// released once the garbage collector finds it unreachable.
//
// The package starts a goroutine only to call File.OnReadError.
package spill

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"runtime"
	"slices"
	"sync"
	"weak"

	"golang.org/x/sys/unix"
)

// File is a temporary file that holds byte strings to keep them off the heap. It has no Close method, because the
// strings may be read until the process exits.
//
// A nil *File is valid, and stores the strings on the heap.
type File struct {
	// FreeSpace, if set, returns how many more bytes may be written to the disk. Set it before the first Put.
	FreeSpace func() uint64
	// OnReadError, if set, is called when a read fails. The read also panics, but its caller might recover from the
	// panic. OnReadError runs in its own goroutine, so it may take locks that the caller holds. Set it before the first
	// Put.
	OnReadError func(error)

	file      *os.File
	blockSize int64 // block size of the file system

	mu         sync.Mutex      // guards the fields below
	end        int64           // offset just past the last slot (reserved range) of the file
	free       map[int][]int64 // offsets of free slots, by size
	blockUsers []int32         // for each block of the file, how many allocated slots overlap it
}

// Open creates a temporary file at path and unlinks it immediately. The path only determines which disk holds the data.
func Open(path string) (*File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	var stat unix.Stat_t
	if err := errors.Join(os.Remove(path), unix.Fstat(int(f.Fd()), &stat)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	blockSize := max(int64(stat.Blksize), minBlockSize) //nolint:unconvert // Blksize is an int32 on arm64
	return &File{file: f, blockSize: blockSize, free: map[int][]int64{}}, nil
}

// StoredBytes is an immutable byte string that was stored in a File.
type StoredBytes struct {
	spill    *File
	offset   int64
	size     int
	checksum uint32
	heap     []byte // the data, if there is no File or writing to it was not possible
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// RangeChecksum returns the checksum of a range of bytes. Pass it to StoredBytes.ReadRange to read that range later.
func RangeChecksum(part []byte) uint16 { return uint16(crc32.Checksum(part, castagnoli)) }

// Put stores a copy of data. If the disk is full or the write fails, the copy stays on the heap.
func (f *File) Put(data []byte) *StoredBytes {
	if f == nil || !f.hasSpaceFor(len(data)) {
		return copyToHeap(data)
	}
	slot := f.allocate(slotSizeFor(len(data)))
	if _, err := f.file.WriteAt(data, slot.offset); err != nil {
		f.freeSlot(slot)
		return copyToHeap(data)
	}

	stored := &StoredBytes{
		spill:    f,
		offset:   slot.offset,
		size:     len(data),
		checksum: crc32.Checksum(data, castagnoli),
	}
	// Free the slot once stored is unreachable. A strong reference to f would prevent that, because f's callbacks can
	// lead back to stored.
	weakFile := weak.Make(f)
	runtime.AddCleanup(stored, func(slot fileSlot) {
		if file := weakFile.Value(); file != nil {
			file.freeSlot(slot)
		}
	}, slot)
	return stored
}

func (f *File) hasSpaceFor(size int) bool { return f.FreeSpace == nil || f.FreeSpace() >= uint64(size) }

func copyToHeap(data []byte) *StoredBytes {
	return &StoredBytes{heap: slices.Clone(data), size: len(data)}
}

// Bytes returns the stored bytes, which the caller must not modify. It panics if the disk fails or returns corrupted
// data. Such a failure is as bad as faulty memory, so the process can't continue.
func (s *StoredBytes) Bytes() []byte {
	if s.spill == nil {
		return s.heap
	}
	return s.readAndVerify(0, s.size, func(b []byte) bool { return crc32.Checksum(b, castagnoli) == s.checksum })
}

// ReadRange returns the stored bytes in the range [start, end). checksum must be the result of RangeChecksum for those
// bytes. Like Bytes, it panics if the read fails.
func (s *StoredBytes) ReadRange(start, end int, checksum uint16) []byte {
	if s.spill == nil {
		return s.heap[start:end]
	}
	return s.readAndVerify(start, end, func(b []byte) bool { return RangeChecksum(b) == checksum })
}

func (s *StoredBytes) readAndVerify(start, end int, isIntact func([]byte) bool) []byte {
	b := make([]byte, end-start)
	_, err := s.spill.file.ReadAt(b, s.offset+int64(start))
	runtime.KeepAlive(s) // otherwise the slot could be freed and reused during the read
	if err == nil && !isIntact(b) {
		err = errors.New("wrong checksum")
	}

	if err != nil {
		err = fmt.Errorf("read history from the data disk, which may be failing: %w", err)
		if s.spill.OnReadError != nil {
			go s.spill.OnReadError(err)
		}
		panic(err)
	}
	return b
}
