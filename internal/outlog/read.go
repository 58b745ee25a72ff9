package outlog

import (
	"errors"
	"io"
	"sort"
)

// plannedExtent is one extent to read, with a view of its segment from the time when the read was planned.
type plannedExtent struct {
	ext  extent
	view *segmentView
}

// readPlan is a copy of the index data that one read needs.
type readPlan struct {
	parts   []plannedExtent
	lastSeq uint64 // Seq of the key's last frame
	size    uint64 // length of the key's stream in bytes
	epoch   uint64
}

// lookupEntry returns the index entry for k. wantPacked is whether the caller expects the key's run to have a pack. If
// that expectation is wrong, the error is errPackChanged. The caller must hold s.mu.
func (s *Store) lookupEntry(k Key, wantPacked bool) (indexEntry, error) {
	if !s.complete {
		return indexEntry{}, ErrSegmentsMissing
	}
	if s.index.isPacked(k.Run) != wantPacked {
		return indexEntry{}, errPackChanged
	}
	e, ok := s.index.find(k)
	if !ok {
		return indexEntry{}, ErrNoOutput
	}
	return e, nil
}

// planRead returns a plan for reading some of the extents of k. The pick function selects them, as the half-open range
// [i, j).
func (s *Store) planRead(k Key, wantPacked bool, pick func([]extent) (i, j int)) (*readPlan, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	e, err := s.lookupEntry(k, wantPacked)
	if err != nil {
		return nil, err
	}
	var buf [1]extent
	exts := s.index.extents(&e, buf[:0])
	i, j := pick(exts)
	plan := &readPlan{parts: make([]plannedExtent, 0, j-i), lastSeq: e.lastSeq, size: e.storedBytes, epoch: s.epoch}
	var v *segmentView
	for _, ext := range exts[i:j] {
		if v == nil || v.info.No != uint64(ext.seg) {
			v = s.viewOf(s.segs.find(uint64(ext.seg)))
		}
		plan.parts = append(plan.parts, plannedExtent{ext, v})
	}
	return plan, nil
}

// isPlanStale reports whether v's segment was compacted, or the store restored, after plan was made. If so, a read
// error is meaningless and the read must resume with a new plan.
func (s *Store) isPlanStale(plan *readPlan, v *segmentView) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.epoch != plan.epoch || s.segs.findSameGeneration(v.info) == nil
}

// forEachUnpackedFrame is like Frames, but reads only the frames that are stored directly under k. It does not look in
// the run's pack.
func (s *Store) forEachUnpackedFrame(k Key, wantPacked bool, fromSeq uint64, yield func(Frame) bool) error {
	nextSeq, stopped := fromSeq, false
	visit := func(r *record) bool {
		if r.Seq < nextSeq {
			return true
		}
		nextSeq = r.Seq + 1
		stopped = !yield(r.Frame)
		return !stopped
	}
	for {
		plan, err := s.planRead(k, wantPacked, func(exts []extent) (int, int) {
			return findExtentBySeq(exts, nextSeq), len(exts)
		})
		if err != nil {
			return err
		}
		replan, err := s.visitPlannedFrames(k, plan, visit)
		if !replan || stopped {
			return err
		}
	}
}

// findExtentBySeq returns the position of the first extent that may contain frame seq or a later frame.
func findExtentBySeq(exts []extent, seq uint64) int {
	i := sort.Search(len(exts), func(i int) bool {
		return exts[i].firstSeq() > seq || exts[i].firstSeq() == maxExtentSeq
	})
	return max(i-1, 0)
}

// readUnpacked is like ReadAt, but reads only the frames that are stored directly under k.
func (s *Store) readUnpacked(k Key, wantPacked bool, p []byte, off int64) (int, error) {
	n := 0
	for {
		from := uint64(off) + uint64(n)
		to := uint64(off) + uint64(len(p))
		plan, err := s.planRead(k, wantPacked, func(exts []extent) (int, int) {
			return findExtentsByPos(exts, from, to)
		})
		if err != nil {
			return n, err
		}
		c := streamCopier{dst: p[n:], startPos: from}
		replan, err := s.copyPlannedData(k, plan, &c)
		n += c.copied
		switch {
		case replan:
			continue
		case err != nil:
			return n, err
		case n < len(p):
			return n, io.EOF
		}
		return n, nil
	}
}

// findExtentsByPos returns the half-open range of extents that contain the bytes [startPos, endPos) of a key's output.
func findExtentsByPos(exts []extent, startPos, endPos uint64) (int, int) {
	i := sort.Search(len(exts), func(i int) bool { return exts[i].pos > startPos })
	j := sort.Search(len(exts), func(i int) bool { return exts[i].pos >= endPos })
	return max(i-1, 0), max(j, i)
}

