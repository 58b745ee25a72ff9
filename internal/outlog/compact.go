package outlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// HalfDead gives the first range of segments that is worth a Compact: neighbours of which at least half is dead, as many as make
// one segment, or neighbours whose live frames fit together into half a segment. Compacting until there is none keeps the store
// at twice what lives.
func (s *Store) HalfDead() (from, to uint64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return 0, 0, false
	}
	sealed := s.segs[:len(s.segs)-1]
	clean := true // no dead frame so far: drop frames have nothing to end
	for i, g := range sealed {
		if !g.empty() && s.halfDead(g, clean) {
			from, to = s.widen(sealed, i, clean)
			return from, to, true
		}
		if j := s.small(sealed[i:]); j > 1 {
			return g.No, sealed[i+j-1].Last, true
		}
		clean = clean && s.dead(g) == 0
	}
	return 0, 0, false
}

// KeepsDrops gives the oldest segment with dead frames once drop frames have come to more than a segment: as long as it has them,
// later drop frames have to be kept. Compact it once, not until there is none: after it the next segment may be the oldest.
func (s *Store) KeepsDrops() (from, to uint64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return 0, 0, false
	}
	var oldest *segment
	var drops int64
	for _, g := range s.segs[:len(s.segs)-1] {
		if oldest == nil && g.bad == nil && s.dead(g) > 0 {
			oldest = g
		}
		drops += g.drops
	}
	if oldest == nil || drops <= s.opts.SegmentBytes {
		return 0, 0, false
	}
	return oldest.No, oldest.Last, true
}

// dead gives the bytes of a segment's dead frames.
func (s *Store) dead(g *segment) int64 { return g.data - s.index.live[uint32(g.No)] }

// gain gives the bytes that a Compact takes from a segment. Clean says that there is no dead frame before it.
func (s *Store) gain(g *segment, clean bool) int64 {
	if clean {
		return s.dead(g) + g.drops
	}
	return s.dead(g)
}

func (s *Store) halfDead(g *segment, clean bool) bool {
	return g.bad == nil && s.gain(g, clean)*2 >= g.Bytes
}

// widen takes neighbours into the range of segment i. Empty ones cost nothing and leave the list. Of those after it that are half
// dead too it takes as many as make one segment, of which no more than two have to be read: the writer stands still for that.
func (s *Store) widen(sealed []*segment, i int, clean bool) (from, to uint64) {
	j := i
	for kept, read := int64(0), int64(0); j < len(sealed) && s.halfDead(sealed[j], clean); j++ {
		g := sealed[j]
		kept += g.Bytes - s.gain(g, clean)
		if !g.nothing(s.index, clean) {
			read += g.Bytes
		}
		if j > i && (kept > s.opts.SegmentBytes || read > 2*s.opts.SegmentBytes) {
			break
		}
	}
	for i > 0 && sealed[i-1].empty() {
		i--
	}
	return sealed[i].No, sealed[j-1].Last
}

// nothing says whether a Compact keeps nothing of a segment, whatever its frames are. Clean says that there is no dead frame before it.
func (g *segment) nothing(x *index, clean bool) bool {
	return x.live[uint32(g.No)] == 0 && (clean || g.drops == 0)
}

// small counts how many of the segments, from the first on, fit together into half a segment. It stops before more than the size
// of one segment has to be read for that: the writer stands still meanwhile.
func (s *Store) small(sealed []*segment) int {
	var sum, read int64
	for i, g := range sealed {
		sum += s.index.live[uint32(g.No)] + g.drops
		read += g.Bytes
		if sum*2 > s.opts.SegmentBytes || read > s.opts.SegmentBytes || g.bad != nil {
			return i
		}
	}
	return len(sealed)
}

// Compact rewrites the sealed segments that lie in from..to as one, in their place, with their live frames and those
// drop frames that still end something. It is called from a replicated command: all nodes end with the same segment,
// an empty one if nothing was left. A node that lacks segments notes that it lacks the result as well, and so does one
// whose source is corrupt if others have copies; else it keeps the source (Damaged).
func (s *Store) Compact(from, to uint64) error {
	if err := s.Failed(); err != nil {
		return err
	}
	s.mu.RLock()
	i, j := s.segs.within(from, to)
	src, complete, x := s.segs[i:j:j], s.complete, s.index
	s.mu.RUnlock()
	if len(src) == 0 {
		return nil
	}
	out := &segment{SegmentInfo: SegmentInfo{No: src[0].No, Last: src[len(src)-1].Last}, stats: noStats()}
	for _, g := range src {
		out.Gen = max(out.Gen, g.Gen+1)
	}
	if !complete {
		out.Unknown = true
		s.swap(src, out, nil)
		return nil
	}
	c := compactor{s: s, out: out, x: x, moves: make(map[Key]*move)}
	defer c.close()
	for _, g := range s.segs[:i] {
		if g.data > c.x.live[uint32(g.No)] {
			c.dead = append(c.dead, g.stats)
		}
	}
	if err := c.run(src); err != nil {
		return s.leave(src, out, err)
	}
	s.swap(src, out, c.moves)
	return s.indexAnew() // a source may have proved damaged meanwhile
}

