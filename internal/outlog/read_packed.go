package outlog

import (
	"errors"
	"io"
)

// The output of a key consists of its frames in the run's pack, followed by its unpacked frames. A read restarts if the
// run is packed or dropped while the read is in progress.

// errPackChanged means that a run's pack (merged output) was created or deleted during a read.
var errPackChanged = errors.New("the run was packed or its pack was dropped during the read")

// OutputSize describes the size of a key's output.
type OutputSize struct {
	LastSeq uint64
	Stored  uint64 // bytes in Data frames
	Skipped uint64 // omitted bytes that Skip frames represent
	Total   uint64 // Stored + Skipped
}

// Stat returns the size of a key's output without reading the output. ok is false if the key has no output, if segments
// are missing on this node, or if the run's pack cannot be read.
func (s *Store) Stat(k Key) (st OutputSize, ok bool) {
	err := s.withPackDirectory(k, func(p *packDirectory) error {
		st = OutputSize{}
		output, inPack := p.findTarget(k.Target)
		ok = inPack
		if inPack {
			p.forEachFrame(output, func(f Frame, _, to int) bool {
				st.LastSeq = f.Seq
				st.Stored = uint64(to)
				st.Skipped += f.Skipped
				return true
			})
		}
		s.mu.RLock()
		defer s.mu.RUnlock()
		runIsPacked := p != nil
		e, err := s.lookupIndexEntry(k, runIsPacked)
		if err == nil {
			st.LastSeq = e.lastSeq
			st.Stored += e.storedBytes
			st.Skipped += s.index.omittedOutputBytes(&e)
			ok = true
		}
		return ignoreErr(ErrNoOutput, err)
	})
	if err != nil {
		return OutputSize{}, false
	}
	st.Total = st.Stored + st.Skipped
	return st, ok
}

// Frames calls yield for each frame of k numbered fromSeq or higher, in order, until yield returns false. It sees the
// frames that exist at the time of the call. A frame's Data is valid only during the call to yield. The error is
// ErrNoOutput, ErrSegmentsMissing, a *CorruptError or a disk error.
func (s *Store) Frames(k Key, fromSeq uint64, yield func(Frame) bool) error {
	more := true
	visit := func(f Frame) bool {
		more = yield(f)
		fromSeq = f.Seq + 1
		return more
	}
	return s.withPackDirectory(k, func(p *packDirectory) error {
		output, inPack := p.findTarget(k.Target)
		if !inPack {
			runIsPacked := p != nil
			return s.forEachRawFrame(k, runIsPacked, fromSeq, visit)
		}
		text := make([]byte, p.textLen(output))
		if err := s.readPackBytes(k.Run, p.data, text, int(p.textOffsets[output.textID])); err != nil {
			return err
		}
		p.forEachFrame(output, func(f Frame, from, to int) bool {
			if f.Seq < fromSeq {
				return true
			}
			if f.Kind == Data {
				f.Data = text[from:to]
			}
			return visit(f)
		})
		if !more {
			return nil
		}
		return ignoreErr(ErrNoOutput, s.forEachRawFrame(k, expectPacked, fromSeq, visit))
	})
}

// RawFramesOfPackedRun calls yield for each frame of k, exactly as it is stored. The run's outputs must have been
// merged into a pack. The frames depend on k:
//   - For the run's PackKey, they are the chunks of the encoded pack.
//   - For a target's key, they are the output that arrived after the merge.
//
// It returns the same errors as Frames.
func (s *Store) RawFramesOfPackedRun(k Key, yield func(Frame) bool) error {
	const fromSeq = 0
	return ignoreErr(errPackChanged, s.forEachRawFrame(k, expectPacked, fromSeq, yield))
}

// ReadAt reads from the concatenated Data frames of k, like io.ReaderAt. It returns io.EOF if it reaches the current
// end of the output before b is full. Other errors are the same as for Frames.
func (s *Store) ReadAt(k Key, b []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, errors.New("read output: negative offset")
	}
	err = s.withPackDirectory(k, func(p *packDirectory) (readErr error) {
		n, readErr = s.readOutputAt(k, p, b, off)
		return readErr
	})
	return n, err
}

// readOutputAt makes one attempt at ReadAt. p is the table of contents of the run's pack, or nil if there is no pack.
func (s *Store) readOutputAt(k Key, p *packDirectory, b []byte, off int64) (int, error) {
	output, inPack := p.findTarget(k.Target)
	if !inPack {
		runIsPacked := p != nil
		return s.readRawOutputAt(k, runIsPacked, b, off)
	}

	// Read the part of the range that is in the pack. That part may be empty.
	textLen := int64(p.textLen(output))
	offInText := min(off, textLen)
	packedBytes := int(min(int64(len(b)), textLen-offInText))
	offInPack := int(int64(p.textOffsets[output.textID]) + offInText)
	if err := s.readPackBytes(k.Run, p.data, b[:packedBytes], offInPack); err != nil {
		return 0, err
	}
	if packedBytes == len(b) {
		return packedBytes, nil
	}

	// Read the rest from the frames that arrived after the pack was written.
	unpackedBytes, err := s.readRawOutputAt(k, expectPacked, b[packedBytes:], off-offInText)
	if errors.Is(err, ErrNoOutput) {
		err = io.EOF
	}
	return packedBytes + unpackedBytes, err
}

// withPackDirectory finds the pack (merged output) of k.Run, and calls fn with the pack's table of contents. It passes
// nil if the run has no pack. If the pack changes during the call, fn is called again.
func (s *Store) withPackDirectory(k Key, fn func(*packDirectory) error) error {
	for {
		p, err := s.loadPackDirectory(k)
		if err == nil {
			err = fn(p)
		}
		if !errors.Is(err, errPackChanged) {
			return err
		}
	}
}

// loadPackDirectory finds the pack (merged output) of k.Run, and returns the pack's table of contents. The result is
// nil if the run has no pack. It is empty if the pack is incomplete or invalid.
func (s *Store) loadPackDirectory(k Key) (*packDirectory, error) {
	s.mu.RLock()
	e, err := s.lookupIndexEntry(PackKey(k.Run), expectPacked)
	var id packCacheKey
	if err == nil {
		id = packCacheKey{run: k.Run, epoch: s.epoch, size: e.storedBytes, firstExtent: s.index.firstExtent(&e)}
	}
	s.mu.RUnlock()
	if err != nil {
		return nil, ignoreErr(errPackChanged, err)
	}
	if p := s.packs.get(id); p != nil {
		return p, nil
	}
	b := make([]byte, min(id.size, PartBytes))
	if err := s.readPackBytes(k.Run, nil, b, 0); err != nil {
		return nil, err
	}
	if end, _, _ := parsePackHeader(b, id.size); end > len(b) {
		b = make([]byte, end)
		if err := s.readPackBytes(k.Run, nil, b, 0); err != nil {
			return nil, err
		}
	}
	p, err := parsePackDirectory(b, id.size)
	if err != nil {
		p = new(packDirectory)
	}
	s.packs.put(id, p)
	return p, nil
}

// readPackBytes fills dst from offset off of a run's pack (merged outputs). knownPrefix is optional, and holds the
// pack's first bytes if the caller already has them.
func (s *Store) readPackBytes(run uint64, knownPrefix, dst []byte, off int) error {
	if len(dst) == 0 {
		return nil
	}
	if off+len(dst) <= len(knownPrefix) {
		copy(dst, knownPrefix[off:])
		return nil
	}
	_, err := s.readRawOutputAt(PackKey(run), expectPacked, dst, int64(off))
	return err
}
