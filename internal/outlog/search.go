package outlog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
)

const (
	// longLine is how many bytes of a line are put together from several frames. A longer one is searched in parts, which share overlap bytes.
	longLine = 64 << 10
	overlap  = 1 << 10
	// pinned is how many files a search keeps open ahead, so that a compaction or a snapshot can't take them away.
	pinned = 512
	// pauseEvery is after how many bytes a search lets others have the processor.
	pauseEvery = 256 << 10
)

// Lines decides which lines a search finds.
type Lines interface {
	// May reports whether any of some whole lines may match. Only then is each of them looked at.
	May(lines []byte) bool
	Match(line []byte) bool
}

// Line is a line that was found. Its text has no line feed, and is valid during the call only.
type Line struct {
	Key      Key
	AtMillis uint64 // of the frame in which it begins
	Segment  uint64
	Place    int64 // in the segment: later lines have higher ones
	Text     []byte
}

// Query is a search in the text of all output.
type Query struct {
	Lines Lines
	// Segment says whether to read a segment with output of runs in the range min..max; nil reads all.
	Segment func(minRun, maxRun uint64) bool
	// Run says whether to look at a run's output; nil looks at all.
	Run func(run uint64) bool
	// Found gets the lines of one segment, in no order.
	Found func(Line)
	// Next is called after each segment and says whether to go on.
	Next func() bool
}

// Searched says what a search has read.
type Searched struct {
	Bytes  int64
	Unread int // segments that could not be read to their end
}

// Search finds lines in the output that is stored at the time of the call, from the newest segment to the oldest. Output that was dropped
// is not found. It holds no lock while it reads. Errors: ErrNotHere while segments are missing, ErrStale if a Restore came between, and that of ctx.
func (s *Store) Search(ctx context.Context, q *Query) (Searched, error) {
	f := &search{s: s, q: q, last: make(map[Key]int32), heads: make(map[Key]Line), next: make(map[Key]Line), packedSince: make(map[Key]extent)}
	s.mu.Lock()
	f.epoch, s.searches = s.epoch, append(s.searches, f)
	if s.complete {
		for i := len(s.segs) - 1; i >= 0; i-- {
			if g := s.segs[i]; g.data > 0 && (q.Segment == nil || q.Segment(g.minRun, g.maxRun)) {
				f.views = append(f.views, s.viewOf(g))
			}
		}
	}
	s.mu.Unlock()
	defer f.finish()
	for i, v := range f.views {
		f.pin(i + pinned)
		err := f.segment(ctx, v)
		switch {
		case ctx.Err() != nil:
			return f.did, ctx.Err()
		case err != nil:
			f.did.Unread++
		}
		if err := f.current(); err != nil {
			return f.did, err
		}
		if !q.Next() {
			return f.did, nil
		}
	}
	if err := f.current(); err != nil {
		return f.did, err
	}
	for _, l := range f.heads { // what they go on from could not be read
		f.look(&l)
	}
	q.Next()
	return f.did, nil
}

// lives reports whether a frame of k in that place is alive: all are from the first live one on. At offset 0 it says whether some lie in earlier segments.
func (f *search) lives(k Key, seg uint64, off int64) bool {
	s := f.s
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return false
	}
	packed := k.Target != packTarget && s.index.packed(k.Run)
	if packed && f.inPack {
		return true
	}
	first, kept := f.packedSince[k]
	if !packed || !kept {
		e, ok := s.index.find(k)
		if !ok {
			return false
		}
		if packed { // the key goes on from its run's pack
			e, _ = s.index.find(PackKey(k.Run))
		}
		first = s.index.firstExtent(&e)
	}
	return uint64(first.seg) < seg || uint64(first.seg) == seg && int64(first.off) <= off
}

// search is a Search on its way.
type search struct {
	s      *Store
	q      *Query
	epoch  uint64
	views  []*view
	opened int // of views
	did    Searched
	// packedSince has the first extents of keys that were packed after the search began. It doesn't see their packs, so their loose
	// frames still count. Store.mu guards it.
	packedSince map[Key]extent

	packKey Key // of which pack has the parts that were read so far
	pack    []byte
	inPack  bool // the frames come from a pack that lives

	// Of the present segment. A key has a last line if one of its frames ended within one, or was not its first.
	seg  uint64
	last map[Key]int32 // place in list
	list []lastLine
	// Later segments may begin within lines that begin in earlier ones: heads are what they have of them. Those of the present segment are in next.
	heads, next map[Key]Line
}

// lastLine is a key's last line in the present segment as far as it is known.
type lastLine struct {
	Line
	head bool // it may begin in an earlier segment
	told bool // it is long, and was found in what came before
}

func (f *search) current() error {
	f.s.mu.RLock()
	defer f.s.mu.RUnlock()
	switch {
	case f.s.epoch != f.epoch:
		return ErrStale
	case !f.s.complete:
		return ErrNotHere
	}
	return nil
}

// pin opens the files of the views before the given one.
func (f *search) pin(before int) {
	for ; f.opened < min(before, len(f.views)); f.opened++ {
		v := f.views[f.opened]
		if h, err := f.s.files.get(v.info.name(), false); err == nil { // else reading it fails
			v.f = h
		}
	}
}

func (f *search) finish() {
	for _, v := range f.views {
		f.close(v)
	}
	f.s.mu.Lock()
	defer f.s.mu.Unlock()
	f.s.searches = slices.DeleteFunc(f.s.searches, func(other *search) bool { return other == f })
}

func (f *search) close(v *view) {
	if h, open := v.f.(*handle); open {
		f.s.files.put(h)
		v.f = nil
	}
}

