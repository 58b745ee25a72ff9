package outlog

import (
	"errors"
	"io"
)

// When a run has finished, the outputs of its targets may be merged into one pack (see pack.go). The pack starts with a
// directory, which locates each target's text. Output that arrives later is stored under the target's own key again, as
// raw frames. The reads in this file hide the difference: they return a key's frames from the pack, followed by its raw
// frames.
//
// A read restarts if the pack is created or deleted while the read is in progress. To detect that, every index lookup
// and raw read is told whether to expect a packed run (runIsPacked or expectPacked). It returns errPackChanged if that
// expectation is wrong.

// errPackChanged means that a run's pack was created or deleted during a read.
var errPackChanged = errors.New("the run was packed or its pack was dropped during the read")

// OutputSize describes the size of the output of one run on one machine.
type OutputSize struct {
	LastSeq uint64
	Stored  uint64 // bytes in Data frames
	Skipped uint64 // omitted bytes that Skip frames represent
	Total   uint64 // Stored + Skipped
}

// Stat returns the size of the output for the given key, without reading the output. ok is false if there is no output,
// if a read fails, or if this node has yet to fetch some segments.
func (s *Store) Stat(k Key) (st OutputSize, ok bool) {
	err := s.withPackDirectory(k, func(p *packDirectory) error {
		// Count the output in the pack. Reset st first, because this function may be called again.
		st = OutputSize{}
		output, inPack := p.findTarget(k.Target) // p may be nil
		ok = inPack
		if inPack {
			p.forEachFrame(output, func(f Frame, _, textEnd int) bool {
				st.LastSeq = f.Seq
				st.Stored = uint64(textEnd) // the bytes of all frames so far
				st.Skipped += f.Skipped
				return true
			})
		}

		// Add the output outside the pack.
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

// Frames calls yield for each frame stored under the key k, in order, starting at sequence number fromSeq. It stops
// when yield returns false. Frames that are added during the call are not included.
//
// A frame's Data is valid only until yield returns. The error is ErrNoOutput, ErrSegmentsMissing, a *CorruptError or a
// disk error.
func (s *Store) Frames(k Key, fromSeq uint64, yield func(Frame) bool) error {
	wantsMore := true
	visit := func(f Frame) bool {
		wantsMore = yield(f)
		fromSeq = f.Seq + 1 // if the read restarts, it continues here
		return wantsMore
	}

	return s.withPackDirectory(k, func(p *packDirectory) error {
		output, inPack := p.findTarget(k.Target) // p may be nil
		if !inPack {
			runIsPacked := p != nil
			return s.forEachRawFrame(k, runIsPacked, fromSeq, visit)
		}

		// Yield the frames in the pack.
		text := make([]byte, p.textLen(output))
		offInPack := int(p.textOffsets[output.textID])
		if err := s.readPackBytes(k.Run, p.data, text, offInPack); err != nil {
			return err
		}
		p.forEachFrame(output, func(f Frame, textStart, textEnd int) bool {
			if f.Seq < fromSeq {
				return true
			}
			if f.Kind == Data {
				f.Data = text[textStart:textEnd]
			}
			return visit(f)
		})
		if !wantsMore {
			return nil
		}

		// Yield any frames that arrived after the pack was written.
		return ignoreErr(ErrNoOutput, s.forEachRawFrame(k, expectPacked, fromSeq, visit))
	})
}

// RawFramesOfPackedRun calls yield for each frame of output that arrived after the run was packed. Packing combines a
// run's output and removes duplicates. If the run has not been packed, yield is never called.
//
// The frames are not decoded. The errors are the same as for Frames.
func (s *Store) RawFramesOfPackedRun(k Key, yield func(Frame) bool) error {
	const fromSeq = 0
	return ignoreErr(errPackChanged, s.forEachRawFrame(k, expectPacked, fromSeq, yield))
}

// ReadAt reads the output stored under the key k, like io.ReaderAt. Offsets don't count bytes that were omitted from
// the output.
//
// It returns io.EOF if it reaches the current end of the output before b is full. For other errors, see [Store.Frames].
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

// readOutputAt makes one attempt at [Store.ReadAt]. If the run's outputs have been merged into a pack, p is that pack's
// table of contents. Otherwise p is nil.
func (s *Store) readOutputAt(k Key, p *packDirectory, b []byte, off int64) (int, error) {
	output, inPack := p.findTarget(k.Target)
	if !inPack {
		runIsPacked := p != nil
		return s.readRawOutputAt(k, runIsPacked, b, off)
	}

	// The output is the target's text in the pack, followed by its raw frames. Read the part of the range that is in
	// the pack. That part may be empty.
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
	offInRaw := off - offInText // 0 if the range starts in the pack
	rawBytes, err := s.readRawOutputAt(k, expectPacked, b[packedBytes:], offInRaw)
	if errors.Is(err, ErrNoOutput) {
		err = io.EOF
	}
	return packedBytes + rawBytes, err
}

// withPackDirectory calls fn with the directory of k.Run's pack. A pack stores the output of all of a run's machines
// together. If the run has no pack, fn gets nil.
//
// If fn returns errPackChanged, the method reloads the directory and calls fn again.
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

// loadPackDirectory returns the table of contents of a run's packed output, from the cache if possible. It returns nil
// if the output of k.Run is not packed. It returns an empty directory if the packed output is incomplete or invalid.
func (s *Store) loadPackDirectory(k Key) (*packDirectory, error) {
	s.mu.RLock()
	e, err := s.lookupIndexEntry(PackKey(k.Run), expectPacked)
	var cacheKey packCacheKey
	if err == nil {
		cacheKey = packCacheKey{
			run:          k.Run,
			restoreCount: s.restoreCount,
			size:         e.storedBytes,
			firstExtent:  s.index.firstExtent(&e),
		}
	}
	s.mu.RUnlock()
	if err != nil {
		return nil, ignoreErr(errPackChanged, err) // here, errPackChanged just means that the run has no pack
	}
	if p := s.packs.get(cacheKey); p != nil {
		return p, nil
	}

	p, err := s.readPackDirectory(k.Run, cacheKey.size)
	if err != nil {
		return nil, err
	}
	s.packs.put(cacheKey, p)
	return p, nil
}

// readPackDirectory reads a pack's table of contents from disk. A pack holds the combined output of one run. If the
// pack is incomplete or invalid, the result is empty.
func (s *Store) readPackDirectory(run, packSize uint64) (*packDirectory, error) {
	readPrefix := func(dst []byte) error { return s.readPackBytes(run, nil, dst, 0) }

	// Read the start of the pack. If the header shows that the directory is longer, read again.
	prefix := make([]byte, min(packSize, PartBytes))
	if err := readPrefix(prefix); err != nil {
		return nil, err
	}
	directoryEnd, _, _ := parsePackHeader(prefix, packSize) // parsePackDirectory detects a bad header
	if directoryEnd > len(prefix) {
		prefix = make([]byte, directoryEnd)
		if err := readPrefix(prefix); err != nil {
			return nil, err
		}
	}

	p, err := parsePackDirectory(prefix, packSize)
	if err != nil {
		p = new(packDirectory)
	}
	return p, nil
}

// readPackBytes fills dst from a run's packed output, starting at the given offset. If the caller already has the first
// bytes of the packed output, it can pass them as knownPrefix, which may save a disk read.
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
