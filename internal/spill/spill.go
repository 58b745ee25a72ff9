// Package spill keeps immutable bytes in a file instead of the heap, for as long as the process refers to them.
//
// The file has no name and is gone with the process: nothing in it needs to survive. Recently used parts stay in the kernel's page cache, which
// gives them up when the host needs memory. An item's disk space is returned once the garbage collector has found
// the item unreachable.
package spill

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// File is the file. A nil Shelf keeps everything in the heap. It has no Close, since items may be read until the process ends.
type File struct {
	// Room, if set, returns how many more bytes may be written to the disk. Set it before the first Put.
	Room func() uint64
	// OnReadError, if set, is called when a read fails, because the reader may recover from the panic that follows.
	// It runs in its own goroutine, so it may take locks that the reader holds. Set it before the first Put.
	OnReadError func(error)

	file      *os.File
	blockSize int64 // of the file system

	mu         sync.Mutex // guards what follows
	end        int64
	free       map[int][]int64 // offsets, by size
	blockUsers []int32         // for each block of the file, how many allocated slots overlap it
}

// Open makes a shelf on the disk of path, which it creates and deletes at once.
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

// Item is some bytes on a shelf.
type Item struct {
	shelf  *File
	offset int64
	size   int
	sum    uint32
	heap   []byte // where there is no shelf, or no room on it
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum gives the checksum that Part needs.
func Sum(part []byte) uint16 { return uint16(crc32.Checksum(part, castagnoli)) }

// Put stores a copy of data. If the disk has no room or the write fails, the copy stays in the heap.
func (s *File) Put(data []byte) *Item {
	if s != nil && (s.Room == nil || s.Room() >= uint64(len(data))) {
		room := s.allocate(roomFor(len(data)))
		if _, err := s.file.WriteAt(data, room.offset); err == nil {
			item := &Item{shelf: s, offset: room.offset, size: len(data), sum: crc32.Checksum(data, castagnoli)}
			runtime.AddCleanup(item, s.release, room)
			return item
		}
		s.release(room)
	}
	return &Item{heap: slices.Clone(data), size: len(data)}
}

// All gives the item's bytes, which must not be changed. Like Part, it panics if the disk fails or returns other bytes than it was given:
// that is lost memory, and the process can't go on without it.
func (it *Item) All() []byte {
	if it.shelf == nil {
		return it.heap
	}
	return it.read(0, it.size, func(b []byte) bool { return crc32.Checksum(b, castagnoli) == it.sum })
}

// Part gives some of the item's bytes, whose Sum the caller has kept.
func (it *Item) Part(from, to int, sum uint16) []byte {
	if it.shelf == nil {
		return it.heap[from:to]
	}
	return it.read(from, to, func(b []byte) bool { return Sum(b) == sum })
}

func (it *Item) read(from, to int, intact func([]byte) bool) []byte {
	b := make([]byte, to-from)
	_, err := it.shelf.file.ReadAt(b, it.offset+int64(from))
	runtime.KeepAlive(it) // or its room may be given away during the read
	if err == nil && !intact(b) {
		err = errors.New("wrong checksum")
	}
	if err != nil {
		err = fmt.Errorf("read history from the data disk, which may be failing: %w", err)
		if it.shelf.OnReadError != nil {
			go it.shelf.OnReadError(err)
		}
		panic(err)
	}
	return b
}
