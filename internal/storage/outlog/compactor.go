package outlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// A Key identifies the output of one run on one machine. That output is stored as frames in segment files. The index
// locates them with extents, each of which covers consecutive frames of one key in one segment. A position (pos) counts
// bytes of a key's output, and an offset (off) counts bytes of a segment file.
//
// A compactor reads each source segment in order, and copies two kinds of frames unchanged: frames with live
// (undeleted) output, and deletion markers that are still needed. It also notes where each key's frames end up, so that
// the index can be updated afterward.

// compactor copies the frames that are still needed from several segments into one new segment.
type compactor struct {
	store       *Store
	index       *frameIndex
	earlierDead []segmentStats // one element for each segment that comes before the sources and holds deleted frames
	relocations map[Key]*relocatedFrames
	out         *segment // the new segment
	outFile     *fileHandle
	buf         []byte // bytes not yet written to outFile
}

// relocatedFrames records where compaction has put one key's output in the new segment file.
type relocatedFrames struct {
	pos     uint64 // position of the next frame's data in the key's output
	extents []extent
}

func (c *compactor) run(sources []*segment) error {
	earlierSegmentsClean := len(c.earlierDead) == 0
	for _, seg := range sources {
		if seg.isFullyReclaimable(c.index, earlierSegmentsClean) {
			continue
		}
		if err := c.copySegment(seg); err != nil {
			return err
		}
	}
	return c.flush()
}

func (c *compactor) copySegment(seg *segment) error {
	h, err := c.store.files.acquire(seg.fileName(), openExisting)
	if err != nil {
		return err
	}
	defer c.store.files.release(h)

	// The frames begin after the file's magic string.
	view := &segmentView{info: seg.SegmentInfo, flushed: seg.Bytes, file: h}
	scan := newFrameScanner(view, magicLen, bulkBufferSize, nil)
	for {
		r, off, err := scan.next() // a record is a frame together with its key
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		var keep bool
		if r.isDeletionMarker() {
			keep = c.mustKeepDeletionMarker(r.key.Run)
		} else {
			keep = c.recordNewLocationIfLive(&r, uint32(seg.FirstNo), off)
		}
		if !keep {
			continue
		}
		if err := c.writeRecord(&r, scan.rawBytes(&r)); err != nil {
			return err
		}
	}
}

// mustKeepDeletionMarker reports whether compaction must keep the marker that says a run's output was deleted. The
// marker is needed as long as an earlier segment may still hold that output. Without it, rebuilding the index would
// bring the output back.
func (c *compactor) mustKeepDeletionMarker(run uint64) bool {
	return slices.ContainsFunc(c.earlierDead, func(s segmentStats) bool { return s.minRun <= run && run <= s.maxRun })
}

// recordNewLocationIfLive records where compaction will put the frame r in the new segment file. It returns false and
// records nothing if the frame has been deleted. oldSeg and oldOff give the frame's current location.
func (c *compactor) recordNewLocationIfLive(r *record, oldSeg uint32, oldOff int64) bool {
	// Once one frame of a key is live, all its later frames are live too.
	reloc := c.relocations[r.key]
	if reloc == nil {
		pos, live := c.positionOfFirstLiveFrame(r.key, oldSeg, oldOff)
		if !live {
			return false
		}
		reloc = &relocatedFrames{pos: pos}
		c.relocations[r.key] = reloc
	}

	outSeg := uint32(c.out.FirstNo)
	outOff := max(c.out.Bytes, magicLen) // the magic string is written together with the first frame

	// Add the frame to the key's last extent if possible, or else begin a new extent.
	last := len(reloc.extents) - 1
	if last >= 0 && reloc.extents[last].canExtend(outSeg, outOff, r.size) {
		reloc.extents[last].extend(r.size)
	} else {
		reloc.extents = append(reloc.extents, newExtent(reloc.pos, r.Seq, outSeg, outOff, r.size))
	}
	reloc.pos += uint64(len(r.Data))
	return true
}

// positionOfFirstLiveFrame helps to find a key's first live frame, which is the oldest chunk of its output that has not
// been deleted. It reports whether the frame at the given segment and offset is live. If so, it also returns the
// frame's position in the output.
//
// The caller must check frames in order and stop at the first live one, because the position is wrong for later frames.
func (c *compactor) positionOfFirstLiveFrame(k Key, seg uint32, off int64) (pos uint64, live bool) {
	e, ok := c.index.find(k)
	if !ok {
		return 0, false // all of the key's output was deleted
	}
	var buf [1]extent                    // saves an allocation if the key has only one extent
	exts := c.index.extents(&e, buf[:0]) // oldest first, and never empty
	if exts[0].startsAfter(uint64(seg), off) {
		return 0, false // the key's output was deleted after this frame, and the key was then reused
	}

	// The frame is live, so the key has an extent in seg. The first such extent begins with this frame.
	i := slices.IndexFunc(exts, func(ext extent) bool { return ext.seg >= seg })
	return exts[i].pos, true
}

// writeRecord appends one record to the new segment. The record is passed both decoded (r) and encoded (raw).
func (c *compactor) writeRecord(r *record, raw []byte) error {
	if c.out.Bytes == 0 {
		if err := c.appendBytes([]byte(segmentMagic)); err != nil {
			return err
		}
	}
	if c.out.Bytes+int64(r.size) > maxSegmentBytes {
		return fmt.Errorf("compact segment %d: %w", c.out.FirstNo, ErrTooLarge)
	}
	c.out.countRecord(r)
	return c.appendBytes(raw)
}

func (c *compactor) appendBytes(p []byte) error {
	c.buf = append(c.buf, p...)
	c.out.Bytes += int64(len(p))
	c.out.CRC = crc32.Update(c.out.CRC, castagnoli, p)
	if len(c.buf) < bulkBufferSize {
		return nil
	}
	return c.flush()
}

// flush writes the buffered bytes to the new segment's file. It creates the file only when there is something to write.
func (c *compactor) flush() error {
	if len(c.buf) == 0 {
		return nil
	}
	if c.outFile == nil {
		h, err := c.store.files.acquire(c.out.fileName(), createOrTruncate)
		if err != nil {
			return c.store.markSegmentFailed("create", c.out.FirstNo, err)
		}
		c.outFile = h
	}
	if _, err := c.outFile.WriteAt(c.buf, c.out.flushed); err != nil {
		return c.store.markSegmentFailed("write", c.out.FirstNo, err)
	}
	c.out.flushed += int64(len(c.buf))
	c.buf = c.buf[:0]
	return nil
}

func (c *compactor) close() {
	if c.outFile != nil {
		c.store.files.release(c.outFile)
	}
}
