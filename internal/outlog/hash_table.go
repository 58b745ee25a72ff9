package outlog

import "math/bits"

// hashTable is an open-addressed hash table of entry IDs with linear probing. It uses 4 bytes per slot and is at most
// 3/4 full. It stores no keys, so the caller passes functions that compare and hash the entry behind an ID.
type hashTable struct {
	slots []uint32 // ID + 1, or 0 for an empty slot
	count int
}

func (t *hashTable) homeSlot(hash uint64) int { return int(hash & uint64(len(t.slots)-1)) }

func (t *hashTable) nextSlot(i int) int { return (i + 1) & (len(t.slots) - 1) }

// find looks up an entry ID by its hash, and calls matches to test each candidate. It returns the ID's position in the
// table, and whether it was found.
func (t *hashTable) find(hash uint64, matches func(id uint32) bool) (int, bool) {
	if t.count == 0 {
		return 0, false
	}
	for i := t.homeSlot(hash); t.slots[i] != 0; i = t.nextSlot(i) {
		if matches(t.slots[i] - 1) {
			return i, true
		}
	}
	return 0, false
}

func (t *hashTable) insert(hash uint64, id uint32, hashOf func(id uint32) uint64) {
	if (t.count+1)*4 > len(t.slots)*3 {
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
	t.slots[i] = id + 1
}

func (t *hashTable) grow(hashOf func(id uint32) uint64) {
	old := t.slots
	t.slots = make([]uint32, max(16, 2*len(old)))
	for _, s := range old {
		if s != 0 {
			t.storeInFreeSlot(hashOf(s-1), s-1)
		}
	}
}

// remove empties a slot and shifts later IDs into the gap, so that no probe sequence ends early.
func (t *hashTable) remove(slot int, hashOf func(id uint32) uint64) {
	t.count--
	mask := len(t.slots) - 1
	for i := t.nextSlot(slot); t.slots[i] != 0; i = t.nextSlot(i) {
		home := t.homeSlot(hashOf(t.slots[i] - 1))
		if (i-home)&mask >= (i-slot)&mask {
			t.slots[slot] = t.slots[i]
			slot = i
		}
	}
	t.slots[slot] = 0
}

func hashRun(run uint64) uint64 {
	hi, lo := bits.Mul64(run^0x9e3779b97f4a7c15, 0xd1342543de82ef95)
	return hi ^ lo
}

func hashKey(k Key) uint64 { return hashRun(hashRun(k.Run) + uint64(k.Target)*0xa0761d6478bd642f) }
