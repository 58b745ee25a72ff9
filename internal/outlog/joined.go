package outlog

import (
	"errors"
	"io"
	"slices"
	"sync"
)

// A key's output is what the pack of its run has of it, followed by its loose frames. A read begins anew if the run is packed or
// dropped meanwhile.

// errRepacked says that a run was packed, or its pack dropped, since a read began.
var errRepacked = errors.New("pack came or went")

// Stat is what is known of a key's output without reading it.
type Stat struct {
	LastSeq uint64
	Stored  uint64 // bytes of Data frames
	Skipped uint64 // bytes that Skip frames stand for
	Total   uint64 // both
}

// Stat tells about a key; false if it has no output, segments are missing here, or its pack can't be read.
func (s *Store) Stat(k Key) (st Stat, ok bool) {
	err := s.withPack(k, func(p *pack) error {
		st = Stat{}
		o, inPack := p.find(k.Target)
		if ok = inPack; inPack {
			p.frames(o, func(f Frame, _, to int) bool {
				st.LastSeq, st.Stored, st.Skipped = f.Seq, uint64(to), st.Skipped+f.Skipped
				return true
			})
		}
		s.mu.RLock()
		defer s.mu.RUnlock()
		e, err := s.entryOf(k, p != nil)
		if err == nil {
			st.LastSeq, st.Stored, st.Skipped, ok = e.lastSeq, st.Stored+e.stored, st.Skipped+s.index.skipped(&e), true
		}
		return unless(ErrNoOutput, err)
	})
	if err != nil {
		return Stat{}, false
	}
	st.Total = st.Stored + st.Skipped
	return st, ok
}

// Frames gives the key's frames with numbers from fromSeq on, in order, as they are at the time of the call, until
// yield returns false. A frame's Data is valid during yield only. Errors: ErrNoOutput, ErrNotHere, a *CorruptError, or
// one of the disk.
func (s *Store) Frames(k Key, fromSeq uint64, yield func(Frame) bool) error {
	more := true
	visit := func(f Frame) bool {
		fromSeq, more = f.Seq+1, yield(f)
		return more
	}
	return s.withPack(k, func(p *pack) error {
		o, inPack := p.find(k.Target)
		if !inPack {
			return s.looseFrames(k, p != nil, fromSeq, visit)
		}
		text := make([]byte, p.size(o))
		if err := s.readPack(k.Run, p.data, text, int(p.texts[o.text])); err != nil {
			return err
		}
		p.frames(o, func(f Frame, from, to int) bool {
			if f.Kind == Data {
				f.Data = text[from:to]
			}
			return f.Seq < fromSeq || visit(f)
		})
		if !more {
			return nil
		}
		return unless(ErrNoOutput, s.looseFrames(k, true, fromSeq, visit))
	})
}

// PackedFrames gives the frames of a packed run's key as they are stored: the parts under PackKey, and under other keys what came
// after those. Errors are those of Frames.
func (s *Store) PackedFrames(k Key, yield func(Frame) bool) error {
	return unless(errRepacked, s.looseFrames(k, true, 0, yield))
}

// ReadAt reads from the bytes of the key's Data frames as one stream, as io.ReaderAt does: it returns io.EOF with
// fewer than len(b) bytes at the end of what is there now. Other errors are those of Frames.
func (s *Store) ReadAt(k Key, b []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, errors.New("read output: negative offset")
	}
	err = s.withPack(k, func(p *pack) (err error) {
		o, inPack := p.find(k.Target)
		if n = 0; !inPack {
			n, err = s.readLoose(k, p != nil, b, off)
			return err
		}
		size := int64(p.size(o))
		first := b[:min(int64(len(b)), max(size-off, 0))]
		if err := s.readPack(k.Run, p.data, first, int(int64(p.texts[o.text])+min(off, size))); err != nil {
			return err
		}
		if n = len(first); n == len(b) {
			return nil
		}
		late, err := s.readLoose(k, true, b[n:], max(off-size, 0))
		if n += late; errors.Is(err, ErrNoOutput) {
			return io.EOF
		}
		return err
	})
	return n, err
}

// unless gives an error, or nil if it is the expected one.
func unless(expected, err error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}

// withPack calls read with the pack of a key's run, nil if it has none, until that has stayed the same during the call.
func (s *Store) withPack(k Key, read func(*pack) error) error {
	for {
		p, err := s.packOf(k)
		if err == nil {
			err = read(p)
		}
		if !errors.Is(err, errRepacked) {
			return err
		}
	}
}

// packOf gives the pack of a key's run, nil if it has none. One that lacks parts holds nothing.
func (s *Store) packOf(k Key) (*pack, error) {
	s.mu.RLock()
	e, err := s.entryOf(PackKey(k.Run), true)
	var id packID
	if err == nil {
		id = packID{k.Run, s.epoch, e.stored, s.index.firstExtent(&e)}
	}
	s.mu.RUnlock()
	if err != nil {
		return nil, unless(errRepacked, err)
	}
	if p := s.packs.get(id); p != nil {
		return p, nil
	}
	b := make([]byte, min(id.size, PartBytes))
	if err := s.readPack(k.Run, nil, b, 0); err != nil {
		return nil, err
	}
	if end, _, _ := packTexts(b, id.size); end > len(b) {
		b = make([]byte, end)
		if err := s.readPack(k.Run, nil, b, 0); err != nil {
			return nil, err
		}
	}
	p, err := parsePack(b, id.size)
	if err != nil {
		p = new(pack)
	}
	s.packs.put(id, p)
	return p, nil
}

// readPack fills b from a run's pack, of which the first bytes may be at hand.
func (s *Store) readPack(run uint64, first, b []byte, off int) error {
	if len(b) == 0 || off+len(b) <= len(first) {
		copy(b, first[min(off, len(first)):])
		return nil
	}
	_, err := s.readLoose(PackKey(run), true, b, int64(off))
	return err
}

// packID tells a pack from any other that its run has had.
type packID struct {
	run, epoch, size uint64
	first            extent
}

// packs keeps the directories that were read last, since a run's targets are mostly read one after the other.
type packs struct {
	mu   sync.Mutex // guards list
	list []keptPack // the last one is the newest
}

type keptPack struct {
	id packID
	*pack
}

const (
	maxPacks     = 16
	maxPackBytes = 2 << 20 // of all but the newest
)

func (c *packs) get(id packID) *pack {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.list, func(k keptPack) bool { return k.id == id }); i >= 0 {
		return c.list[i].pack
	}
	return nil
}

func (c *packs) put(id packID, p *pack) {
	c.mu.Lock()
	defer c.mu.Unlock()
	from := len(c.list)
	for room := maxPackBytes; from > 0 && len(c.list)-from < maxPacks-1 && room >= len(c.list[from-1].data); from-- {
		room -= len(c.list[from-1].data)
	}
	c.list = append(slices.Delete(c.list, 0, from), keptPack{id, p})
}
