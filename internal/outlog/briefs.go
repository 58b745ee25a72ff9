package outlog

import (
	"math"
	"math/bits"
	"slices"
)

// brief is an entry in 16 bytes: that of a key with one small extent and no skips.
type brief struct {
	seg, off             uint32
	own, stored, lastSeq uint16
	target               int16 // -1 is packTarget
}

// briefOf gives the brief form of an entry, if it has one.
func briefOf(e *entry) (brief, bool) {
	b := brief{e.seg, e.off, uint16(e.own), uint16(e.stored), uint16(e.lastSeq), int16(e.target)}
	return b, e.more == 0 && uint32(b.target) == e.target && max(uint64(e.own), e.stored, e.lastSeq) <= math.MaxUint16
}

func (b brief) entry(run uint64) entry {
	return entry{run: run, target: uint32(b.target), lastSeq: uint64(b.lastSeq), stored: uint64(b.stored), seg: b.seg, off: b.off, own: uint32(b.own)}
}

// briefs holds one key of each run at most. Most runs have no other: they ran on one machine, or are packed. Runs have neighbouring
// numbers, so 64 of them share a page, and a key costs little more than its brief.
type briefs struct {
	pages map[uint64]briefPage // by run / 64
	n     int
}

type briefPage struct {
	runs uint64 // bits
	list []brief
}

// place gives a run's page, its place in it, and whether it is there.
func (t *briefs) place(run uint64) (briefPage, int, bool) {
	p, bit := t.pages[run/64], uint64(1)<<(run%64)
	return p, bits.OnesCount64(p.runs & (bit - 1)), p.runs&bit != 0
}

func (t *briefs) get(run uint64) (entry, bool) {
	p, i, ok := t.place(run)
	if !ok {
		return entry{}, false
	}
	return p.list[i].entry(run), true
}

// put stores an entry, and reports whether it could. If not, an earlier entry of its key is gone.
func (t *briefs) put(e *entry) bool {
	p, i, taken := t.place(e.run)
	b, fits := briefOf(e)
	switch {
	case taken && uint32(p.list[i].target) != e.target:
		return false
	case taken && fits:
		p.list[i] = b
	case taken:
		t.remove(e.run)
	case fits:
		t.pages[e.run/64] = briefPage{p.runs | 1<<(e.run%64), slices.Insert(p.list, i, b)}
		t.n++
	}
	return fits
}

// remove forgets the key of a run that has one.
func (t *briefs) remove(run uint64) {
	p, i, _ := t.place(run)
	p = briefPage{p.runs &^ (1 << (run % 64)), slices.Delete(p.list, i, i+1)}
	if t.n--; p.runs == 0 {
		delete(t.pages, run/64)
		return
	}
	if len(p.list) <= cap(p.list)/4 {
		p.list = slices.Clone(p.list)
	}
	t.pages[run/64] = p
}
