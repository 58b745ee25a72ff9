package outlog

import "math/bits"

// hashTable is a compact hash table of 32-bit IDs, each of which stands for an entry that is stored elsewhere. The
// table holds no keys. Instead, its methods take functions that compare or hash the entry with a given ID.
//
// It uses open addressing with linear probing, and is at most 3/4 full.
type hashTable struct {
	slots []uint32 // ID + 1, or 0 for an empty slot
	count int
}

// minHashTableSlots is the size of a hashTable after the first insertion. The size is always a power of two, so
// x & (size-1) is x modulo the size, even if x is negative.
const minHashTableSlots = 16

// idAt returns the ID in the given slot, which must not be empty.
func (t *hashTable) idAt(slot int) uint32 { return t.slots[slot] - 1 }

func (t *hashTable) setID(slot int, id uint32) { t.slots[slot] = id + 1 }

// homeSlot returns the slot at which a lookup of the given hash starts.
func (t *hashTable) homeSlot(hash uint64) int { return int(hash & uint64(len(t.slots)-1)) }

func (t *hashTable) nextSlot(i int) int { return (i + 1) & (len(t.slots) - 1) }

// find looks up an entry by its hash, and returns the slot that holds the entry's ID. It calls the matches function on
// each candidate ID until one is accepted.
func (t *hashTable) find(hash uint64, matches func(id uint32) bool) (slot int, found bool) {
	if t.count == 0 {
		return 0, false
	}
	for i := t.homeSlot(hash); t.slots[i] != 0; i = t.nextSlot(i) {
		if matches(t.idAt(i)) {
			return i, true
		}
	}
	return 0, false
}

// insert adds an ID, which must not be in the table yet. If the table has to grow, it calls hashOf to rehash the other
// IDs.
func (t *hashTable) insert(hash uint64, id uint32, hashOf func(id uint32) uint64) {
	exceedsThreeQuarters := (t.count+1)*4 > len(t.slots)*3
	if exceedsThreeQuarters {
		t.grow(hashOf)
	}
	t.count++
	t.storeInFreeSlot(hash, id)
}

func (t *hashTable) storeInFreeSlot(hash uint64, id uint32) {
	i := t.homeSlot(hash)
	for t.slots[i] != 0 {
		i = t.nextSlot(i)
	}
	t.setID(i, id)
}

func (t *hashTable) grow(hashOf func(id uint32) uint64) {
	old := *t
	t.slots = make([]uint32, max(minHashTableSlots, 2*len(old.slots)))
	for i := range old.slots {
		if old.slots[i] != 0 {
			id := old.idAt(i)
			t.storeInFreeSlot(hashOf(id), id)
		}
	}
}

// remove deletes the ID in the given slot. It may move other IDs to different slots.
func (t *hashTable) remove(slot int, hashOf func(id uint32) uint64) {
	t.count--

	// A lookup stops at the first empty slot, so a gap would hide the IDs behind it. Move each ID into the gap if the
	// gap is on the way from the ID's home slot to its current slot.
	gap := slot
	for i := t.nextSlot(gap); t.slots[i] != 0; i = t.nextSlot(i) {
		home := t.homeSlot(hashOf(t.idAt(i)))
		if t.distance(home, i) >= t.distance(gap, i) {
			t.slots[gap] = t.slots[i]
			gap = i
		}
	}
	t.slots[gap] = 0
}

// distance returns the number of steps from one slot forward to another, wrapping around at the end of the table.
func (t *hashTable) distance(from, to int) int { return (to - from) & (len(t.slots) - 1) }

// hashRun hashes a run number. The constants are arbitrary, and only serve to mix the bits.
func hashRun(run uint64) uint64 {
	hi, lo := bits.Mul64(run^0x9e3779b97f4a7c15, 0xd1342543de82ef95)
	return hi ^ lo
}

func hashKey(k Key) uint64 { return hashRun(hashRun(k.Run) + uint64(k.Target)*0xa0761d6478bd642f) }
