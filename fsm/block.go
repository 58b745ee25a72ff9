package fsm

import (
	"cmp"
	"math"
	"math/bits"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm/internal/column"
	"github.com/syscollective/saltpeter/internal/spill"
)

// block holds settled runs with neighbouring numbers as rows. It is immutable. The rows are on the shelf; the heap has eight bytes for each,
// and a summary by which a search passes over the block without reading it.
type block struct {
	first uint64 // the lowest number that it could hold
	rows  []rowRef
	gone  [2]uint64 // bits, by place in rows: dropped, or loose again
	alive int
	item  *spill.Item
	words []listed
	large []*packedTargets // by row, up to the last whose targets are too many to stand in it

	// The summary also covers rows that are gone.
	ended                    int64 // the earliest end
	claimed, ticks, launches extent
	machines                 sieve
}

// rowRef says where a row ends, and what searches ask most.
type rowRef struct {
	end   uint32
	sum   uint16
	slot  uint8 // the run's number, less the block's first
	marks uint8 // its state, and the marks below
}

const (
	markOutput = 0x80 >> iota
	markNotAllOK
	markKilled
	markOutputDropped
)

func marksOf(r *run) uint8 {
	return uint8(int(r.State) | markOutput*btoi(r.takes() > 0) | markNotAllOK*btoi(r.Counts.NotAllOK()) |
		markKilled*btoi(r.KilledBy != "") | markOutputDropped*btoi(r.OutputDropped))
}

func (ref rowRef) state() saltpeter.RunState {
	return saltpeter.RunState(ref.marks % markOutputDropped)
}

// extent is the range of some numbers.
type extent struct{ least, most int64 }

var noExtent = extent{math.MaxInt64, math.MinInt64}

func (s *extent) add(v int64)              { s.least, s.most = min(s.least, v), max(s.most, v) }
func (s extent) meets(from, to int64) bool { return s.least <= to && s.most >= from }

// sieve is a Bloom filter of machines: with 16 bits for each, it takes one in 70 that it doesn't have for one that it has.
type sieve []uint64

func newSieve(results int) sieve {
	return make(sieve, 1<<bits.Len(uint(min(max(results, 1), 4096)-1)/4))
}

func (s sieve) place(hash uint64) (*uint64, uint64) {
	return &s[hash>>32&uint64(len(s)-1)], 1<<(hash&63) | 1<<(hash>>6&63)
}

func (s sieve) add(hash uint64) {
	cell, mask := s.place(hash)
	*cell |= mask
}

func (s sieve) mayHave(hash uint64) bool {
	cell, mask := s.place(hash)
	return *cell&mask == mask
}

// blockMaker gathers the rows of a block in the order of their numbers.
type blockMaker struct {
	block
	data    []byte
	results int
}

// newBlockMaker begins a block, with the summary of the one that it replaces, if any.
func newBlockMaker(first uint64, old *block) *blockMaker {
	m := &blockMaker{block: block{first: first, ended: math.MaxInt64, claimed: noExtent, ticks: noExtent, launches: noExtent}, data: make([]byte, 0, 8<<10)}
	if old != nil {
		m.ended, m.claimed, m.ticks, m.launches = old.ended, old.claimed, old.ticks, old.launches
	}
	return m
}

// take notes the row that was appended to data.
func (m *blockMaker) take(slot, marks uint8, count int, large *packedTargets) {
	if large != nil {
		m.large = append(append(m.large, make([]*packedTargets, len(m.rows)-len(m.large))...), large)
	}
	m.rows = append(m.rows, rowRef{end: uint32(len(m.data)), sum: spill.Sum(m.data[m.begin(len(m.rows)):]), slot: slot, marks: marks})
	m.results += count
}

// takeRun is take for the row of a run that the summary doesn't have yet.
func (m *blockMaker) takeRun(r *run, large *packedTargets) {
	m.take(uint8(r.Num-m.first), marksOf(r), r.Counts.Total(), large)
	m.ended = min(m.ended, r.EndedMillis)
	m.claimed.add(r.ClaimedMillis)
	if r.Tick != 0 {
		m.ticks.add(r.Tick)
	}
	for _, batch := range r.Batches {
		m.launches.add(int64(batch.Launch))
	}
}

