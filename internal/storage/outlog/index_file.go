package outlog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
)

// An index file (.idx) stores the summary of one segment, so that Open doesn't have to read the segment itself. Its
// layout is below. All numbers are uvarints, except for the kind (1 byte) and the final checksum (4 bytes).
//
//	indexFileMagic
//	No, Last, Gen, Bytes and CRC of the segment
//	minRun, maxRun, dataBytes, markerBytes
//	number of items
//	for each item:
//		kind, run, target, offset minus the previous item's offset
//		for kind Data only: diskBytes, firstSeq, lastSeq minus firstSeq, storedBytes, skippedBytes
//	CRC32C of everything above

// indexFileMagic is the string with which every index file starts.
const indexFileMagic = "spidx\x00\x01\n"

// maxIndexFileBytes is the size above which an index file is considered damaged.
const maxIndexFileBytes = 4 * maxSegmentBytes

// Values for the sync argument of writeIndexFile.
const (
	withSync    = true
	withoutSync = false
)

// readIndexFile reads a segment's index file. It returns false if the file is missing or damaged, or if it does not
// match the given SegmentInfo.
func (s *Store) readIndexFile(info SegmentInfo) (*segmentSummary, bool) {
	f, err := s.fs.Open(filepath.Join(s.dir, info.indexFileName()), openExisting)
	if err != nil {
		return nil, false
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || size > maxIndexFileBytes {
		return nil, false
	}
	b := make([]byte, size)
	if n, _ := f.ReadAt(b, 0); int64(n) != size {
		return nil, false
	}
	return decodeSummary(b, info)
}

// writeIndexFile saves a segment's summary in its index file. Any error makes the store fail permanently.
func (s *Store) writeIndexFile(info SegmentInfo, summary *segmentSummary, sync bool) error {
	f, err := s.fs.Open(filepath.Join(s.dir, info.indexFileName()), createOrTruncate)
	if err != nil {
		return s.markSegmentFailed("create index of", info.FirstNo, err)
	}
	_, err = f.WriteAt(encodeSummary(info, summary), 0)
	if err == nil && sync {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return s.markSegmentFailed("write index of", info.FirstNo, err)
	}
	return nil
}

func encodeSummary(info SegmentInfo, summary *segmentSummary) []byte {
	b := make([]byte, 0, 64+16*len(summary.items)) // the capacity is an estimate
	b = append(b, indexFileMagic...)
	b = appendUvarints(b, info.FirstNo, info.LastNo, uint64(info.Gen), uint64(info.Bytes), uint64(info.CRC))
	b = appendUvarints(b, summary.minRun, summary.maxRun, uint64(summary.dataBytes), uint64(summary.markerBytes))
	b = appendUvarints(b, uint64(len(summary.items)))

	prevOff := int64(0)
	for i := range summary.items {
		item := &summary.items[i]
		b = append(b, byte(item.kind))
		b = appendUvarints(b, item.key.Run, uint64(item.key.Target), uint64(item.off-prevOff))
		if item.kind == Data {
			b = appendUvarints(b, uint64(item.diskBytes), item.firstSeq, item.lastSeq-item.firstSeq)
			b = appendUvarints(b, item.storedBytes, item.skippedBytes)
		}
		prevOff = item.off
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeSummary decodes an index file. It returns false if the file is damaged or does not match info.
func decodeSummary(b []byte, info SegmentInfo) (*segmentSummary, bool) {
	end := len(b) - crcLen
	if end < len(indexFileMagic) || string(b[:len(indexFileMagic)]) != indexFileMagic {
		return nil, false
	}
	if crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
		return nil, false
	}

	// The file must describe exactly this segment.
	d := varintDecoder{buf: b[len(indexFileMagic):end]}
	for _, want := range []uint64{info.FirstNo, info.LastNo, uint64(info.Gen), uint64(info.Bytes), uint64(info.CRC)} {
		if d.uvarint() != want || d.failed {
			return nil, false
		}
	}

	summary := &segmentSummary{}
	summary.minRun = d.uvarint()
	summary.maxRun = d.uvarint()
	summary.dataBytes = int64(d.uvarint())
	summary.markerBytes = int64(d.uvarint())
	count := d.uvarint()
	if d.failed || count > uint64(len(d.buf)) { // each item takes at least one byte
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

// decodeSummaryItem decodes the next item of an index file, and reports whether it is valid. prevOff is the previous
// item's offset in the segment, and segmentBytes is the segment's size.
func (d *varintDecoder) decodeSummaryItem(item *segmentSummaryItem, prevOff, segmentBytes int64) bool {
	if len(d.buf) == 0 {
		return false
	}
	item.kind = FrameKind(d.buf[0])
	d.buf = d.buf[1:]
	item.key.Run = d.uvarint()
	item.key.Target = d.uint32()
	offDelta := d.uvarint()
	if offDelta > uint64(segmentBytes) {
		return false
	}
	item.off = prevOff + int64(offDelta)

	switch item.kind {
	case kindDropKey, kindDropRun:
		// A deletion marker has no further fields.
	case Data:
		item.diskBytes = d.uint32()
		item.firstSeq = d.uvarint()
		item.lastSeq = item.firstSeq + d.uvarint()
		item.storedBytes = d.uvarint()
		item.skippedBytes = d.uvarint()
		fitsInExtent := item.diskBytes < 1<<extentSizeBits // an extent stores its size in that many bits
		if item.diskBytes == 0 || !fitsInExtent {
			return false
		}
	default:
		return false
	}
	return !d.failed && item.off < segmentBytes
}
