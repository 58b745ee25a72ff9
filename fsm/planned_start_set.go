package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// plannedStartSet holds the planned starts and their indexes.
type plannedStartSet struct {
	byID     *btree.Map[string, *plannedStart]
	pending  *btree.BTreeG[timeKey[string]] // by due time
	ended    *btree.BTreeG[timeKey[string]] // by end time
	machines int                            // number of machines that the requests name
}

func newPlannedStartSet() plannedStartSet {
	return plannedStartSet{
		byID:    new(btree.Map[string, *plannedStart]),
		pending: newTimeIndex[string](),
		ended:   newTimeIndex[string](),
	}
}

func (set *plannedStartSet) clone() plannedStartSet {
	return plannedStartSet{set.byID.Copy(), set.pending.Copy(), set.ended.Copy(), set.machines}
}

// put adds p, or replaces the start with the same ID.
func (set *plannedStartSet) put(p *plannedStart) {
	set.remove(p.ID)
	set.byID.Set(p.ID, p)
	set.machines += len(p.Request.Machines)
	if p.isPending() {
		set.pending.Set(timeKey[string]{p.dueMillis(), p.ID})
	} else {
		set.ended.Set(timeKey[string]{p.EndedMillis, p.ID})
	}
}

func (set *plannedStartSet) remove(id string) {
	if p, ok := set.byID.Delete(id); ok {
		set.machines -= len(p.Request.Machines)
		set.pending.Delete(timeKey[string]{p.dueMillis(), id})
		set.ended.Delete(timeKey[string]{p.EndedMillis, id})
	}
}

// allPending returns the pending starts of all jobs, earliest first.
func (set *plannedStartSet) allPending() (list []*plannedStart) {
	set.pending.Scan(func(key timeKey[string]) bool {
		p, _ := set.byID.Get(key.id)
		list = append(list, p)
		return true
	})
	return list
}

// pendingOfJob returns the job's pending starts, earliest first.
func (set *plannedStartSet) pendingOfJob(job string) (list []*plannedStart) {
	prefix := job + "_"
	set.byID.Ascend(prefix, func(id string, p *plannedStart) bool {
		if p.Request.Job == job && p.isPending() {
			list = append(list, p)
		}
		return strings.HasPrefix(id, prefix)
	})
	slices.SortStableFunc(list, func(a, b *plannedStart) int { return cmp.Compare(a.Request.At, b.Request.At) })
	return list
}

// pruneEnded deletes the starts that ended more than a day before millis.
func (set *plannedStartSet) pruneEnded(millis int64) {
	for range maxDropsPerRound {
		oldest, ok := set.ended.Min()
		if !ok || oldest.millis >= millis-idempotencyKeyTTLMillis {
			return
		}
		set.remove(oldest.id)
	}
}
