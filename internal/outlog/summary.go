package outlog

import (
	"encoding/binary"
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
	scan := newFrameScanner(v, magicLen, 4*readBufferSize, nil)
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
	// The last part of a pack is a separate item, and no extent of the run extends past it.
	if isLastPackPart(r.key, r.Seq) {
		b.runDropAt[r.key.Run] = int32(len(b.items))
	}
	n, ok := b.lastByKey[r.key]
	if ok && len(b.runDropAt) > 0 {
		if drop, dropped := b.runDropAt[r.key.Run]; dropped && n < drop {
			ok = false
		}
	}
	if ok {
		it := &b.items[n]
		if newExtent(0, 0, 0, it.off, int(it.diskBytes)).canExtend(0, off, r.size) {
			it.diskBytes += uint32(r.size)
			it.lastSeq = r.Seq
			it.storedBytes += uint64(len(r.Data))
			it.skippedBytes += r.Skipped
			return
		}
	}
	b.lastByKey[r.key] = int32(len(b.items))
	b.items = append(b.items, segmentSummaryItem{
		kind: Data, key: r.key, off: off, diskBytes: uint32(r.size),
		firstSeq: r.Seq, lastSeq: r.Seq, storedBytes: uint64(len(r.Data)), skippedBytes: r.Skipped,
	})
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

// indexFileMagic is the first bytes of an index file. Then come uvarints for the segment's SegmentInfo (No, Last, Gen,
// Bytes and CRC), its stats, the number of items, and the items. The file ends with the CRC32C of all preceding bytes.
const indexFileMagic = "spidx\x00\x01\n"

func encodeSummary(info SegmentInfo, summary *segmentSummary) []byte {
	b := make([]byte, 0, 64+16*len(summary.items))
	b = append(b, indexFileMagic...)
	for _, v := range []uint64{
		info.No, info.Last, uint64(info.Gen), uint64(info.Bytes), uint64(info.CRC),
		summary.minRun, summary.maxRun, uint64(summary.dataBytes), uint64(summary.dropBytes),
		uint64(len(summary.items)),
	} {
		b = binary.AppendUvarint(b, v)
	}
	prevOff := int64(0)
	for n := range summary.items {
		it := &summary.items[n]
		b = append(b, byte(it.kind))
		for _, v := range [...]uint64{it.key.Run, uint64(it.key.Target), uint64(it.off - prevOff)} {
			b = binary.AppendUvarint(b, v)
		}
		if it.kind == Data {
			for _, v := range [...]uint64{
				uint64(it.diskBytes), it.firstSeq, it.lastSeq - it.firstSeq, it.storedBytes, it.skippedBytes,
			} {
				b = binary.AppendUvarint(b, v)
			}
		}
		prevOff = it.off
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeSummary decodes an index file. It returns false if the file is damaged or does not match info.
func decodeSummary(b []byte, info SegmentInfo) (*segmentSummary, bool) {
	end := len(b) - 4
	if end < len(indexFileMagic) || string(b[:len(indexFileMagic)]) != indexFileMagic ||
		crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
		return nil, false
	}
	d := varintDecoder{buf: b[len(indexFileMagic):end]}
	for _, want := range []uint64{info.No, info.Last, uint64(info.Gen), uint64(info.Bytes), uint64(info.CRC)} {
		if d.uvarint() != want || d.failed {
			return nil, false
		}
	}
	summary := &segmentSummary{}
	summary.minRun, summary.maxRun = d.uvarint(), d.uvarint()
	summary.dataBytes, summary.dropBytes = int64(d.uvarint()), int64(d.uvarint())
	count := d.uvarint()
	if d.failed || count > uint64(len(d.buf)) {
		return nil, false
	}
	summary.items = make([]segmentSummaryItem, count)
	prevOff := int64(0)
	for n := range summary.items {
		if !d.decodeSummaryItem(&summary.items[n], prevOff, info.Bytes) {
			return nil, false
		}
		prevOff = summary.items[n].off
	}
	return summary, len(d.buf) == 0
}

func (d *varintDecoder) decodeSummaryItem(it *segmentSummaryItem, prevOff, segmentBytes int64) bool {
	if len(d.buf) == 0 {
		return false
	}
	it.kind, d.buf = FrameKind(d.buf[0]), d.buf[1:]
	it.key.Run, it.key.Target = d.uvarint(), d.uint32()
	delta := d.uvarint()
	if delta > uint64(segmentBytes) {
		return false
	}
	it.off = prevOff + int64(delta)
	switch it.kind {
	case kindDropKey, kindDropRun:
	case Data:
		it.diskBytes, it.firstSeq = d.uint32(), d.uvarint()
		it.lastSeq = it.firstSeq + d.uvarint()
		it.storedBytes, it.skippedBytes = d.uvarint(), d.uvarint()
		if it.diskBytes == 0 || it.diskBytes >= 1<<extentSizeBits {
			return false
		}
	default:
		return false
	}
	return !d.failed && it.off < segmentBytes
}
