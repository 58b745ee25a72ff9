package spill

import (
	"math/bits"

	"golang.org/x/sys/unix"
)

// minBlockSize is the smallest unit in which disk space is returned, in bytes.
const minBlockSize = 4096

// slot is the part of the file that is reserved for one item.
type slot struct {
	offset int64
	size   int
}

// roomFor rounds a size up to one of eight steps between two powers of two, so that freed room fits later items.
func roomFor(size int) int {
	step := 1 << max(bits.Len(uint(size))-4, 8)
	return (max(size, 1) + step - 1) / step * step
}

// blockRange returns the first and last file system block that a slot overlaps.
func (s *File) blockRange(room slot) (first, last int64) {
	return room.offset / s.blockSize, (room.offset + int64(room.size) - 1) / s.blockSize
}

// allocate returns a free slot of the given size, or a new one at the end of the file.
func (s *File) allocate(size int) slot {
	s.mu.Lock()
	defer s.mu.Unlock()
	room := slot{offset: s.end, size: size}
	if free := s.free[size]; len(free) > 0 {
		room.offset, s.free[size] = free[len(free)-1], free[:len(free)-1]
	} else {
		s.end += int64(size)
	}
	first, last := s.blockRange(room)
	for int64(len(s.blockUsers)) <= last {
		s.blockUsers = append(s.blockUsers, 0)
	}
	for block := first; block <= last; block++ {
		s.blockUsers[block]++
	}
	return room
}

// release frees a slot, and returns the blocks that no other item uses to the file system. It punches the hole under
// the lock, because a concurrent Put could otherwise write to one of those blocks first.
func (s *File) release(room slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, last := s.blockRange(room)
	for block := first; block <= last; block++ {
		s.blockUsers[block]--
	}
	// Only the two outer blocks can be shared with other slots.
	if s.blockUsers[first] > 0 {
		first++
	}
	if s.blockUsers[last] > 0 {
		last--
	}
	if first <= last {
		// On a file system without holes this fails, and the space stays allocated until the slot is reused.
		const mode = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
		_ = unix.Fallocate(int(s.file.Fd()), mode, first*s.blockSize, (last-first+1)*s.blockSize)
	}
	s.free[room.size] = append(s.free[room.size], room.offset)
}

// DiskUsage returns the bytes that the file occupies on disk, or 0 if there is no file or its size is unknown.
func (s *File) DiskUsage() int64 {
	var stat unix.Stat_t
	if s == nil || unix.Fstat(int(s.file.Fd()), &stat) != nil {
		return 0
	}
	return stat.Blocks * 512 // the unit of st_blocks, whatever the block size is
}
