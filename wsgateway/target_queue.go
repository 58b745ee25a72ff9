package wsgateway

import (
	"container/list"
	"maps"
	"slices"
)

// maxSmallBytes is the size up to which a target's pending updates go before bulk output.
const maxSmallBytes = 8 << 10

// targetQueue orders the targets whose updates wait for a batch. Small updates go first, and runs take turns with their
// bulk output. A target's own updates always keep their order.
type targetQueue struct {
	small   list.List
	bulk    map[uint64]*list.List // by run
	turns   []uint64              // the keys of bulk, the next one first
	numBulk int
}

// laneFor returns the list to which the caller must add the target.
func (q *targetQueue) laneFor(target *sessionTargetState, isBulk bool) *list.List {
	if !isBulk {
		return &q.small
	}
	run := target.ref.Run
	if q.bulk[run] == nil {
		q.bulk[run] = list.New()
		q.turns = append(q.turns, run)
	}
	q.numBulk++
	return q.bulk[run]
}

// pop removes and returns the next target, or nil if there is none.
func (q *targetQueue) pop(prefersBulk bool) (target *sessionTargetState, wasBulk bool) {
	if q.small.Len() > 0 && (!prefersBulk || q.numBulk == 0) {
		return q.small.Remove(q.small.Front()).(*sessionTargetState), false
	}
	if q.numBulk == 0 {
		return nil, false
	}

	run := q.turns[0]
	q.turns = q.turns[1:]
	lane := q.bulk[run]
	if lane.Len() > 1 {
		q.turns = append(q.turns, run)
	} else {
		delete(q.bulk, run)
	}
	q.numBulk--
	return lane.Remove(lane.Front()).(*sessionTargetState), true
}

// unpop undoes pop, so that neither the target nor its run loses a turn.
func (q *targetQueue) unpop(target *sessionTargetState, wasBulk bool) {
	q.laneFor(target, wasBulk).PushFront(target)
	if wasBulk {
		i := slices.Index(q.turns, target.ref.Run)
		copy(q.turns[1:], q.turns[:i])
		q.turns[0] = target.ref.Run
	}
}

// all returns the queued targets in any order.
func (q *targetQueue) all() (targets []*sessionTargetState) {
	for _, lane := range append(slices.Collect(maps.Values(q.bulk)), &q.small) {
		for e := lane.Front(); e != nil; e = e.Next() {
			targets = append(targets, e.Value.(*sessionTargetState))
		}
	}
	return targets
}
