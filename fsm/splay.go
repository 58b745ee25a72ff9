package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// Normally all machines are launched at once, and each wrapper waits for its own splay delay. But a launched machine
// holds its resource slots. So if a run uses resources, each machine is launched only after its delay (see Run.Splay).
// The targets within each batch are sorted by delay, so the targets that are due always form a prefix of the list.

// delaysLaunches reports whether the new run r waits for each machine's splay delay before launching it. Before Rules5
// it is always false.
func (s *state) delaysLaunches(r *run) bool {
	return s.follows(CodeRules5) && s.definition(r.Digest).job.Splay > 0 && len(s.resourcesOf(r)) > 0
}

// sortBySplay moves the waiting targets to the front, and sorts each batch of them by splay delay.
func sortBySplay(targets []target, def *saltpeter.Job, batchSize int) {
	slices.SortStableFunc(targets, func(a, b target) int {
		return boolToInt(a.State.Final()) - boolToInt(b.State.Final())
	})
	delays := make(map[string]int64, len(targets))
	for _, t := range targets {
		if !t.State.Final() {
			delays[t.machine.Value()] = def.SplayDelay(t.machine.Value()).Milliseconds()
		}
	}
	for batch := range slices.Chunk(targets[:len(delays)], max(batchSize, 1)) {
		slices.SortStableFunc(batch, func(a, b target) int {
			return cmp.Compare(delays[a.machine.Value()], delays[b.machine.Value()])
		})
	}
}

// dueEnd returns the index of the first target whose splay delay is not over yet, or the number of targets if all are
// due.
func (r *run) dueEnd() uint32 {
	if r.Splay == nil {
		return r.numTargets()
	}
	return r.Splay.Due
}

// firstDueTarget returns the first waiting target whose splay delay is over, or nil.
func (r *run) firstDueTarget() *target {
	for i := r.launchCursor; i < r.dueEnd(); i++ {
		if t := r.targetAt(i); t.State == saltpeter.Waiting {
			return t
		}
	}
	return nil
}

// advanceSplay adds the machines whose splay delay is over to their resource queues. When a batch has ended, it starts
// the delays of the next batch.
func (a *applier) advanceSplay(r *run) {
	if r.Splay == nil || r.Counts[saltpeter.Waiting] == 0 {
		return
	}
	def := a.s.definition(r.Digest).job
	before := *r.Splay
	splay := before // modify a copy, because views share r.Splay
	splay.NextMillis = 0
	for splay.Due < r.numTargets() && splay.NextMillis == 0 {
		if splay.Due == splay.BatchEnd {
			if r.hasUnfinishedTargetBefore(splay.BatchEnd) {
				break
			}
			splay.BeganMillis = a.env.Millis
			splay.BatchEnd = min(splay.BatchEnd+uint32(max(r.BatchSize, 1)), r.numTargets())
		}
		t := r.targetAt(splay.Due)
		due := splay.BeganMillis + def.SplayDelay(t.machine.Value()).Milliseconds()
		if t.State == saltpeter.Waiting && due > a.env.Millis {
			splay.NextMillis = due
		} else {
			splay.Due++
		}
	}
	if splay != before {
		r.Splay = &splay
		a.enqueueTargets(r, before.Due)
		a.markChanged(r.Num)
	}
}

// hasUnfinishedTargetBefore reports whether any target before the index end is unfinished. It assumes that no target
// from end on has been launched.
func (r *run) hasUnfinishedTargetBefore(end uint32) bool {
	if r.Counts.Unfinished() > int(r.Counts[saltpeter.Waiting]) {
		return true
	}
	for i := r.launchCursor; i < end; i++ {
		if r.targetAt(i).State == saltpeter.Waiting {
			return true
		}
	}
	return false
}
