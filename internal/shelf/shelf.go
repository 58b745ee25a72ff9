// Package shelf keeps immutable bytes in a file instead of the heap, for as long as the process refers to them.
//
// The file has no name and is gone with the process: nothing in it needs to survive. Recently used parts stay in the kernel's page cache, which
// gives them up when the host needs memory. An item's room is used again once the garbage collector has found the item unreachable.
package shelf

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"os"
	"runtime"
	"slices"
	"sync"
)

// Shelf is the file. A nil Shelf keeps everything in the heap. It has no Close, since items may be read until the process ends.
type Shelf struct {
	file *os.File

	mu   sync.Mutex // guards what follows
	end  int64
	free map[int][]int64 // offsets, by size
}

// Open makes a shelf on the disk of path, which it creates and deletes at once.
func Open(path string) (*Shelf, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &Shelf{file: f, free: map[int][]int64{}}, nil
}

// Item is some bytes on a shelf.
type Item struct {
	shelf  *Shelf
	offset int64
	size   int
	sum    uint32
	heap   []byte // where there is no shelf, or no room on it
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum gives the checksum that Part needs.
func Sum(part []byte) uint16 { return uint16(crc32.Checksum(part, castagnoli)) }

// Put stores a copy of data. If the disk doesn't take it, it stays in the heap.
func (s *Shelf) Put(data []byte) *Item {
	if s != nil {
		room := slot{size: roomFor(len(data))}
		room.offset = s.take(room.size)
		if _, err := s.file.WriteAt(data, room.offset); err == nil {
			item := &Item{shelf: s, offset: room.offset, size: len(data), sum: crc32.Checksum(data, castagnoli)}
			runtime.AddCleanup(item, s.giveBack, room)
			return item
		}
		s.giveBack(room)
	}
	return &Item{heap: slices.Clone(data), size: len(data)}
}

type slot struct {
	offset int64
	size   int
}

// roomFor rounds a size up to one of eight steps between two powers of two, so that freed room fits later items.
func roomFor(size int) int {
	step := 1 << max(bits.Len(uint(size))-4, 8)
	return (size + step - 1) / step * step
}

func (s *Shelf) take(size int) (offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if free := s.free[size]; len(free) > 0 {
		offset, s.free[size] = free[len(free)-1], free[:len(free)-1]
		return offset
	}
	offset, s.end = s.end, s.end+int64(size)
	return offset
}

func (s *Shelf) giveBack(room slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free[room.size] = append(s.free[room.size], room.offset)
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
		panic(fmt.Errorf("read history from the data disk, which may be failing: %w", err))
	}
	return b
}
