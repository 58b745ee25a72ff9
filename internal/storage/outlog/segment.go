package outlog

import (
	"io"
	"slices"
	"sort"
)

// segment is the store's in-memory state for one of its files. Store.mu guards it.
type segment struct {
	SegmentInfo
	segmentStats
	flushed    int64 // number of bytes written to the file; any others are buffered in Store.tail
	synced     bool  // the segment no longer grows, and its file and index file are durable
	damaged    bool  // the file was once found to be damaged
	compactErr error // error that prevented compaction from reading the segment
}

func newSegment(info SegmentInfo) *segment {
	return &segment{SegmentInfo: info, segmentStats: newSegmentStats()}
}

// segmentView is a snapshot of a segment's contents, including bytes that have not been written to its file yet. It can
// be read without a lock.
type segmentView struct {
	info    SegmentInfo
	flushed int64  // number of bytes written to the file
	tail    []byte // unflushed bytes, starting at offset flushed
	isHead  bool   // the segment may still grow
	file    io.ReaderAt
}

// ReadAt implements io.ReaderAt. It reads from the segment's file, followed by the bytes that have not been flushed
// yet.
func (v *segmentView) ReadAt(p []byte, off int64) (int, error) {
	want := len(p)
	if remaining := max(v.info.Bytes-off, 0); int64(want) > remaining {
		p = p[:remaining]
	}

	// The first v.flushed bytes come from the file.
	n := 0
	if off < v.flushed {
		filePart := p[:min(int64(len(p)), v.flushed-off)]
		var err error
		n, err = v.file.ReadAt(filePart, off)
		if n < len(filePart) {
			if err == nil {
				err = io.ErrUnexpectedEOF
			}
			return n, err
		}
	}

	// The rest comes from memory.
	if n < len(p) {
		tailOff := off + int64(n) - v.flushed
		n += copy(p[n:], v.tail[tailOff:])
	}

	if n < want {
		return n, io.EOF
	}
	return n, nil
}

// segmentList is a store's segments in ascending order. The last one is the head, to which frames are appended.
type segmentList []*segment

func (l segmentList) newest() *segment { return l[len(l)-1] }

// sealed returns all segments except the newest, which still grows.
func (l segmentList) sealed() segmentList { return l[:len(l)-1] }

// find returns the segment whose FirstNo field equals segNo, or nil.
func (l segmentList) find(segNo uint64) *segment {
	i := sort.Search(len(l), func(i int) bool { return l[i].FirstNo >= segNo })
	if i == len(l) || l[i].FirstNo != segNo {
		return nil
	}
	return l[i]
}

// findSameGeneration returns the segment that info describes, or nil if it has since been compacted or dropped.
func (l segmentList) findSameGeneration(info SegmentInfo) *segment {
	if seg := l.find(info.FirstNo); seg != nil && seg.isSameGeneration(info) {
		return seg
	}
	return nil
}

func (l segmentList) anyMissing() bool { return slices.ContainsFunc(l, (*segment).isMissing) }

// findSealedSegments returns the range l[start:end] that holds the segments numbered firstNo to lastNo. It never
// includes the newest segment, which is still being written.
func (l segmentList) findSealedSegments(firstNo, lastNo uint64) (start, end int) {
	sealed := l.sealed()
	start = sort.Search(len(sealed), func(i int) bool { return sealed[i].FirstNo >= firstNo })
	// A segment that compaction has merged covers the numbers from FirstNo to LastNo.
	end = start
	for end < len(sealed) && sealed[end].LastNo <= lastNo {
		end++
	}
	return start, end
}

func (l segmentList) totalBytes() int64 {
	var n int64
	for _, seg := range l {
		n += seg.Bytes
	}
	return n
}

// viewOfSegment returns a snapshot of seg's contents, without opening its file. The caller must hold s.mu.
func (s *Store) viewOfSegment(seg *segment) *segmentView {
	v := &segmentView{info: seg.SegmentInfo, flushed: seg.flushed}
	if seg == s.segs.newest() {
		v.isHead = true
		v.tail = s.tail
	}
	return v
}
