package outlog

import (
	"errors"
	"io"
	"slices"
	"sync"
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
		e, err := s.lookupIndexEntry(k, p != nil)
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
			return s.forEachRawFrame(k, p != nil, fromSeq, visit)
		}
		text := make([]byte, p.textLen(output))
		if err := s.readPackBytes(k.Run, p.data, text, int(p.textOffsets[output.textID])); err != nil {
			return err
		}
		p.forEachFrame(output, func(f Frame, from, to int) bool {
			if f.Kind == Data {
				f.Data = text[from:to]
			}
			return f.Seq < fromSeq || visit(f)
		})
		if !more {
			return nil
		}
		return ignoreErr(ErrNoOutput, s.forEachRawFrame(k, true, fromSeq, visit))
	})
}

// RawFramesOfPackedRun calls yield for each frame of k, exactly as it is stored. The run's outputs must have been
// merged into a pack. The frames depend on k:
//   - For the run's PackKey, they are the chunks of the encoded pack.
//   - For a target's key, they are the output that arrived after the merge.
//
// It returns the same errors as Frames.
func (s *Store) RawFramesOfPackedRun(k Key, yield func(Frame) bool) error {
	return ignoreErr(errPackChanged, s.forEachRawFrame(k, true, 0, yield))
}

// ReadAt reads from the concatenated Data frames of k, like io.ReaderAt. It returns io.EOF if it reaches the current
// end of the output before b is full. Other errors are the same as for Frames.
func (s *Store) ReadAt(k Key, b []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, errors.New("read output: negative offset")
	}
	err = s.withPackDirectory(k, func(p *packDirectory) (err error) {
		output, inPack := p.findTarget(k.Target)
		n = 0
		if !inPack {
			n, err = s.readRawOutputAt(k, p != nil, b, off)
			return err
		}
		size := int64(p.textLen(output))
		packedPart := b[:min(int64(len(b)), max(size-off, 0))]
		packOff := int(int64(p.textOffsets[output.textID]) + min(off, size))
		if err := s.readPackBytes(k.Run, p.data, packedPart, packOff); err != nil {
			return err
		}
		n = len(packedPart)
		if n == len(b) {
			return nil
		}
		unpackedBytes, err := s.readRawOutputAt(k, true, b[n:], max(off-size, 0))
		n += unpackedBytes
		if errors.Is(err, ErrNoOutput) {
			return io.EOF
		}
		return err
	})
	return n, err
}

// ignoreErr returns nil if err matches expected, and err otherwise.
func ignoreErr(expected, err error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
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
	e, err := s.lookupIndexEntry(PackKey(k.Run), true)
	var id packCacheKey
	if err == nil {
		id = packCacheKey{k.Run, s.epoch, e.storedBytes, s.index.firstExtent(&e)}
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
	if len(dst) == 0 || off+len(dst) <= len(knownPrefix) {
		copy(dst, knownPrefix[min(off, len(knownPrefix)):])
		return nil
	}
	_, err := s.readRawOutputAt(PackKey(run), true, dst, int64(off))
	return err
}

// packCacheKey identifies one version of a run's pack (merged outputs).
type packCacheKey struct {
	run, epoch, size uint64
	firstExtent      extent
}

// packDirectoryCache caches the most recently loaded directories (tables of contents) of packs, which hold a run's
// merged outputs. It helps because the targets of a run are usually read one after another.
type packDirectoryCache struct {
	mu      sync.Mutex            // guards entries
	entries []cachedPackDirectory // newest last
}

type cachedPackDirectory struct {
	id packCacheKey
	*packDirectory
}

const (
	maxCachedPacks     = 16
	maxCachedPackBytes = 2 << 20 // total size, not counting the newest pack
)

func (c *packDirectoryCache) get(id packCacheKey) *packDirectory {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.entries, func(cached cachedPackDirectory) bool { return cached.id == id }); i >= 0 {
		return c.entries[i].packDirectory
	}
	return nil
}

func (c *packDirectoryCache) put(id packCacheKey, p *packDirectory) {
	c.mu.Lock()
	defer c.mu.Unlock()
	keepFrom := len(c.entries)
	budget := maxCachedPackBytes
	for keepFrom > 0 && len(c.entries)-keepFrom < maxCachedPacks-1 {
		size := len(c.entries[keepFrom-1].data)
		if size > budget {
			break
		}
		budget -= size
		keepFrom--
	}
	c.entries = append(slices.Delete(c.entries, 0, keepFrom), cachedPackDirectory{id, p})
}
