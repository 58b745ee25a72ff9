package outlog

import "slices"

// The index has an entry for every key (one run on one target), so it is built to use little memory. An entry is stored
// in one of two places:
//   - In smallEntriesByRun, which has room for one small entry per run. Most runs need no more.
//   - Otherwise in the slab, a pool of full-size entries that are identified by their position (ID). One hash table
//     finds an entry by its key. Another finds a run's ring, a circular list of the run's entries in the slab.
//
// A slot is a position in one of the hash tables, and holds an ID. The tables store no keys, so their methods take a
// function that compares or hashes the entry with a given ID.
//
// Entries contain no pointers, so the garbage collector does not scan them.

const entriesPerSlabBlock = 4096

// frameIndex records where each target's frames (chunks of output) are stored. It also counts the undeleted bytes in
// each segment file.
type frameIndex struct {
	small smallEntriesByRun

	slab     [][]indexEntry // full-size entries, in blocks of entriesPerSlabBlock
	slabUsed uint32         // number of slab entries allocated so far, including freed ones
	freeIDs  []uint32
	byKey    hashTable // ID of each key's entry in the slab
	byRun    hashTable // ID of one entry in each run's ring

	overflows     []indexEntryOverflow
	freeOverflows []uint32 // unused positions in overflows

	liveBytes map[uint32]int64 // total size of the undeleted frames, by segment number
}

func newFrameIndex() *frameIndex {
	return &frameIndex{
		small:     smallEntriesByRun{pages: make(map[uint64]runIndexPage)},
		liveBytes: make(map[uint32]int64),
	}
}

func (idx *frameIndex) entryAt(id uint32) *indexEntry {
	return &idx.slab[id/entriesPerSlabBlock][id%entriesPerSlabBlock]
}

func (idx *frameIndex) len() int { return idx.byKey.count + idx.small.count }

func (idx *frameIndex) findKeySlot(k Key) (int, bool) {
	return idx.byKey.find(hashKey(k), func(id uint32) bool { return idx.entryAt(id).key() == k })
}

func (idx *frameIndex) findRunSlot(run uint64) (int, bool) {
	return idx.byRun.find(hashRun(run), func(id uint32) bool { return idx.entryAt(id).run == run })
}

func (idx *frameIndex) keyHashOf(id uint32) uint64 { return hashKey(idx.entryAt(id).key()) }

func (idx *frameIndex) runHashOf(id uint32) uint64 { return hashRun(idx.entryAt(id).run) }

// find returns a copy of the entry for k.
func (idx *frameIndex) find(k Key) (indexEntry, bool) {
	if e, ok := idx.small.get(k.Run); ok && e.target == k.Target {
		return e, true
	}
	slot, ok := idx.findKeySlot(k)
	if !ok {
		return indexEntry{}, false
	}
	return *idx.entryAt(idx.byKey.idAt(slot)), true
}

// findOrNew returns a copy of the entry for k, or a new entry if there is none. To store changes, pass the entry to
// saveEntry. The caller must not modify any other entry between the two calls.
func (idx *frameIndex) findOrNew(k Key) indexEntry {
	e, _ := idx.find(k)
	e.run, e.target = k.Run, k.Target
	return e
}

// saveEntry stores e in the index, and replaces any entry with the same key. e must be a result of findOrNew.
func (idx *frameIndex) saveEntry(e *indexEntry) {
	// An entry that is already in the slab stays there. Any other entry uses the small form if it can.
	k := e.key()
	if slot, ok := idx.findKeySlot(k); ok {
		*idx.entryAt(idx.byKey.idAt(slot)) = *e
		return
	}
	if idx.small.put(e) {
		return
	}

	id := idx.allocEntry()
	e.nextInRun = id // a ring of one entry
	*idx.entryAt(id) = *e
	idx.byKey.insert(hashKey(k), id, idx.keyHashOf)

	// Link the entry into its run's ring, if the run already has one.
	slot, ok := idx.findRunSlot(k.Run)
	if !ok {
		idx.byRun.insert(hashRun(k.Run), id, idx.runHashOf)
		return
	}
	first := idx.entryAt(idx.byRun.idAt(slot))
	idx.entryAt(id).nextInRun = first.nextInRun
	first.nextInRun = id
}

