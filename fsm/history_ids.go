package fsm

import (
	"slices"

	"github.com/tidwall/btree"
)

// runIDIndex finds runs by ID, using eight bytes per run.
//
// It is a hash table whose bucket is selected by 14 bits of the ID's hash. Each entry holds 16 more bits of the hash,
// and the low 48 bits of the run number. Buckets are never modified in place.
type runIDIndex struct{ *btree.Map[uint16, []uint64] }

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
		for high := uint64(0); high <= h.highestNum>>runNumberBits; high++ {
			r, ok := h.Get(high<<runNumberBits | low)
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
