package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job's splay setting spreads its starts over time, by giving each machine its own start delay. Normally all machines
// are launched at once, and each one waits out its delay itself. But a launched machine holds its resource slots. So if
// a run uses resources, the leader launches each machine only after its delay. Run.Splay tracks that progress.
//
// The targets within each batch are sorted by delay, so those whose delay is over always come first in the run's list.

// waitsForSplayBeforeLaunch reports whether the leader handles the splay (per-machine start delay) of a new run. If
// true, the leader launches each machine after its delay. If false, the leader launches the machines immediately, and
// each machine does its own waiting.
func (s *state) waitsForSplayBeforeLaunch(r *run) bool {
	// Clusters that haven't activated Rules5 always launch at once.
	return s.rulesActive(splaysBeforeLaunch) && s.definitionOfRun(r).Splay > 0 && len(s.resourcesOf(r)) > 0
}

// sortBySplay moves the waiting targets to the front of the slice, and divides them into batches of batchSize. Within
// each batch, it sorts the targets by their start delay (splay), shortest first.
func sortBySplay(targets []target, def *model.Job, batchSize int) {
	slices.SortStableFunc(targets, func(a, b target) int {
		return cmp.Compare(boolToInt(a.State.Final()), boolToInt(b.State.Final())) // ended targets go last
	})

	delays := make(map[string]int64, len(targets))
	for _, t := range targets {
		if !t.State.Final() {
			delays[t.machineName()] = def.SplayDelay(t.machineName()).Milliseconds()
		}
	}

	waiting := targets[:len(delays)] // delays has one entry for each waiting target
	for batch := range slices.Chunk(waiting, max(batchSize, 1)) {
		slices.SortStableFunc(batch, func(a, b target) int {
			return cmp.Compare(delays[a.machineName()], delays[b.machineName()])
		})
	}
}

// numTargetsPastSplayDelay returns the number of targets whose start delay (splay) is over. These targets come first in
// the run's list. If the run has no delays, all targets count.
func (r *run) numTargetsPastSplayDelay() uint32 {
	if r.Splay == nil {
		return r.numTargets()
	}
	return r.Splay.NextTarget
}

// firstTargetReadyToLaunch returns the first waiting target that is not held back by its start delay (splay), or nil.
func (r *run) firstTargetReadyToLaunch() *target {
	// No target before launchCursor is waiting.
	for i := r.launchCursor; i < r.numTargetsPastSplayDelay(); i++ {
		if t := r.targetAt(i); t.State == model.Waiting {
			return t
		}
	}
	return nil
}

// releaseTargetsPastSplayDelay finds the run's targets whose start delay (splay) has passed, and queues them for the
// resources that they need.
func (a *applier) releaseTargetsPastSplayDelay(r *run) {
	if r.Splay == nil || r.Counts[model.Waiting] == 0 {
		return
	}
	def := a.s.definitionOfRun(r)
	before := *r.Splay
	splay := before      // modify a copy, because views share r.Splay
	splay.NextMillis = 0 // when the next delay ends; set below if a target has to wait

	// splay.Due is the index of the first target that is not released yet. Advance it until a target has to wait.
	for splay.NextTarget < r.numTargets() {
		// The delays of a batch begin when the previous batch has ended.
		if splay.NextTarget == splay.BatchEnd {
			if r.hasUnfinishedTargetBefore(splay.BatchEnd) {
				break
			}
			batchSize := uint32(max(r.BatchSize, 1))
			splay.BeganMillis = a.env.Millis
			splay.BatchEnd = min(splay.BatchEnd+batchSize, r.numTargets())
		}

		t := r.targetAt(splay.NextTarget)
		delayEndMillis := splay.BeganMillis + def.SplayDelay(t.machineName()).Milliseconds()
		if t.State == model.Waiting && delayEndMillis > a.env.Millis {
			splay.NextMillis = delayEndMillis
			break
		}
		splay.NextTarget++
	}

	if splay != before {
		r.Splay = &splay
		a.queueForResources(r, before.NextTarget) // starts at the first newly released target
		a.markRunChanged(r.Num)
	}
}

// hasUnfinishedTargetBefore reports whether any target with an index below endIndex is unfinished. It assumes that none
// of the later targets has been launched.
func (r *run) hasUnfinishedTargetBefore(endIndex uint32) bool {
	launchedButUnfinished := r.Counts.Unfinished() - int(r.Counts[model.Waiting])
	if launchedButUnfinished > 0 {
		return true
	}
	for i := r.launchCursor; i < endIndex; i++ {
		if r.targetAt(i).State == model.Waiting {
			return true
		}
	}
	return false
}
