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

// segmentSummaryItem is one element of a segmentSummary. An item of kind Data describes a range of stored output for
// one Key. The other kinds record that the output of a Key, or of a whole run, was deleted.
type segmentSummaryItem struct {
	kind                      FrameKind
	diskBytes                 uint32
	key                       Key
	off                       int64
	firstSeq, lastSeq         uint64
	storedBytes, skippedBytes uint64
}

// summarizeSegment reads a whole segment and returns its summary. It returns a *CorruptError if a frame is invalid, and
// ErrMismatch if the segment's checksum is wrong.
func summarizeSegment(v *segmentView) (*segmentSummary, error) {
	summary := &segmentSummary{segmentStats: newSegmentStats()}
	crcReader := &checksumReader{r: v}
	if err := checkSegmentMagic(crcReader, v.info.No); err != nil {
		return nil, err
	}

	// Scan the frames through crcReader, so that the same pass computes the segment's checksum.
	scan := newFrameScanner(v, magicLen, bulkBufferSize, nil)
	scan.r = crcReader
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
		return nil, segmentMismatchError(v.info.No, errChecksum)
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

// segmentSummaryBuilder collects the items of a segmentSummary. It groups output frames into the same ranges as the
// in-memory index does.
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
		b.items = append(b.items, segmentSummaryItem{kind: r.Kind, key: r.key, off: off})
	case kindDropRun:
		b.runDropAt[r.key.Run] = int32(len(b.items))
		b.items = append(b.items, segmentSummaryItem{kind: r.Kind, key: r.key, off: off})
	default:
		b.addData(r, off)
	}
}

func (b *segmentSummaryBuilder) addData(r *record, off int64) {
	// The last frame of a pack (a run's merged output) deletes the run's other output. So it ends all items of the run,
	// and starts a new one.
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
	if len(b.runDropAt) > 0 {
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
	ext := extent{off: uint32(item.off)}
	ext.extend(int(item.diskBytes))
	return ext.canExtend(ext.seg, off, size)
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
			idx.dropKeysReplacedByPack(item.key, item.lastSeq)
			e := idx.findOrNew(item.key)
			idx.appendExtent(&e, newExtent(e.storedBytes, item.firstSeq, seg, item.off, int(item.diskBytes)))
			idx.addFrameSizesToEntry(&e, item.lastSeq, item.storedBytes, item.skippedBytes)
			idx.saveEntry(&e)
		}
	}
}
