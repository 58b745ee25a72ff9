package outlog

import (
	"errors"
	"hash/crc32"
	"io"
	"math"
)

// The store's in-memory index is rebuilt from one summary per segment. A summary is much smaller than its segment,
// because it describes a whole series of one key's frames (an extent) as one item. It also lists the deletion markers,
// so replaying the summaries in order gives the same index as appending the frames did.
//
// A segment is a file of frames, and a record is a decoded frame. A Key identifies one run's output on one machine.

// segmentSummary describes the contents of a segment in enough detail to rebuild the index. It comes either from
// reading the whole segment or from the segment's index file.
type segmentSummary struct {
	segmentStats
	items []segmentSummaryItem // ordered by offset
}

// segmentStats holds totals for all frames in a segment, including deleted ones.
type segmentStats struct {
	minRun, maxRun uint64 // range of runs in Data and Skip frames; minRun > maxRun if there are none
	dataBytes      int64  // total size of Data and Skip frames
	markerBytes    int64  // total size of deletion markers
}

func newSegmentStats() segmentStats { return segmentStats{minRun: math.MaxUint64} }

func (s *segmentStats) countRecord(r *record) {
	if r.isDeletionMarker() {
		s.markerBytes += int64(r.size)
		return
	}
	s.dataBytes += int64(r.size)
	s.minRun = min(s.minRun, r.key.Run)
	s.maxRun = max(s.maxRun, r.key.Run)
}

// segmentSummaryItem is one entry in a segmentSummary. If its kind is Data, it locates a piece of one command's output.
//
// Any other item records that output was deleted, either for one machine or for a whole run. Such an item uses only the
// fields kind, key and off.
type segmentSummaryItem struct {
	kind                      FrameKind
	diskBytes                 uint32 // total size of the frames on disk
	key                       Key
	off                       int64  // offset of the first frame in the segment
	firstSeq, lastSeq         uint64 // sequence numbers of the first and the last frame
	storedBytes, skippedBytes uint64 // bytes of output that the frames hold, and that were left out
}

// summarizeSegment reads a whole segment and returns its summary. It returns a *CorruptError if a frame is invalid, and
// ErrMismatch if the segment's checksum is wrong.
func summarizeSegment(v *segmentView) (*segmentSummary, error) {
	summary := &segmentSummary{segmentStats: newSegmentStats()}
	crcReader := &checksumReader{r: v}
	if err := checkSegmentMagic(crcReader, v.info.FirstNo); err != nil {
		return nil, err
	}

	// Scan the frames through crcReader, so that the same pass computes the segment's checksum.
	var noBufferToReuse []byte
	scan := newFrameScanner(v, magicLen, bulkBufferSize, noBufferToReuse)
	scan.r = crcReader // instead of v
	builder := segmentSummaryBuilder{lastByKey: make(map[Key]int32), runDropAt: make(map[uint64]int32)}
	for {
		r, off, err := scan.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		summary.countRecord(&r)
		builder.add(&r, off)
	}

	if crcReader.crc != v.info.CRC {
		return nil, segmentMismatchError(v.info.FirstNo, errChecksum)
	}
	summary.items = builder.items
	return summary, nil
}

