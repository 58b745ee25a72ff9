package outlog

import (
	"errors"
	"slices"
)

// keepLoose notes where the keys of a run begin, just before its pack ends them. Store.mu must be held.
func (f *search) keepLoose(run uint64) {
	x := f.s.index
	for _, target := range x.looseTargets(run) {
		e, _ := x.find(Key{run, target})
		f.packedSince[e.key()] = x.firstExtent(&e)
	}
}

// part takes a part of a pack, and searches the pack with its last one.
func (f *search) part(r *record, off int64) error {
	if r.Seq == 1 || r.key != f.packKey {
		f.packKey, f.pack = r.key, f.pack[:0]
	}
	if r.Seq != LastPart {
		f.pack = append(f.pack, r.Data...)
		return nil
	}
	b, size := r.Data, f.packSize(r.key, off)
	if len(b) < size {
		f.pack = append(f.pack, b...)
		b = f.pack
	}
	if f.pack = f.pack[:0]; size == 0 {
		return nil
	}
	if len(b) != size { // it begins in an earlier segment
		f.pack = slices.Grow(f.pack, size)
		b = f.pack[:size]
		if err := f.s.readPack(r.key.Run, nil, b, 0); err != nil {
			return unless(errRepacked, err)
		}
	}
	return unless(errNoPack, f.searchPack(r.key.Run, b, off))
}

// packSize gives the size of the pack whose last part is at an offset of the present segment, 0 if it is dead.
func (f *search) packSize(k Key, off int64) int {
	if !f.lives(k, f.seg, off) {
		return 0
	}
	f.s.mu.RLock()
	defer f.s.mu.RUnlock()
	e, _ := f.s.entryOf(k, true)
	return int(e.stored)
}

// searchPack looks at each text of a pack once. Only the targets whose text may match are searched, frame by frame, and those whose
// lines are not the text's: they have skips, or go on in loose frames.
func (f *search) searchPack(run uint64, b []byte, off int64) error {
	at, skips, err := packTexts(b, uint64(len(b)))
	late, lacking := f.s.LooseTargets(run)
	if err := errors.Join(err, lacking); err != nil || !skips && len(late) == 0 && !f.q.Lines.May(b[at:]) {
		return err
	}
	p, err := parsePack(b, uint64(len(b)))
	if err != nil {
		return err
	}
	may := make([]bool, len(p.texts)-1)
	for i := range may {
		may[i] = f.q.Lines.May(b[p.texts[i]:p.texts[i+1]])
	}
	f.inPack = true
	defer func() { f.inPack = false }()
	for _, o := range p.outputs {
		_, goesOn := slices.BinarySearch(late, o.target)
		if may[o.text] || goesOn || skips && p.skips(o) {
			f.output(Key{run, o.target}, p, o, off, goesOn)
		}
	}
	return nil
}

// output searches a target's output in a whole pack.
func (f *search) output(k Key, p *pack, o packed, off int64, goesOn bool) {
	if i, known := f.last[k]; known { // from its dead frames
		f.list[i].Text = nil
	}
	line := f.add(k)
	text := p.data[p.texts[o.text]:]
	p.frames(o, func(fr Frame, from, to int) bool {
		fr.Data = text[from:to]
		f.frame(&record{Frame: fr, key: k}, off+int64(from))
		return true
	})
	if goesOn {
		return
	}
	if len(line.Text) > 0 {
		f.end(line)
	}
	delete(f.last, k)
	f.list = f.list[:len(f.list)-1]
}

// skips reports whether an output has Skip frames.
func (p *pack) skips(o packed) (some bool) {
	p.frames(o, func(f Frame, _, _ int) bool {
		some = f.Kind == Skip
		return !some
	})
	return some
}
