package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/spill"
	"github.com/tidwall/btree"
)

// history holds all runs. A run is loose, a struct in the heap, while it may change soon; later it is a row in a block. A late result or a
// kill makes it loose again. When that happens is each node's own affair: no answer, event or snapshot depends on it
// (TestRandomWorlds has replicas that pack at once, late and never).
//
// What it gives of a packed run is a copy, so all changes go through state.mutRun.
type history struct {
	packing
	count    int
	loose    *btree.Map[uint64, *run]
	blocks   *btree.Map[uint64, *block] // by their first numbers
	names    runNames
	ends     *btree.BTreeG[endOf]      // loose finished runs, and blocks
	launches *btree.Map[int64, uint64] // of loose runs
	highest  uint64                    // number

	// For the writer alone.
	words  *lexicon
	weight int    // of the runs that have finished or become loose since the last sweep began
	fresh  int    // how many did in this entry
	cursor uint64 // where the sweep goes on; 0 = none is under way
}

// packing says how a history packs. Tests set other figures than usualPacking.
type packing struct {
	shelf     *spill.File
	blockRuns uint64 // numbers that a block covers; 128 at most
	large     uint32 // targets from which they are stored apart from their row
	slack     int    // weight that may gather before a sweep: a run weighs runWeight, a target 1
	eager     bool   // also pack the runs that are read most
}

const runWeight = 128

// usualPacking sweeps after 500 small runs, or 16 on 4,000 machines each.
func usualPacking(s *spill.File) packing {
	return packing{shelf: s, blockRuns: 128, large: 16, slack: 64 << 10}
}

// endOf orders finished runs by their ends. A block comes before all of its runs.
type endOf struct {
	millis int64
	num    uint64
	loose  bool
}

func (a endOf) before(b endOf) bool {
	return a.millis < b.millis || a.millis == b.millis && (a.num < b.num || a.num == b.num && !a.loose && b.loose)
}

func (r *run) end() endOf   { return endOf{r.EndedMillis, r.Num, true} }
func (b *block) end() endOf { return endOf{b.ended, b.first, false} }

func newHistory(p packing) history {
	return history{packing: p, loose: new(btree.Map[uint64, *run]), blocks: new(btree.Map[uint64, *block]), names: runNames{new(btree.Map[uint16, []uint64])},
		ends: btree.NewBTreeGOptions(endOf.before, btree.Options{NoLocks: true}), launches: new(btree.Map[int64, uint64]), words: newLexicon()}
}

// copy gives an immutable copy in O(1).
func (h *history) copy() history {
	c := *h
	c.loose, c.blocks, c.names.Map, c.ends, c.launches, c.words = h.loose.Copy(), h.blocks.Copy(), h.names.Copy(), h.ends.Copy(), h.launches.Copy(), nil
	return c
}

// Len gives the number of runs.
func (h *history) Len() int { return h.count }

func (h *history) firstOf(num uint64) uint64 { return num - num%h.blockRuns }

// row finds a packed run.
func (h *history) row(num uint64) (b *block, i int, ok bool) {
	if b, ok = h.blocks.Get(h.firstOf(num)); ok {
		i, ok = b.place(num)
	}
	return b, i, ok
}

// Get gives a run for reading.
func (h *history) Get(num uint64) (*run, bool) {
	if r, ok := h.loose.Get(num); ok {
		return r, true
	}
	b, i, ok := h.row(num)
	if !ok {
		return nil, false
	}
	return b.get(i), true
}

// launched gives the run that has a launch, for reading; nil if there is none.
func (h *history) launched(id saltpeter.LaunchID) (found *run) {
	if num, ok := h.launches.Get(int64(id)); ok {
		found, _ = h.loose.Get(num)
		return found
	}
	h.blocks.Reverse(func(_ uint64, b *block) bool { // wrappers of runs that are long over: rare
		return !b.launches.meets(int64(id), int64(id)) || b.each(nil, func(r *run) bool {
			if slices.ContainsFunc(r.Batches, func(batch saltpeter.RunBatch) bool { return batch.Launch == id }) {
				found = r
			}
			return found == nil
		})
	})
	return found
}

// add takes a run that it doesn't have.
func (h *history) add(r *run) {
	h.count++
	h.highest = max(h.highest, r.Num)
	h.names.add(r)
	h.loosen(r)
}

func (h *history) loosen(r *run) {
	h.loose.Set(r.Num, r)
	for _, b := range r.Batches {
		h.launches.Set(int64(b.Launch), r.Num)
	}
	if r.State.Final() {
		h.finished(r)
	}
}

// finished notes a loose run that has its end.
func (h *history) finished(r *run) {
	h.ends.Set(r.end())
	h.weigh(r)
}

// weigh notes that a finished run takes room in the heap.
func (h *history) weigh(r *run) {
	h.weight += runWeight + int(r.size())
	h.fresh++
}

// change gives a run for change in a generation, nil if there is none.
func (h *history) change(num, gen uint64) *run {
	r, loose := h.loose.Get(num)
	if loose && r.gen == gen {
		return r
	}
	if loose {
		c := *r
		c.gen, c.pages = gen, slices.Clone(r.pages)
		if h.loose.Set(num, &c); r.packed != nil {
			h.weigh(r) // it may be unpacked now
		}
		return &c
	}
	b, i, ok := h.row(num)
	if !ok {
		return nil
	}
	r = b.get(i)
	r.gen = gen
	h.setBlock(b, b.without(i))
	h.loosen(r)
	return r
}

// remove forgets a run.
func (h *history) remove(r *run) {
	h.count--
	h.names.remove(r)
	b, i, packed := h.row(r.Num)
	switch {
	case !packed:
		h.forgetLoose(r)
	case b.alive > 1 && b.alive <= len(b.rows)/8: // a few survivors shall not hold all its memory
		h.setBlock(b, h.newBlock(b.first, b.without(i), nil))
	default:
		h.setBlock(b, b.without(i))
	}
}

func (h *history) forgetLoose(r *run) {
	h.loose.Delete(r.Num)
	h.ends.Delete(r.end())
	for _, b := range r.Batches {
		h.launches.Delete(int64(b.Launch))
	}
}

// setBlock puts a block in the place of an older one, if there is any.
func (h *history) setBlock(old, b *block) {
	if old != nil && (b.alive == 0 || old.end() != b.end()) {
		h.ends.Delete(old.end())
	}
	if b.alive == 0 {
		h.blocks.Delete(b.first)
		return
	}
	if h.blocks.Set(b.first, b); old == nil || old.end() != b.end() {
		h.ends.Set(b.end())
	}
}
