package outlog

// extent is an index entry that locates consecutive chunks of one command's output in a segment file.
//
// An extent is dense if its chunks are adjacent on disk. It is sparse if output from other commands lies between them.
// The size of an extent includes only its own chunks.
type extent struct {
	// pos is the byte position in the command's output at which the first frame's data starts.
	pos uint64
	// seqAndSize holds two numbers, to save memory. The upper 40 bits are the first frame's sequence number.
	// The lower 24 bits are the size of all the frames on disk.
	seqAndSize uint64
	seg        uint32 // segment number
	off        uint32 // offset of the first frame in the segment's file
}

const (
	// extentSizeBits is the number of low bits of extent.seqAndSize that hold the size.
	extentSizeBits = 24
	// maxExtentSeq is the highest sequence number that fits in extent.seqAndSize. Higher numbers are clamped to this
	// value.
	maxExtentSeq = 1<<(64-extentSizeBits) - 1

	// maxSparseExtent is the most bytes that one index entry can cover if its data is not contiguous on disk. The limit
	// is high enough to keep the index below 1% of the data size.
	maxSparseExtent = 4 << 10
	// maxDenseExtent is the size limit in bytes for an index entry whose chunks of output are adjacent on disk.
	maxDenseExtent = 128 << 10
)

func newExtent(pos, seq uint64, seg uint32, off int64, diskBytes int) extent {
	firstSeq := min(seq, maxExtentSeq)
	return extent{pos: pos, seqAndSize: firstSeq<<extentSizeBits | uint64(diskBytes), seg: seg, off: uint32(off)}
}

func (e extent) diskBytes() int { return int(e.seqAndSize & (1<<extentSizeBits - 1)) }

func (e extent) firstSeq() uint64 { return e.seqAndSize >> extentSizeBits }

// canExtend reports whether one more chunk of output can be added to e. The arguments give the chunk's location and
// size on disk.
func (e extent) canExtend(seg uint32, off int64, size int) bool {
	if e.seg != seg {
		return false
	}
	total := e.diskBytes() + size
	staysDense := int64(e.off)+int64(e.diskBytes()) == off
	return total <= maxSparseExtent || (staysDense && total <= maxDenseExtent)
}

// extend grows e by the given number of bytes on disk. The caller must check canExtend first, or the size could
// overflow into the upper bits of e.seqAndSize.
func (e *extent) extend(size int) { e.seqAndSize += uint64(size) }

// startsAfter reports whether e begins later in the output log than the given position. The position is a segment
// number and a byte offset in that segment.
func (e extent) startsAfter(seg uint64, off int64) bool {
	if uint64(e.seg) != seg {
		return uint64(e.seg) > seg
	}
	return int64(e.off) > off
}