// finish puts the rows, whose words are in a list, on the shelf.
func (m *blockMaker) finish(on *spill.File, words []listed, old *block) *block {
	b := m.block
	b.rows, b.alive, b.item, b.words, b.machines = slices.Clone(b.rows), len(b.rows), on.Put(m.data), words, newSieve(m.results)
	sieved := old != nil && len(old.machines) == len(b.machines)
	if sieved {
		copy(b.machines, old.machines)
	}
	for i, ref := range b.rows {
		var w row
		w.split(m.data[b.begin(i):ref.end])
		list := words
		if large := b.largeAt(i); large != nil {
			if sieved && slices.Contains(old.large, large) {
				continue
			}
			w.targets, list = large.bytes(), large.words
		}
		var hosts column.Column
		if _, ok := hosts.Read(w.targets, w.count); ok {
			hosts.Tally(w.count, func(host uint64, _ int) { b.machines.add(list[host].hash) })
		}
	}
	return &b
}

// newBlock makes a block of the rows that an older one, if any, still has, and of more runs, which are sorted.
func (h *history) newBlock(first uint64, old *block, more []*run) *block {
	m := newBlockMaker(first, old)
	addBefore := func(num uint64) {
		for ; len(more) > 0 && more[0].Num < num; more = more[1:] {
			r := more[0]
			if m.data = appendRow(m.data, r, h.words); r.packed != nil && r.packed.item != nil {
				m.takeRun(r, r.packed)
				continue
			}
			if r.size() > 0 {
				m.data = appendTargets(m.data, r, h.words)
			}
			m.takeRun(r, nil)
		}
	}
	if old != nil {
		old.eachRow(func(i int, w *row) bool {
			addBefore(old.number(i))
			m.data = w.appendRenumbered(m.data, old.words, h.words)
			m.take(old.rows[i].slot, old.rows[i].marks, w.count, old.largeAt(i))
			return true
		})
	}
	addBefore(math.MaxUint64)
	return m.finish(h.shelf, h.words.list, old)
}

func (b *block) number(i int) uint64 { return b.first + uint64(b.rows[i].slot) }

func (b *block) largeAt(i int) *packedTargets {
	if i >= len(b.large) {
		return nil
	}
	return b.large[i]
}

// place gives where in rows a run is that the block still has.
func (b *block) place(num uint64) (int, bool) {
	i, ok := slices.BinarySearchFunc(b.rows, num-b.first, func(ref rowRef, slot uint64) int { return cmp.Compare(uint64(ref.slot), slot) })
	return i, ok && b.has(i)
}

func (b *block) has(i int) bool { return b.gone[i/64]>>(i%64)&1 == 0 }

// without gives the block without row i.
func (b *block) without(i int) *block {
	c := *b
	c.gone[i/64] |= 1 << (i % 64)
	c.alive--
	return &c
}

func (b *block) begin(i int) int {
	if i == 0 {
		return 0
	}
	return int(b.rows[i-1].end)
}

// get reads row i.
func (b *block) get(i int) *run {
	var w row
	w.split(b.item.Part(b.begin(i), int(b.rows[i].end), b.rows[i].sum))
	return b.decode(i, &w)
}

func (b *block) decode(i int, w *row) *run {
	r := new(run)
	if err := w.read(r, b.words); err != nil { // it was written or checked by this process, and its checksum holds
		panic(err)
	}
	if r.Num, r.packed = b.number(i), b.largeAt(i); len(w.targets) > 0 {
		r.packed = &packedTargets{count: w.count, words: b.words, inline: w.targets}
	}
	return r
}

// eachRow gives the rows that the block still has, oldest first, and reports whether to go on.
func (b *block) eachRow(yield func(int, *row) bool) bool {
	var w row
	data := b.item.All()
	for i, ref := range b.rows {
		if b.has(i) && w.split(data[b.begin(i):ref.end]) && !yield(i, &w) {
			return false
		}
	}
	return true
}

// each gives the runs whose rows are wanted (nil = all), newest first, and reports whether to go on.
func (b *block) each(wanted func(rowRef) bool, yield func(*run) bool) bool {
	return b.eachWanted(wanted, func(i int, w *row) bool { return yield(b.decode(i, w)) })
}

// eachWanted is each without decoding.
func (b *block) eachWanted(wanted func(rowRef) bool, yield func(int, *row) bool) bool {
	var data []byte
	var w row
	for i, ref := range slices.Backward(b.rows) {
		if !b.has(i) || wanted != nil && !wanted(ref) {
			continue
		}
		if data == nil {
			data = b.item.All()
		}
		if w.split(data[b.begin(i):ref.end]); !yield(i, &w) {
			return false
		}
	}
	return true
}
