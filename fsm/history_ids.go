package fsm

import (
	"slices"
)

// A map from run IDs to runs would need too much memory for millions of runs. The index here stores no IDs. It is a
// hash table in which 14 bits of an ID's hash select a bucket, and the bucket holds one uint64 entry per run:
//
//	high 16 bits: more bits of the hash
//	low 48 bits:  the low bits of the run number
//
// Different IDs can match the same entry, so a lookup reads each candidate run and compares its ID.

// runIDIndex is a hash table that finds runs by ID, using eight bytes per run. It maps a bucket number to the bucket's
// entries. Views share the buckets, so a bucket is never modified in place.
type runIDIndex struct{ orderedMap[uint16, []uint64] }

const (
	runIDBuckets  = 1 << 14
	runNumberBits = 48
	runNumberMask = 1<<runNumberBits - 1
)

func runIDBucketAndEntry(id string, num uint64) (bucket uint16, entry uint64) {
	hash := hashString(id)
	hashBits := hash &^ runNumberMask
	numberBits := num & runNumberMask
	return uint16(hash % runIDBuckets), hashBits | numberBits
}

func (x runIDIndex) add(r *run) {
	bucket, entry := runIDBucketAndEntry(r.ID, r.Num)
	old, _ := x.Get(bucket)
	x.Set(bucket, slices.Concat(old, []uint64{entry}))
}

func (x runIDIndex) remove(r *run) {
	bucket, entry := runIDBucketAndEntry(r.ID, r.Num)
	old, _ := x.Get(bucket)
	i := slices.Index(old, entry)
	if i < 0 {
		return
	}
	if len(old) == 1 {
		x.Delete(bucket)
		return
	}
	x.Set(bucket, slices.Concat(old[:i], old[i+1:]))
}

// findByID returns the run with the given ID, or nil. The caller must not modify the run.
func (h *runHistory) findByID(id string) *run {
	bucket, hashBits := runIDBucketAndEntry(id, 0) // with run number 0, the entry holds only the hash
	entries, _ := h.byID.Get(bucket)
	for _, entry := range entries {
		if entry&^runNumberMask != hashBits {
			continue
		}

		// The entry lacks the high bits of the run number, so try each possible value. In practice they are 0: run
		// numbers jump after each restore, but it takes 65,536 restores to exceed 48 bits.
		low := entry & runNumberMask
		maxHigh := h.highestNum >> runNumberBits
		for high := uint64(0); high <= maxHigh; high++ {
			num := high<<runNumberBits | low
			r, ok := h.Get(num)
			if ok && r.ID == id {
				return r
			}
		}
	}
	return nil
}

// runNumByID returns the number of the run with the given ID, or 0 if there is none.
func (h *runHistory) runNumByID(id string) uint64 {
	if r := h.findByID(id); r != nil {
		return r.Num
	}
	return 0
}
