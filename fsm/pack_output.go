package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/outlog"
)

// PackOutput replaces the outputs of settled runs by packs (outlog.Store.Pack). The log carries the bytes, because a node that lacks
// segments couldn't make them. A run is packed once; what a lost machine sends later is stored beside its pack.
type PackOutput struct {
	Parts []PackPart `cbor:"1,keyasint" since:"40,packed output"`
}

// PackPart is one part of a run's pack. The parts of one pack come in order, and the first part of any pack ends an unfinished one.
type PackPart struct {
	Run uint64 `cbor:"1,keyasint"`
	// Key and Takes say which output was packed. A part is ignored if the run's output has changed since.
	Key   uint64 `cbor:"2,keyasint,omitempty"`
	Takes uint64 `cbor:"3,keyasint"`
	Part  int    `cbor:"4,keyasint,omitempty"` // from 0
	Last  bool   `cbor:"5,keyasint,omitempty"`
	Data  []byte `cbor:"6,keyasint"`
}

// packDraft is a pack of which the store has the first parts.
type packDraft struct {
	Key   uint64 `cbor:"1,keyasint"` // under which they are stored
	Takes uint64 `cbor:"2,keyasint"` // as in PackPart
	Next  int    `cbor:"3,keyasint"`
	Bytes uint64 `cbor:"4,keyasint"` // that they take
}

// Code gives the number of the command.
func (*PackOutput) Code() Code { return CodePackOutput }

func (c *PackOutput) apply(a *applier) any {
	if r := a.stale(); r != nil { // parts of two leaders must not be mixed
		return r
	}
	for i := range c.Parts {
		a.takePackPart(&c.Parts[i])
	}
	return Done{}
}

func (a *applier) takePackPart(p *PackPart) {
	s, d := a.s, &a.s.Packing
	r, ok := s.runs.Get(p.Run)
	if !ok || !r.settled() || !r.packable() || r.OutputKey != p.Key || r.takes() != p.Takes || len(p.Data) > outlog.PartBytes || p.Part >= outlog.LastPart-1 {
		return
	}
	if p.Part == 0 {
		a.dropPackDraft()
		*d = packDraft{Key: r.storedAs(), Takes: p.Takes}
	}
	if d.Key != r.storedAs() || d.Takes != p.Takes || d.Next != p.Part {
		return
	}
	key, f := outlog.PackKey(d.Key), outlog.Frame{Seq: uint64(p.Part) + 1, Kind: outlog.Data, Data: p.Data}
	if p.Last {
		f.Seq = outlog.LastPart
	}
	a.out.appendOutput(key, f)
	d.Next, d.Bytes = d.Next+1, d.Bytes+uint64(outlog.Overhead(key, &f)+len(f.Data))
	if p.Last {
		s.setPacked(s.mutRun(p.Run), r.stored, d.Bytes)
		*d = packDraft{}
	}
}

// dropPackDraft forgets the parts of an unfinished pack.
func (a *applier) dropPackDraft() {
	if d := a.s.Packing; d.Next > 0 {
		a.out.dropKey(outlog.PackKey(d.Key))
	}
	a.s.Packing = packDraft{}
}

// setPacked notes how many of a run's stored bytes are in its pack, and what the store needs beside the others.
func (s *state) setPacked(r *run, inPack, framing uint64) {
	before := r.takes()
	r.InPack, r.Framing = inPack, framing
	s.countOutput(r, before)
}

// packable reports whether a run has outputs that could be packed once it has settled.
func (r *run) packable() bool {
	return r.size() > 1 && r.stored > 0 && r.InPack == 0 && !r.OutputDropped
}

// ToPack looks at the runs with numbers below before, 0 meaning from the newest, and from a number on, but at no more than most. It gives
// those whose outputs may be packed now or later, oldest first, and where to go on; 0 if it has seen all.
func (v *View) ToPack(from, before uint64, most int) (nums []uint64, next uint64) {
	v.s.runs.descend(before-1, func(*block) bool { return true }, func(rowRef) bool { return true }, func(r *run) bool {
		if r.Num < from {
			return false
		}
		if r.packable() || !r.settled() {
			nums = append(nums, r.Num)
		}
		if most--; most == 0 {
			next = r.Num
		}
		return most > 0
	})
	slices.Reverse(nums)
	return nums, next
}

// NextRun gives the lowest number that a run which doesn't exist yet can get.
func (v *View) NextRun() uint64 { return v.s.LastRun + 1 }

// PackParts packs the outputs of a run, for PackOutput. It gives no parts where that gains nothing, or has to wait until the run has
// settled. Errors are those of outlog.Store.Frames.
func (m *Store) PackParts(num uint64) (parts []PackPart, wait bool, err error) {
	r, ok := m.View().s.runs.Get(num) // before the store is read: output that comes meanwhile outdates the parts
	if !ok || !r.settled() || !r.packable() {
		return nil, ok && !r.settled(), nil
	}
	b, err := m.Output().Pack(r.storedAs())
	for data := range slices.Chunk(b, outlog.PartBytes) {
		parts = append(parts, PackPart{Run: num, Key: r.OutputKey, Takes: r.takes(), Part: len(parts), Data: data})
	}
	if len(parts) > 0 {
		parts[len(parts)-1].Last = true
	}
	return parts, false, err
}
