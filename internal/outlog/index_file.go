package outlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
)

// indexFileMagic is the first bytes of an index file. Then come uvarints for the segment's SegmentInfo (No, Last, Gen,
// Bytes and CRC), its stats, the number of items, and the items. The file ends with the CRC32C of all preceding bytes.
const indexFileMagic = "spidx\x00\x01\n"

// maxIndexFileBytes is the size above which an index file is considered damaged.
const maxIndexFileBytes = 4 * maxSegmentBytes

// Values for the sync argument of writeIndexFile.
const (
	withSync    = true
	withoutSync = false
)

// readIndexFile reads a segment's index file. It returns false if the file is absent, is damaged or does not match
// info.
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

func (s *Store) writeIndexFile(info SegmentInfo, summary *segmentSummary, sync bool) error {
	f, err := s.fs.Open(filepath.Join(s.dir, info.indexFileName()), createOrTruncate)
	if err != nil {
		return s.markFailed(fmt.Errorf("create index of segment %d: %w", info.No, err))
	}
	_, err = f.WriteAt(encodeSummary(info, summary), 0)
	if err == nil && sync {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return s.markFailed(fmt.Errorf("write index of segment %d: %w", info.No, err))
	}
	return nil
}

func encodeSummary(info SegmentInfo, summary *segmentSummary) []byte {
	b := make([]byte, 0, 64+16*len(summary.items)) // the capacity is an estimate
	b = append(b, indexFileMagic...)
	b = appendUvarints(b, info.No, info.Last, uint64(info.Gen), uint64(info.Bytes), uint64(info.CRC))
	b = appendUvarints(b, summary.minRun, summary.maxRun, uint64(summary.dataBytes), uint64(summary.dropBytes))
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
	d := varintDecoder{buf: b[len(indexFileMagic):end]}
	for _, want := range []uint64{info.No, info.Last, uint64(info.Gen), uint64(info.Bytes), uint64(info.CRC)} {
		if d.uvarint() != want || d.failed {
			return nil, false
		}
	}
	summary := &segmentSummary{}
	summary.minRun = d.uvarint()
	summary.maxRun = d.uvarint()
	summary.dataBytes = int64(d.uvarint())
	summary.dropBytes = int64(d.uvarint())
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
	it.kind = FrameKind(d.buf[0])
	d.buf = d.buf[1:]
	it.key.Run = d.uvarint()
	it.key.Target = d.uint32()
	delta := d.uvarint()
	if delta > uint64(segmentBytes) {
		return false
	}
	it.off = prevOff + int64(delta)
	switch it.kind {
	case kindDropKey, kindDropRun:
	case Data:
		it.diskBytes = d.uint32()
		it.firstSeq = d.uvarint()
		it.lastSeq = it.firstSeq + d.uvarint()
		it.storedBytes = d.uvarint()
		it.skippedBytes = d.uvarint()
		if it.diskBytes == 0 || it.diskBytes >= 1<<extentSizeBits {
			return false
		}
	default:
		return false
	}
	return !d.failed && it.off < segmentBytes
}