// streamCopier copies a key's stream into dst, starting at stream position startPos.
type streamCopier struct {
	dst      []byte
	startPos uint64
	pos      uint64 // stream position of the next frame's data
	copied   int
}

func (c *streamCopier) copyRecord(r *record) bool {
	start := c.pos
	c.pos += uint64(len(r.Data))
	if c.pos > c.startPos {
		data := r.Data
		if start < c.startPos {
			data = data[c.startPos-start:]
		}
		c.copied += copy(c.dst[c.copied:], data)
	}
	return c.copied < len(c.dst)
}

func (s *Store) copyPlannedData(k Key, plan *readPlan, c *streamCopier) (bool, error) {
	if len(plan.parts) == 0 || len(c.dst) == 0 {
		return false, nil
	}
	c.pos = plan.parts[0].ext.pos
	return s.visitPlannedFrames(k, plan, c.copyRecord)
}

// visitPlannedFrames calls visit for each frame of the plan, in order. replan is true if the plan is out of date and
// the remaining frames need a new one.
func (s *Store) visitPlannedFrames(k Key, plan *readPlan, visit func(*record) bool) (replan bool, err error) {
	buf := s.getBuffer()
	defer s.bufPool.Put(buf)
	for _, part := range plan.parts {
		more, err := s.visitExtentFrames(k, part, plan.epoch, buf, visit)
		if err != nil {
			if s.isPlanStale(plan, part.view) {
				return true, nil
			}
			return false, err
		}
		if !more {
			return false, nil
		}
	}
	return false, nil
}

func (s *Store) getBuffer() *[]byte {
	if b, ok := s.bufPool.Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, 0, readBufferSize)
	return &b
}

// maxScanGap is how many bytes of other keys' frames a read will scan past. Beyond that, it jumps from frame to frame
// with the segment's frameChain.
const maxScanGap = 32 << 10

// visitExtentFrames calls visit for each frame of k in one extent. It returns false if visit returned false.
func (s *Store) visitExtentFrames(
	k Key, part plannedExtent, epoch uint64, buf *[]byte, visit func(*record) bool,
) (bool, error) {
	v := *part.view
	if int64(part.ext.off) < v.flushed {
		h, err := s.files.acquire(v.info.fileName(), false)
		if err != nil {
			return false, err
		}
		defer s.files.release(h)
		v.file = h
	}
	remaining := part.ext.diskBytes()
	lastOff := int64(part.ext.off)
	scan := newFrameScanner(&v, lastOff, min(remaining, readBufferSize), *buf)
	defer func() { *buf = scan.buf[:0] }()
	for limit := lastOff + maxScanGap; remaining > 0 && scan.off < limit; {
		r, off, err := scan.next()
		if errors.Is(err, io.EOF) {
			err = &CorruptError{Segment: v.info.No, Offset: off, Err: errTruncated}
		}
		if err != nil {
			return false, err
		}
		if r.key != k || r.isDrop() {
			continue
		}
		lastOff = off
		remaining -= r.size
		limit += int64(r.size)
		if !visit(&r) {
			return false, nil
		}
	}
	if remaining == 0 {
		return true, nil
	}
	// The extent is not flushed yet, but building the chain reads the segment's file from the start.
	if v.file == nil && v.flushed > 0 {
		h, err := s.files.acquire(v.info.fileName(), false)
		if err != nil {
			return false, err
		}
		defer s.files.release(h)
		v.file = h
	}
	chain := s.chains.get(v.info.fileName(), epoch)
	offsets, err := chain.offsetsAfter(&v, lastOff, remaining/frameHeaderLen, !v.isHead)
	if err != nil {
		return false, err
	}
	return s.visitFramesAtOffsets(k, scan, offsets, remaining, visit)
}

// visitFramesAtOffsets calls visit for the frames at the given offsets, until their sizes add up to remainingBytes.
func (s *Store) visitFramesAtOffsets(
	k Key, scan *frameScanner, offsets []uint32, remainingBytes int, visit func(*record) bool,
) (bool, error) {
	for _, off := range offsets {
		if remainingBytes == 0 {
			break
		}
		scan.seek(int64(off), remainingBytes)
		r, _, err := scan.next()
		if err != nil {
			return false, err
		}
		if r.key != k || r.isDrop() {
			return false, &CorruptError{Segment: scan.seg, Offset: int64(off), Err: errFormat}
		}
		remainingBytes -= r.size
		if !visit(&r) {
			return false, nil
		}
	}
	if remainingBytes != 0 {
		return false, &CorruptError{Segment: scan.seg, Offset: scan.off, Err: errTruncated}
	}
	return true, nil
}
