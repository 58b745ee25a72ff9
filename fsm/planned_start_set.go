package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// A planned start is a manual start that was requested for a later time. It is pending until it is due. If it becomes a
// run, it is removed. If it is skipped or canceled instead, it has ended, and is kept for a day so that users can see
// what happened.

// plannedStartSet holds the manual starts that were requested for a later time.
type plannedStartSet struct {
	byID orderedMap[string, *plannedStart]
	// pending holds the IDs of the starts that have yet to happen, sorted by due time.
	pending orderedSet[timeKey[string]]
	// ended holds the IDs of the starts that were skipped or canceled, sorted by end time.
	ended orderedSet[timeKey[string]]
	// machines is the total number of machine names in all requests.
	machines int
	// byGroup holds the usage of each group that has starts. A start counts for the group in which it was planned.
	byGroup orderedMap[string, plannedUsage]
}

// plannedUsage counts pending and ended starts, and the machine names in their requests.
type plannedUsage struct{ starts, machines int }

func newPlannedStartSet() plannedStartSet {
	return plannedStartSet{
		byID:    newOrderedMap[string, *plannedStart](),
		pending: newTimeIndex[string](),
		ended:   newTimeIndex[string](),
		byGroup: newOrderedMap[string, plannedUsage](),
	}
}

func (set *plannedStartSet) clone() plannedStartSet {
	return plannedStartSet{
		copyMap(set.byID), copySet(set.pending), copySet(set.ended), set.machines, copyMap(set.byGroup),
	}
}

// addUsage adds p to the counts if sign is 1, and subtracts it if sign is -1.
func (set *plannedStartSet) addUsage(p *plannedStart, sign int) {
	machines := sign * len(p.Request.Machines)
	set.machines += machines

	used, _ := set.byGroup.Get(p.Group)
	used.starts += sign
	used.machines += machines
	if used.starts == 0 {
		set.byGroup.Delete(p.Group)
	} else {
		set.byGroup.Set(p.Group, used)
	}
}

// put adds p, or replaces the start with the same ID.
func (set *plannedStartSet) put(p *plannedStart) {
	set.remove(p.ID)
	set.byID.Set(p.ID, p)
	set.addUsage(p, 1)
	if p.isPending() {
		set.pending.Set(timeKey[string]{p.dueMillis(), p.ID})
	} else {
		set.ended.Set(timeKey[string]{p.EndedMillis, p.ID})
	}
}

func (set *plannedStartSet) remove(id string) {
	if p, ok := set.byID.Delete(id); ok {
		set.addUsage(p, -1)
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
	// A start's ID begins with this prefix. So may the IDs of other jobs, such as "backup_db" for the job "backup".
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

// pruneEnded deletes planned starts that were skipped or canceled more than a day ago. millis is the current time. To
// stay fast, one call deletes at most maxDropsPerRound entries.
func (set *plannedStartSet) pruneEnded(millis int64) {
	const dayMillis = idempotencyKeyTTLMillis // an ended start is kept for as long as an idempotency key
	for range maxDropsPerRound {
		oldest, ok := set.ended.Min()
		if !ok || oldest.millis >= millis-dayMillis {
			return
		}
		set.remove(oldest.id)
	}
}
