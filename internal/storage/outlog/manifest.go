package outlog

import "fmt"

const manifestVersion = 1

// Manifest lists the segment files of a Store or Feed at one point in time. It is stored in a Raft snapshot.
//
// Nodes that have applied the same changes have the same manifest, except for the Origin field. A manifest may list
// data that the node has not fetched yet.
type Manifest struct {
	Version uint `cbor:"1,keyasint"`
	// Origin names the node that created the manifest (see Options.Origin). On that node, an absent segment means
	// damage. Any other node fetches absent segments from a peer.
	Origin   string        `cbor:"2,keyasint,omitempty"`
	Segments []SegmentInfo `cbor:"3,keyasint"`           // in ascending order; the last is the head, which still grows
	Dropped  uint64        `cbor:"4,keyasint,omitempty"` // number of records that a Feed has dropped

	restoreCount uint64 // Store.restoreCount at creation; if that has changed since, the manifest is stale
}

// SegmentInfo describes a segment, which is one file of a Store or Feed. Segments are numbered consecutively. Normally,
// the FirstNo and LastNo fields both hold the segment's number. If compaction merged several segments into this one,
// the two fields hold the first and last of the original numbers.
type SegmentInfo struct {
	FirstNo uint64 `cbor:"1,keyasint"`
	LastNo  uint64 `cbor:"2,keyasint"`
	Gen     uint32 `cbor:"3,keyasint,omitempty"` // generation: the number of times compacted
	Bytes   int64  `cbor:"4,keyasint"`           // file size, or 0 for an empty segment without a file
	CRC     uint32 `cbor:"5,keyasint"`           // CRC32C of the file's contents
	// MissingPrefixBytes is the number of bytes at the start of the segment that this node is missing, and
	// MissingPrefixCRC is their CRC32C. The bytes after the hole were appended on this node.
	MissingPrefixBytes int64  `cbor:"6,keyasint,omitempty"`
	MissingPrefixCRC   uint32 `cbor:"7,keyasint,omitempty"`
	// ContentUnknown means that a compaction created the segment, but this node lacked the data to build it. Bytes and
	// CRC are not known until a peer supplies the segment.
	ContentUnknown bool `cbor:"8,keyasint,omitempty"`
	// FirstSeq, LastSeq and Records describe the records in the segment. They are set only in a Feed.
	FirstSeq uint64 `cbor:"9,keyasint,omitempty"`
	LastSeq  uint64 `cbor:"10,keyasint,omitempty"`
	Records  uint64 `cbor:"11,keyasint,omitempty"`
}

// isEmpty reports whether the segment is known to have no data left.
//
// An empty segment has no file. It stays in the segment list because the list must be the same on all nodes, and a node
// that is missing data can't tell which segments are empty.
func (i SegmentInfo) isEmpty() bool { return i.Bytes == 0 && !i.ContentUnknown }

// isMissing reports whether this node has yet to fetch all or part of the segment from a peer.
func (i SegmentInfo) isMissing() bool { return i.MissingPrefixBytes > 0 || i.ContentUnknown }

func (i SegmentInfo) fileName() string      { return fmt.Sprintf("%010d.%04d.seg", i.FirstNo, i.Gen) }
func (i SegmentInfo) indexFileName() string { return fmt.Sprintf("%010d.%04d.idx", i.FirstNo, i.Gen) }

// isSameGeneration reports whether i and other describe the same segment, compacted the same number of times. Their
// lengths may differ.
func (i SegmentInfo) isSameGeneration(other SegmentInfo) bool {
	return i.FirstNo == other.FirstNo && i.LastNo == other.LastNo && i.Gen == other.Gen
}

// Validate checks that m describes a valid Store or Feed. Its errors match ErrBadManifest.
func (m Manifest) Validate() error {
	if m.Version != manifestVersion {
		return fmt.Errorf("%w: version %d is not known (known: %d)", ErrBadManifest, m.Version, manifestVersion)
	}
	if len(m.Segments) == 0 {
		return fmt.Errorf("%w: no segment", ErrBadManifest)
	}
	prevLast := uint64(0)
	for i, info := range m.Segments {
		isHead := i == len(m.Segments)-1
		if err := info.validate(prevLast, isHead); err != nil {
			return fmt.Errorf("%w: segment %d: %w", ErrBadManifest, info.FirstNo, err)
		}
		prevLast = info.LastNo
	}
	return nil
}

// validate checks one segment of a manifest. prevLast is the LastNo field of the previous segment, and isHead is true
// for the newest segment.
func (i SegmentInfo) validate(prevLast uint64, isHead bool) error {
	// The index can't store a segment number or a file offset above maxOffset. Every file begins with a header of
	// magicLen bytes.
	switch {
	case i.FirstNo <= prevLast || i.LastNo < i.FirstNo || i.LastNo >= maxOffset:
		return fmt.Errorf("numbers %d to %d after %d", i.FirstNo, i.LastNo, prevLast)
	case i.ContentUnknown && (isHead || i.Bytes != 0 || i.MissingPrefixBytes != 0):
		return fmt.Errorf("marked unknown, but is the head or has a length")
	case i.isEmpty() && !isHead:
		if i.CRC != 0 || i.MissingPrefixBytes != 0 {
			return fmt.Errorf("empty, but with a checksum or a hole")
		}
	case !i.ContentUnknown && (i.Bytes < magicLen || i.Bytes > maxOffset):
		return fmt.Errorf("length %d", i.Bytes)
	case i.MissingPrefixBytes < 0 || i.MissingPrefixBytes > i.Bytes:
		return fmt.Errorf("hole of %d in %d bytes", i.MissingPrefixBytes, i.Bytes)
	case isHead && i.LastNo != i.FirstNo:
		return fmt.Errorf("head was compacted")
	}
	return nil
}