// allocEntry returns the ID of an unused entry in the slab.
func (idx *frameIndex) allocEntry() uint32 {
	if n := len(idx.freeIDs); n > 0 {
		id := idx.freeIDs[n-1]
		idx.freeIDs = idx.freeIDs[:n-1]
		return id
	}
	if idx.slabUsed%entriesPerSlabBlock == 0 {
		idx.slab = append(idx.slab, make([]indexEntry, entriesPerSlabBlock))
	}
	idx.slabUsed++
	return idx.slabUsed - 1
}

// drop removes a key from the index, and subtracts the size of the key's output from liveBytes.
func (idx *frameIndex) drop(k Key) {
	if e, ok := idx.small.get(k.Run); ok && e.target == k.Target {
		idx.releaseEntry(&e)
		idx.small.remove(k.Run)
		return
	}

	slot, ok := idx.findKeySlot(k)
	if !ok {
		return
	}
	id := idx.byKey.idAt(slot)
	idx.releaseEntry(idx.entryAt(id))
	idx.byKey.remove(slot, idx.keyHashOf)
	idx.unlinkFromRun(id)
}

// unlinkFromRun removes an index entry from the circular list (ring) that links all entries of one run. As a side
// effect, another entry may get a different ID.
func (idx *frameIndex) unlinkFromRun(id uint32) {
	e := idx.entryAt(id)
	runSlot, _ := idx.findRunSlot(e.run)
	if e.nextInRun == id { // e is the only entry in the ring
		idx.byRun.remove(runSlot, idx.runHashOf)
		idx.freeIDs = append(idx.freeIDs, id)
		return
	}

	// Unlinking e from a singly linked ring would require walking the ring. Instead, copy the next entry over e and
	// free the next entry's ID.
	nextID := e.nextInRun
	nextSlot, _ := idx.findKeySlot(idx.entryAt(nextID).key())
	*e = *idx.entryAt(nextID)
	idx.byKey.setID(nextSlot, id)
	if idx.byRun.idAt(runSlot) == nextID {
		idx.byRun.setID(runSlot, id)
	}
	idx.freeIDs = append(idx.freeIDs, nextID)
}

// dropRun removes all of the given run's keys from the index.
func (idx *frameIndex) dropRun(run uint64) {
	if e, ok := idx.small.get(run); ok {
		idx.drop(e.key())
	}

	runSlot, ok := idx.findRunSlot(run)
	if !ok {
		return
	}
	first := idx.byRun.idAt(runSlot)
	idx.byRun.remove(runSlot, idx.runHashOf)

	// Go once around the run's ring.
	id := first
	for {
		e := idx.entryAt(id)
		idx.releaseEntry(e)
		if keySlot, ok := idx.findKeySlot(e.key()); ok {
			idx.byKey.remove(keySlot, idx.keyHashOf)
		}
		idx.freeIDs = append(idx.freeIDs, id)
		id = e.nextInRun
		if id == first {
			return
		}
	}
}

// unpackedTargets returns the targets that have output outside the run's pack, in no particular order. A pack is the
// merged output of a run's targets.
func (idx *frameIndex) unpackedTargets(run uint64) (targets []uint32) {
	if e, ok := idx.small.get(run); ok {
		targets = append(targets, e.target)
	}
	if slot, ok := idx.findRunSlot(run); ok {
		// Go once around the run's ring.
		first := idx.byRun.idAt(slot)
		id := first
		for {
			e := idx.entryAt(id)
			targets = append(targets, e.target)
			id = e.nextInRun
			if id == first {
				break
			}
		}
	}
	return slices.DeleteFunc(targets, func(t uint32) bool { return t == packTarget })
}

// dropKeysReplacedByPack removes the keys of a run's individual targets from the index, once their outputs have been
// merged. The merged output is called a pack. The method does nothing unless the given key and sequence number belong
// to the last frame of a pack.
func (idx *frameIndex) dropKeysReplacedByPack(k Key, seq uint64) {
	if !isLastPackPart(k, seq) {
		return
	}
	for _, target := range idx.unpackedTargets(k.Run) {
		idx.drop(Key{k.Run, target})
	}
}

// isPacked reports whether the outputs of the given run have been merged into a complete pack.
func (idx *frameIndex) isPacked(run uint64) bool {
	e, ok := idx.find(PackKey(run))
	return ok && e.lastSeq == LastPart
}
