package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// Usually all machines are launched at once, and each wrapper waits for its splay delay. A launched machine holds its
// resources, though. So in a run that uses resources, a machine is launched only after its delay (Run.Splay). The run's
// targets are sorted by their delay within each batch, so those that are due are always a prefix of the list.

// delaysLaunches reports whether a new run waits for its splay delays before the launch.
func (s *state) delaysLaunches(r *run) bool {
	return s.follows(CodeRules5) && s.definition(r.Digest).job.Splay > 0 && len(s.usesOf(r)) > 0
}

// sortBySplay puts the waiting targets first, and sorts each batch of them by delay.
func sortBySplay(targets []target, def *saltpeter.Job, batchSize int) {
	slices.SortStableFunc(targets, func(a, b target) int { return btoi(a.State.Final()) - btoi(b.State.Final()) })
	delays := make(map[string]int64, len(targets))
	for _, t := range targets {
		if !t.State.Final() {
			delays[t.machine.Value()] = def.Moment(t.machine.Value()).Milliseconds()
		}
	}
	for batch := range slices.Chunk(targets[:len(delays)], max(batchSize, 1)) {
		slices.SortStableFunc(batch, func(a, b target) int {
			return cmp.Compare(delays[a.machine.Value()], delays[b.machine.Value()])
		})
	}
}

// dueEnd returns the position of the first target that must not be launched yet.
func (r *run) dueEnd() uint32 {
	if r.Splay == nil {
		return r.size()
	}
	return r.Splay.Due
}

// firstDue returns the first waiting target that needs nothing but resources to be launched, or nil.
func (r *run) firstDue() *target {
	for i := r.cursor; i < r.dueEnd(); i++ {
		if t := r.at(i); t.State == saltpeter.Waiting {
			return t
		}
	}
	return nil
}

// advanceSplay queues the machines whose delay is over for their resources. Once a batch has ended, it starts the
// delays of the next.
func (a *applier) advanceSplay(r *run) {
	if r.Splay == nil || r.Counts[saltpeter.Waiting] == 0 {
		return
	}
	def, before := a.s.definition(r.Digest).job, *r.Splay
	p := before // views share r.Splay
	p.NextMillis = 0
	for p.Due < r.size() && p.NextMillis == 0 {
		if p.Due == p.BatchEnd {
			if r.isUnfinishedBefore(p.BatchEnd) {
				break
			}
			p.BeganMillis, p.BatchEnd = a.env.Millis, min(p.BatchEnd+uint32(max(r.BatchSize, 1)), r.size())
		}
		t := r.at(p.Due)
		due := p.BeganMillis + def.Moment(t.machine.Value()).Milliseconds()
		if t.State == saltpeter.Waiting && due > a.env.Millis {
			p.NextMillis = due
		} else {
			p.Due++
		}
	}
	if p != before {
		r.Splay = &p
		a.enterLines(r, before.Due)
		a.touch(r.Num)
	}
}

// isUnfinishedBefore reports whether a target before a position has no outcome. No later one may have been launched.
func (r *run) isUnfinishedBefore(end uint32) bool {
	if r.Counts.Unfinished() > int(r.Counts[saltpeter.Waiting]) {
		return true
	}
	for i := r.cursor; i < end; i++ {
		if r.at(i).State == saltpeter.Waiting {
			return true
		}
	}
	return false
}