func checkSegmentMagic(r io.ReaderAt, seg uint64) error {
	magic := make([]byte, magicLen)
	if _, err := r.ReadAt(magic, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if string(magic) != segmentMagic {
		return &CorruptError{Segment: seg, Err: errFormat}
	}
	return nil
}

// checksumReader computes the CRC32C of the bytes that are read through it. Reads must be sequential and start at
// offset 0.
type checksumReader struct {
	r   io.ReaderAt
	crc uint32
	off int64
}

func (c *checksumReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.r.ReadAt(p, off)
	if off != c.off {
		return 0, errFormat
	}
	c.off += int64(n)
	c.crc = crc32.Update(c.crc, castagnoli, p[:n])
	return n, err
}

// segmentSummaryBuilder collects the items of a segmentSummary. It groups consecutive pieces of a command's output into
// one item, in the same way as the in-memory index.
type segmentSummaryBuilder struct {
	items []segmentSummaryItem
	// lastByKey holds the position in items of each key's newest extent.
	lastByKey map[Key]int32
	// runDropAt holds the position in items at which each run's output was last deleted or merged. The run's earlier
	// items must not be extended.
	runDropAt map[uint64]int32
}

func (b *segmentSummaryBuilder) add(r *record, off int64) {
	switch r.Kind {
	case kindDropKey:
		delete(b.lastByKey, r.key)
	case kindDropRun:
		b.runDropAt[r.key.Run] = int32(len(b.items))
	default:
		b.addData(r, off)
		return
	}
	b.items = append(b.items, segmentSummaryItem{kind: r.Kind, key: r.key, off: off})
}

func (b *segmentSummaryBuilder) addData(r *record, off int64) {
	// A pack holds the merged output of all machines in a run. Its last frame deletes the run's other output, so none
	// of the run's earlier items may be extended.
	if isLastPackPart(r.key, r.Seq) {
		b.runDropAt[r.key.Run] = int32(len(b.items))
	}

	item := b.extendableItem(r.key)
	if item != nil && item.canExtend(off, r.size) {
		item.diskBytes += uint32(r.size)
		item.lastSeq = r.Seq
		item.storedBytes += uint64(len(r.Data))
		item.skippedBytes += r.Skipped
		return
	}

	b.lastByKey[r.key] = int32(len(b.items))
	b.items = append(b.items, segmentSummaryItem{
		kind:         Data,
		key:          r.key,
		off:          off,
		diskBytes:    uint32(r.size),
		firstSeq:     r.Seq,
		lastSeq:      r.Seq,
		storedBytes:  uint64(len(r.Data)),
		skippedBytes: r.Skipped,
	})
}

// extendableItem returns the newest summary item for key k, so that the caller can extend it. It returns nil if the key
// has no item, or if the key's output was deleted after that item was added.
func (b *segmentSummaryBuilder) extendableItem(k Key) *segmentSummaryItem {
	i, ok := b.lastByKey[k]
	if !ok {
		return nil
	}
	if len(b.runDropAt) > 0 { // an optimization for segments without deleted runs
		dropAt, dropped := b.runDropAt[k.Run]
		if dropped && i < dropAt {
			return nil
		}
	}
	return &b.items[i]
}

// canExtend reports whether a frame with the given offset and size can be added to the item. The frame must be in the
// same segment as the item.
func (item *segmentSummaryItem) canExtend(off int64, size int) bool {
	// Convert the item to an extent, so that the index's own size limits decide. Any segment number will do.
	const sameSegment = 0
	ext := extent{seg: sameSegment, off: uint32(item.off)}
	ext.extend(int(item.diskBytes))
	return ext.canExtend(sameSegment, off, size)
}

// addSummary adds the contents of segment number seg to the index. Segments must be added in order.
func (idx *frameIndex) addSummary(seg uint32, summary *segmentSummary) {
	idx.liveBytes[seg] += 0 // creates the map entry, even if the segment has no output
	for i := range summary.items {
		item := &summary.items[i]
		switch item.kind {
		case kindDropKey:
			idx.drop(item.key)
		case kindDropRun:
			idx.dropRun(item.key.Run)
		default:
			idx.dropKeysReplacedByPack(item.key, item.lastSeq) // only if the item ends a pack

			entry := idx.findOrNew(item.key) // a copy, which saveEntry stores
			outputPos := entry.storedBytes   // the new extent follows the key's earlier output
			idx.appendExtent(&entry, newExtent(outputPos, item.firstSeq, seg, item.off, int(item.diskBytes)))
			idx.addFrameSizesToEntry(&entry, item.lastSeq, item.storedBytes, item.skippedBytes)
			idx.saveEntry(&entry)
		}
	}
}