// leave ends a compaction that met an error. One of writing is final. After one of reading the result is missing here, to be
// fetched from another node, or, if no other node has copies, all stays as it was.
func (s *Store) leave(src []*segment, out *segment, err error) error {
	if failed := s.Failed(); failed != nil {
		return failed
	}
	if rerr := s.files.remove(out.name()); rerr != nil {
		return s.fail(fmt.Errorf("remove segment %d: %w", out.No, rerr))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opts.Copies && isAbsence(err) {
		lacking := SegmentInfo{No: out.No, Last: out.Last, Gen: out.Gen, Unknown: true}
		s.complete, s.index = false, nil
		s.swapLocked(src, &segment{SegmentInfo: lacking, stats: noStats()}, nil)
		return nil
	}
	for _, g := range src {
		g.bad = err
	}
	return nil
}

// Damaged gives what kept compactions from reading their sources, nil if all went well. Commands can't fail for that, so it is
// told here.
func (s *Store) Damaged() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var errs []error
	for _, g := range s.segs {
		errs = append(errs, g.bad)
	}
	return errors.Join(errs...)
}

// swap puts out in the place of src.
func (s *Store) swap(src []*segment, out *segment, moves map[Key]*move) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.swapLocked(src, out, moves)
}

func (s *Store) swapLocked(src []*segment, out *segment, moves map[Key]*move) {
	i := slices.Index(s.segs, src[0])
	s.segs = slices.Concat(s.segs[:i], []*segment{out}, s.segs[i+len(src):])
	s.retired = append(s.retired, src...)
	s.newFiles = true
	if s.index == nil {
		return
	}
	for _, g := range src {
		delete(s.index.live, uint32(g.No))
	}
	s.index.live[uint32(out.No)] = out.data
	for k, m := range moves {
		s.index.replace(k, uint32(out.No), uint32(out.Last), m.exts)
	}
}

// move is what becomes of a key's extents in the segments that are rewritten.
type move struct {
	pos  uint64 // of the next frame
	exts []extent
}

// compactor copies what is needed of some segments into one.
type compactor struct {
	s     *Store
	x     *index
	dead  []stats // of earlier segments with dead frames
	moves map[Key]*move
	out   *segment
	h     *handle
	buf   []byte
}

func (c *compactor) run(src []*segment) error {
	for _, g := range src {
		if g.nothing(c.x, len(c.dead) == 0) {
			continue
		}
		if err := c.copy(g); err != nil {
			return err
		}
	}
	return c.flush()
}

func (c *compactor) copy(g *segment) error {
	h, err := c.s.files.get(g.name(), false)
	if err != nil {
		return err
	}
	defer c.s.files.put(h)
	scan := newScanner(&view{info: g.SegmentInfo, flushed: g.Bytes, f: h}, magicLen, 4*chunk, nil)
	for {
		r, off, err := scan.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if r.isDrop() {
			if !c.ends(r.key.Run) {
				continue
			}
		} else if !c.keep(&r, uint32(g.No), off) {
			continue
		}
		if err := c.put(&r, scan.raw(&r)); err != nil {
			return err
		}
	}
}

// ends tells whether a drop frame of the run may still end frames in earlier segments.
func (c *compactor) ends(run uint64) bool {
	return slices.ContainsFunc(c.dead, func(s stats) bool { return s.minRun <= run && run <= s.maxRun })
}

// keep notes the new place of a frame that lives; false if it is dead.
func (c *compactor) keep(r *record, seg uint32, off int64) bool {
	m := c.moves[r.key]
	if m == nil {
		e, ok := c.x.find(r.key)
		if !ok {
			return false
		}
		var one [1]extent
		exts := c.x.extents(&e, one[:0])
		if first := exts[0]; seg < first.seg || (seg == first.seg && off < int64(first.off)) {
			return false // a drop came after it
		}
		i := slices.IndexFunc(exts, func(x extent) bool { return x.seg >= seg })
		m = &move{pos: exts[i].pos}
		c.moves[r.key] = m
	}
	to, at := uint32(c.out.No), max(c.out.Bytes, magicLen)
	if n := len(m.exts); n > 0 && m.exts[n-1].takes(to, at, r.size) {
		m.exts[n-1].seqOwn += uint64(r.size)
	} else {
		m.exts = append(m.exts, newExtent(m.pos, r.Seq, to, at, r.size))
	}
	m.pos += uint64(len(r.Data))
	return true
}

func (c *compactor) put(r *record, raw []byte) error {
	if c.out.Bytes == 0 {
		if err := c.append([]byte(segMagic)); err != nil {
			return err
		}
	}
	if c.out.Bytes+int64(r.size) > maxSegment {
		return fmt.Errorf("compact segment %d: %w", c.out.No, ErrTooLarge)
	}
	c.out.add(r)
	return c.append(raw)
}

func (c *compactor) append(p []byte) error {
	c.buf = append(c.buf, p...)
	c.out.Bytes += int64(len(p))
	c.out.CRC = crc32.Update(c.out.CRC, castagnoli, p)
	if len(c.buf) < 4*chunk {
		return nil
	}
	return c.flush()
}

func (c *compactor) flush() error {
	if len(c.buf) == 0 {
		return nil
	}
	if c.h == nil {
		h, err := c.s.files.get(c.out.name(), true)
		if err != nil {
			return c.s.fail(fmt.Errorf("create segment %d: %w", c.out.No, err))
		}
		c.h = h
	}
	if _, err := c.h.WriteAt(c.buf, c.out.flushed); err != nil {
		return c.s.fail(fmt.Errorf("write segment %d: %w", c.out.No, err))
	}
	c.out.flushed += int64(len(c.buf))
	c.buf = c.buf[:0]
	return nil
}

func (c *compactor) close() {
	if c.h != nil {
		c.s.files.put(c.h)
	}
}
