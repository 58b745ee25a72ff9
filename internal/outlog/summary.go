package outlog

import (
	"errors"
	"hash/crc32"
	"io"
	"math"
)

// segmentSummary lists a segment's frame ranges and deletion markers in offset order, for building the index. It comes
// either from reading the whole segment or from the segment's index file.
type segmentSummary struct {
	segmentStats
	items []segmentSummaryItem
}

// segmentStats holds totals for all frames of a segment, both live and dead.
type segmentStats struct {
	minRun, maxRun uint64 // range of runs in Data and Skip frames; minRun > maxRun if there are none
	dataBytes      int64  // total size of Data and Skip frames
	dropBytes      int64  // total size of drop frames
}

func newSegmentStats() segmentStats { return segmentStats{minRun: math.MaxUint64} }

func (s *segmentStats) countRecord(r *record) {
	if r.isDeletionMarker() {
		s.dropBytes += int64(r.size)
		return
	}
	s.dataBytes += int64(r.size)
	s.minRun = min(s.minRun, r.key.Run)
	s.maxRun = max(s.maxRun, r.key.Run)
}

// segmentSummaryItem describes one part of a segment: either a range of one key's frames (if kind is Data) or a
// deletion marker.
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

func (s *checksumReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := s.r.ReadAt(p, off)
	if off != s.off {
		return 0, errFormat
	}
	s.off += int64(n)
	s.crc = crc32.Update(s.crc, castagnoli, p[:n])
	return n, err
}

// segmentSummaryBuilder collects the items of a segmentSummary. It groups frames into extents (frame ranges) exactly as
// the in-memory index does.
type segmentSummaryBuilder struct {
	items     []segmentSummaryItem
	lastByKey map[Key]int32    // position in items of each key's newest extent
	runDropAt map[uint64]int32 // position in items before which each run's items are dead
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
	// The last part of a pack deletes the run's other output. So it starts a new item, and ends all items of the run.
	if isLastPackPart(r.key, r.Seq) {
		b.runDropAt[r.key.Run] = int32(len(b.items))
	}

	item := b.openItem(r.key)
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

// openItem returns k's newest item, to which further frames may be added. It returns nil if k has no item, or if a
// deletion has ended that item.
func (b *segmentSummaryBuilder) openItem(k Key) *segmentSummaryItem {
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

// canExtend reports whether a frame of the given size, at offset off of the same segment, can be added to the item.
func (item *segmentSummaryItem) canExtend(off int64, size int) bool {
	ext := extent{off: uint32(item.off)}
	ext.extend(int(item.diskBytes))
	return ext.canExtend(ext.seg, off, size)
}

// addSummary adds the items of segment seg to the index. Segments must be added in order.
func (idx *frameIndex) addSummary(seg uint32, summary *segmentSummary) {
	idx.liveBytes[seg] += 0
	for i := range summary.items {
		it := &summary.items[i]
		switch it.kind {
		case kindDropKey:
			idx.drop(it.key)
		case kindDropRun:
			idx.dropRun(it.key.Run)
		default:
			idx.dropKeysReplacedByPack(it.key, it.lastSeq)
			e := idx.findOrNew(it.key)
			idx.appendExtent(&e, newExtent(e.storedBytes, it.firstSeq, seg, it.off, int(it.diskBytes)))
			idx.addFrameSizesToEntry(&e, it.lastSeq, it.storedBytes, it.skippedBytes)
			idx.saveEntry(&e)
		}
	}
}