// segment searches one segment.
func (f *search) segment(ctx context.Context, v *view) error {
	defer f.close(v)
	if v.f == nil {
		return ErrNotHere
	}
	f.seg = v.info.No
	clear(f.last)
	f.list, f.pack = f.list[:0], f.pack[:0]
	buf := f.s.buffer()
	defer f.s.bufs.Put(buf)
	scan := newScanner(v, magicLen, chunk, *buf)
	defer func() { *buf = scan.buf[:0] }()
	var failed error
	for pause := int64(0); ; {
		r, off, err := scan.next()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				failed = err
			}
			break
		}
		if off >= pause {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			runtime.Gosched()
			pause = off + pauseEvery
		}
		switch {
		case r.isDrop() || f.q.Run != nil && !f.q.Run(r.key.Run):
		case r.key.Target == packTarget:
			failed = errors.Join(failed, f.part(&r, off))
		default:
			f.frame(&r, off)
		}
	}
	f.did.Bytes += scan.off
	f.join()
	return failed
}

// frame searches a frame's text. Its last line may go on in another frame.
func (f *search) frame(r *record, off int64) {
	text := r.Data
	if r.Kind == Skip {
		text = []byte{'\n'} // nobody reads two halves as one line
	}
	p := f.partOf(r, off)
	if p != nil && (p.head || len(p.Text) > 0) {
		end := bytes.IndexByte(text, '\n')
		if end < 0 {
			f.extend(p, text)
			return
		}
		f.extend(p, text[:end])
		f.end(p)
		text, off = text[end+1:], off+int64(end)+1
	}
	end := bytes.LastIndexByte(text, '\n') + 1
	if end > 0 && f.q.Lines.May(text[:end]) {
		f.lines(Line{Key: r.key, AtMillis: r.AtMillis, Segment: f.seg, Place: off, Text: text[:end]})
	}
	if end == len(text) {
		return
	}
	if p == nil {
		p = f.add(r.key)
	}
	p.AtMillis, p.Place = r.AtMillis, off+int64(end)
	f.extend(p, text[end:])
}

// partOf gives the key's last line before the frame, nil if there is none.
func (f *search) partOf(r *record, off int64) *lastLine {
	if i, known := f.last[r.key]; known {
		p := &f.list[i]
		if r.Seq == 1 { // the key was dropped, and is used again
			p.Text, p.head, p.told = p.Text[:0], false, false
		}
		return p
	}
	if r.Seq == 1 {
		return nil
	}
	p := f.add(r.key)
	p.AtMillis, p.Place, p.head = r.AtMillis, off, f.lives(r.key, f.seg, 0)
	return p
}

// add begins a last line, in the memory of one of an earlier segment.
func (f *search) add(k Key) *lastLine {
	n := len(f.list)
	f.last[k] = int32(n)
	if n == cap(f.list) {
		f.list = append(f.list, lastLine{})
	}
	f.list = f.list[:n+1]
	p := &f.list[n]
	text := p.Text[:0]
	if cap(text) > overlap {
		text = nil
	}
	*p = lastLine{Line: Line{Key: k, Segment: f.seg, Text: text}}
	return p
}

// extend adds text to a line. A line that gets too long is looked at in parts.
func (f *search) extend(p *lastLine, text []byte) {
	for len(p.Text)+len(text) > longLine {
		n := longLine - len(p.Text)
		p.Text = append(p.Text, text[:n]...)
		text = text[n:]
		told := f.end(p)
		p.Text, p.told = append(p.Text, p.Text[:longLine][longLine-overlap:]...), told
	}
	p.Text = append(p.Text, text...)
}

// end looks at a line that is whole, and reports whether it was found.
func (f *search) end(p *lastLine) bool {
	told := p.told
	if p.head {
		f.keep(p.Line)
	} else if !told {
		told = f.look(&p.Line)
	}
	p.Text, p.head, p.told = p.Text[:0], false, false
	return told
}

// keep keeps the end of a line whose beginning is in an earlier segment.
func (f *search) keep(l Line) {
	l.Text = bytes.Clone(l.Text)
	f.next[l.Key] = l
}

// join looks at the lines with which outputs end in the present segment, together with what later segments have of them.
func (f *search) join() {
	for k, head := range f.heads {
		i, here := f.last[k]
		if here && len(f.list[i].Text) > 0 {
			here = f.lives(k, f.seg, f.list[i].Place) // dropped output isn't the beginning of a later line
		}
		switch {
		case !here && f.lives(k, f.seg, 0):
			f.next[k] = head
		case !here || len(f.list[i].Text)+len(head.Text) > longLine:
			f.look(&head)
		case len(f.list[i].Text) == 0 && !f.list[i].head:
			f.look(&head)
		default:
			p := &f.list[i]
			p.Text = append(p.Text, head.Text...)
		}
	}
	for i := range f.list {
		if p := &f.list[i]; len(p.Text) > 0 {
			f.end(p)
		}
	}
	f.heads, f.next = f.next, f.heads
	clear(f.next)
}

// lines looks at each of some whole lines.
func (f *search) lines(l Line) {
	for rest := l.Text; len(rest) > 0; {
		end := bytes.IndexByte(rest, '\n')
		l.Text = rest[:end]
		if f.q.Lines.Match(l.Text) {
			f.found(&l)
		}
		rest = rest[end+1:]
		l.Place += int64(end) + 1
	}
}

// look looks at one line, and reports whether it was found.
func (f *search) look(l *Line) bool {
	return f.q.Lines.May(l.Text) && f.q.Lines.Match(l.Text) && f.found(l)
}

func (f *search) found(l *Line) bool {
	alive := f.lives(l.Key, l.Segment, l.Place)
	if alive {
		f.q.Found(*l)
	}
	return alive
}
