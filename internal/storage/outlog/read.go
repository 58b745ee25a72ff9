package outlog

import (
	"io"
	"sort"
)

// A key's output is stored as numbered chunks called frames. On disk, each frame is one record. The index lists
// extents, each of which locates a range of consecutive frames in one segment file.
//
// A read must not hold the store's lock while it waits for the disk. So it first copies the key's extents from the
// index into a plan, and then follows the plan without the lock. If a compaction or a restore removes a file in the
// meantime, the read makes a new plan and continues where it stopped.
//
// The reads in this file are raw: they see only the frames stored directly under a key. read_packed.go adds the output
// that was merged into the run's pack. A raw read takes the argument wantPacked, which says whether the caller expects
// the run to have a pack. Each plan checks this, and the read fails with errPackChanged if it is wrong.

// extentToRead locates a piece of a command's output, and gives access to the segment file that contains it.
type extentToRead struct {
	ext  extent
	view *segmentView
}

// readPlan lists the places on disk that one read must visit. It is a copy of data from the index, so it can be used
// without a lock.
type readPlan struct {
	parts        []extentToRead
	restoreCount uint64 // Store.restoreCount when the plan was made
}

// expectPacked is a named value for the wantPacked parameter of the read functions. It means that the caller expects
// the run's outputs to have been merged into a pack.
const expectPacked = true

// forEachRawFrame calls yield for each frame stored under k, starting at sequence number fromSeq.
func (s *Store) forEachRawFrame(k Key, wantPacked bool, fromSeq uint64, yield func(Frame) bool) error {
	nextSeq := fromSeq // where a new plan continues
	stopped := false   // yield has returned false
	visit := func(r *record) bool {
		if r.Seq < nextSeq {
			return true // the first extent may begin with earlier frames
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
		replan, err := s.visitFramesUsingPlan(k, plan, visit)
		if !replan || stopped {
			return err
		}
	}
}

// findExtentBySeq returns the index in exts at which to start looking for the frame numbered seq.
// Everything before that index has lower sequence numbers.
func findExtentBySeq(exts []extent, seq uint64) int {
	// Start one extent before the first that may begin after seq. firstSeq is capped at maxExtentSeq, so an extent with
	// that value may really begin at any higher number.
	i := sort.Search(len(exts), func(i int) bool {
		return exts[i].firstSeq() > seq || exts[i].firstSeq() == maxExtentSeq
	})
	return max(i-1, 0)
}

// readRawOutputAt is like ReadAt, but it reads only the bytes stored under the key k. It doesn't look for output that
// was moved into the run's pack.
func (s *Store) readRawOutputAt(k Key, wantPacked bool, p []byte, off int64) (int, error) {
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

		copier := outputRangeCopier{dst: p[n:], startPos: from}
		replan, err := s.copyOutputUsingPlan(k, plan, &copier)
		n += copier.copied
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

// findExtentsByPos finds the extents that contain the output bytes [startPos, endPos). The caller gets them as
// exts[start:end].
func findExtentsByPos(exts []extent, startPos, endPos uint64) (start, end int) {
	afterStart := sort.Search(len(exts), func(i int) bool { return exts[i].pos > startPos })
	atEnd := sort.Search(len(exts), func(i int) bool { return exts[i].pos >= endPos })
	// The byte at startPos is in the extent before the first one that starts after it.
	start = max(afterStart-1, 0)
	end = max(atEnd, afterStart) // atEnd can be the lower one only if the range is empty
	return start, end
}

// outputRangeCopier copies a range of bytes from one output stream into dst. The range begins at offset startPos.
type outputRangeCopier struct {
	dst      []byte
	startPos uint64
	pos      uint64 // position of the next frame's data in the key's output
	copied   int
}

// copyRecordData copies the part of the record's data that lies in the requested range. It reports whether c.dst has
// room for more. The caller must pass the output's records in order, without skipping any.
func (c *outputRangeCopier) copyRecordData(r *record) (more bool) {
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

// copyOutputUsingPlan copies output from the disk locations listed in the plan to c's buffer. If replan is true, the
// plan is out of date and the caller must make a new one.
func (s *Store) copyOutputUsingPlan(k Key, plan *readPlan, c *outputRangeCopier) (replan bool, err error) {
	if len(plan.parts) == 0 || len(c.dst) == 0 {
		return false, nil
	}
	c.pos = plan.parts[0].ext.pos
	return s.visitFramesUsingPlan(k, plan, c.copyRecordData)
}

// planRead returns a plan for reading part of the output that is stored under the given key. The selectRange callback
// chooses the part. It receives the disk locations (extents) of the whole output, and returns the index range [i, j) to
// read.
func (s *Store) planRead(k Key, wantPacked bool, selectRange func([]extent) (i, j int)) (*readPlan, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	e, err := s.lookupIndexEntry(k, wantPacked)
	if err != nil {
		return nil, err
	}

	var buf [1]extent // holds the result for a key with a single extent
	exts := s.index.extents(&e, buf[:0])
	i, j := selectRange(exts)

	plan := &readPlan{
		parts:        make([]extentToRead, 0, j-i),
		restoreCount: s.restoreCount,
	}
	var view *segmentView // shared by consecutive extents in the same segment
	for _, ext := range exts[i:j] {
		if view == nil || view.info.FirstNo != uint64(ext.seg) {
			view = s.viewOfSegment(s.segs.find(uint64(ext.seg)))
		}
		plan.parts = append(plan.parts, extentToRead{ext, view})
	}
	return plan, nil
}

// lookupIndexEntry returns the index entry for k. wantPacked says whether the caller expects the run's output to be
// packed. If the caller is wrong, the error is errPackChanged. The caller must hold s.mu.
func (s *Store) lookupIndexEntry(k Key, wantPacked bool) (indexEntry, error) {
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

// visitFramesUsingPlan calls visit for each frame in the plan, in order, until visit returns false. replan is true if
// the plan became outdated. The caller must then make a new plan for the remaining frames.
func (s *Store) visitFramesUsingPlan(k Key, plan *readPlan, visit func(*record) bool) (replan bool, err error) {
	buf := s.getBuffer()
	defer s.bufPool.Put(buf)
	for _, part := range plan.parts {
		more, err := s.visitExtentFrames(k, part, plan.restoreCount, buf, visit)
		if err != nil {
			if s.isReadPlanStale(plan, part.view) {
				return true, nil
			}
			return false, s.noteReadError(part.view.info.FirstNo, err)
		}
		if !more {
			return false, nil
		}
	}
	return false, nil
}

// isReadPlanStale reports whether the plan is out of date for segment v. That happens when the store is restored, or
// when the segment is compacted or dropped. A read error is then expected, and the caller must make a new plan.
func (s *Store) isReadPlanStale(plan *readPlan, v *segmentView) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.restoreCount != plan.restoreCount || s.segs.findSameGeneration(v.info) == nil
}

func (s *Store) getBuffer() *[]byte {
	if b, ok := s.bufPool.Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, 0, readBufferSize)
	return &b
}
