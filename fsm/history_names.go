package fsm

import (
	"slices"

	"github.com/tidwall/btree"
)

// runNames finds runs by name in eight bytes each. 14 bits of a name's hash choose a bucket. An entry there has 16 more, and the low 48 bits
// of the run's number. Buckets are replaced as a whole by a change.
type runNames struct{ *btree.Map[uint16, []uint64] }

const (
	nameBuckets = 1 << 14
	numberBits  = 48
	numberMask  = 1<<numberBits - 1
)

func nameEntry(id string, num uint64) (bucket uint16, entry uint64) {
	hash := hashOf(id)
	return uint16(hash % nameBuckets), hash&^numberMask | num&numberMask
}

func (n runNames) add(r *run) {
	bucket, entry := nameEntry(r.ID, r.Num)
	old, _ := n.Get(bucket)
	n.Set(bucket, slices.Concat(old, []uint64{entry}))
}

func (n runNames) remove(r *run) {
	bucket, entry := nameEntry(r.ID, r.Num)
	old, _ := n.Get(bucket)
	switch i := slices.Index(old, entry); {
	case i < 0:
	case len(old) == 1:
		n.Delete(bucket)
	default:
		n.Set(bucket, slices.Concat(old[:i], old[i+1:]))
	}
}

// named gives a run by name, for reading; nil if there is none.
func (h *history) named(id string) *run {
	bucket, hash := nameEntry(id, 0)
	entries, _ := h.names.Get(bucket)
	for _, entry := range entries {
		for high := uint64(0); entry&^numberMask == hash && high <= h.highest>>numberBits; high++ { // more than once after 65,536 restores
			if r, ok := h.Get(high<<numberBits | entry&numberMask); ok && r.ID == id {
				return r
			}
		}
	}
	return nil
}

// numberOf gives the number of a run, 0 if there is none of that name.
func (h *history) numberOf(id string) uint64 {
	if r := h.named(id); r != nil {
		return r.Num
	}
	return 0
}
