package spill

import (
	"math/bits"

	"golang.org/x/sys/unix"
)

// Each byte string occupies one slot, which is a range of the file. A freed slot is reused for the next string that
// needs a slot of the same size. Until then, its disk blocks are given back to the file system by punching a hole in
// the file. Neighboring slots can share a block, so File.blockUsers counts the slots in each block.

// minBlockSize is the smallest unit in which disk space is given back to the file system, in bytes.
const minBlockSize = 4096

// minSlotSize is the least space that is reserved for a byte string, in bytes.
const minSlotSize = 256

// fileSlot is the range of a File that is reserved for one byte string.
type fileSlot struct {
	offset int64
	size   int
}

// slotSizeFor returns how many bytes of the file to reserve for size bytes of data. It rounds up, so that a freed slot
// can be reused for data of a similar size.
func slotSizeFor(size int) int {
	// Round up to a multiple of step. There are eight steps from one power of two to the next, unless that would make a
	// step smaller than minSlotSize.
	nextPowerOfTwo := 1 << bits.Len(uint(size))
	previousPowerOfTwo := nextPowerOfTwo / 2
	step := max(previousPowerOfTwo/8, minSlotSize)
	steps := (max(size, 1) + step - 1) / step
	return steps * step
}

// blockRange returns the first and last file system block that a slot overlaps.
func (f *File) blockRange(slot fileSlot) (first, last int64) {
	return slot.offset / f.blockSize, (slot.offset + int64(slot.size) - 1) / f.blockSize
}

// allocate reserves a slot (range) of the given size in the file. It reuses a freed slot, or else extends the file.
func (f *File) allocate(size int) fileSlot {
	f.mu.Lock()
	defer f.mu.Unlock()
	slot := fileSlot{offset: f.end, size: size}
	if free := f.free[size]; len(free) > 0 {
		slot.offset = free[len(free)-1]
		f.free[size] = free[:len(free)-1]
	} else {
		f.end += int64(size)
	}

	first, last := f.blockRange(slot)
	for int64(len(f.blockUsers)) <= last {
		f.blockUsers = append(f.blockUsers, 0)
	}
	for block := first; block <= last; block++ {
		f.blockUsers[block]++
	}
	return slot
}

// freeSlot marks a byte range of the file as reusable. It also frees the range's disk blocks, except those that other
// slots still use.
func (f *File) freeSlot(slot fileSlot) {
	// Hold the lock throughout, so that a concurrent Put can't write to a block that is about to be released.
	f.mu.Lock()
	defer f.mu.Unlock()

	first, last := f.blockRange(slot)
	for block := first; block <= last; block++ {
		f.blockUsers[block]--
	}

	// Punch a hole over the unused blocks. Only the first and the last block can be shared with other slots.
	if f.blockUsers[first] > 0 {
		first++
	}
	if f.blockUsers[last] > 0 {
		last--
	}
	if first <= last {
		// On a file system without holes this fails, and the space stays allocated until the slot is reused.
		const mode = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
		_ = unix.Fallocate(int(f.file.Fd()), mode, first*f.blockSize, (last-first+1)*f.blockSize)
	}

	f.free[slot.size] = append(f.free[slot.size], slot.offset)
}

// DiskUsage returns the bytes that the file occupies on disk, or 0 if there is no file or its size is unknown.
func (f *File) DiskUsage() int64 {
	var stat unix.Stat_t
	if f == nil || unix.Fstat(int(f.file.Fd()), &stat) != nil {
		return 0
	}
	return stat.Blocks * 512 // st_blocks counts 512-byte units, regardless of the block size
}
