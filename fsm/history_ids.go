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
	return uint16(hash % runIDBuckets), hash&^runNumberMask | num&runNumberMask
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

// findByID returns the run with the given ID, for reading only, or nil.
func (h *runHistory) findByID(id string) *run {
	bucket, hash := runIDBucketAndEntry(id, 0)
	entries, _ := h.byID.Get(bucket)
	for _, entry := range entries {
		// Try each possible value of the run number's high bits. There is only one until 65,536 restores have happened.
		for high := uint64(0); entry&^runNumberMask == hash && high <= h.highestNum>>runNumberBits; high++ {
			if r, ok := h.Get(high<<runNumberBits | entry&runNumberMask); ok && r.ID == id {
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
