package fsm

// maxSymbols limits the size of the string table that packed runs share. Each job raises the limit by two.
//
// When the table is full, a new table is started. The old table is freed once its runs are deleted. This keeps the
// names of short-lived machines from piling up.
const maxSymbols = 128 << 10

// These constants estimate how much work each step of a sweep takes. They use the same unit as unpackedRunWeight.
const (
	// workToVisitRun is the work of checking whether a run can be packed.
	workToVisitRun = unpackedRunWeight / 8
	// workToPackRun is the work of writing a run into a block.
	workToPackRun = unpackedRunWeight
	// workToMoveTarget is the work of writing one target of a large run to disk.
	workToMoveTarget = 8
)

// isFullyFinished reports whether the run is finished and unlikely to change again. A finished run does change if a
// machine that was declared lost has reconnected and is still running the command.
func (r *run) isFullyFinished() bool { return r.State.Final() && r.Backs == 0 }

// packSomeFinishedRuns moves some finished runs from memory to disk. It is called after each log entry, and its work is
// roughly proportional to what that entry added.
func (s *state) packSomeFinishedRuns() {
	h := &s.runs

	// Allow enough work to pack two blocks, plus four runs for each run that the entry added to the backlog.
	budget := (2*int(h.runsPerBlock) + 4*h.pendingInEntry) * workToPackRun
	h.pendingInEntry = 0

	if h.sweepCursor == 0 { // no sweep is in progress
		if !h.isSweepDue() {
			return
		}
		s.startSweep()
	}
	for h.sweepCursor != 0 && (budget > 0 || h.eager) {
		budget -= s.packNextRunBlock()
	}
}

// isSweepDue reports whether enough runs have finished to start a new pass that moves them to disk.
func (h *runHistory) isSweepDue() bool {
	threshold := h.sweepThreshold
	if !h.eager {
		// A sweep visits all unpacked runs, including those that stay unpacked. The more there are, the rarer it is.
		threshold += h.unpacked.Len() * workToVisitRun
	}
	return h.pendingWeight >= threshold
}

func (s *state) startSweep() {
	h := &s.runs
	h.pendingWeight = 0
	h.sweepCursor = 1 // the lowest run number

	// Start a new string table if the current one is full. The old table is freed once its runs are deleted, so the
	// names of short-lived machines don't pile up. Each job raises the limit by two.
	if len(h.symbols.list) > maxSymbols+2*s.jobs.Len() {
		h.symbols = newStringTable()
	}
	clear(h.symbols.renumberCache) // otherwise the cache would keep old symbol lists alive
}

// packNextRunBlock moves up to one block of finished runs from memory to disk, and advances h.sweepCursor. It returns
// an estimate of the work done (see workToPackRun).
func (s *state) packNextRunBlock() (work int) {
	h := &s.runs
	runs := h.nextRunsToSweep()
	if len(runs) == 0 {
		h.sweepCursor = 0 // the sweep is complete
		return 0
	}
	firstNum := h.firstRunNumberOfBlock(runs[0].Num)
	h.sweepCursor = firstNum + h.runsPerBlock

	var toPack []*run
	for _, r := range runs {
		work += workToVisitRun
		if !r.isFullyFinished() {
			continue
		}
		if h.shouldMoveTargetsToDisk(r) {
			// A large run is enough work for one call. The next call visits this block again.
			h.unpacked.Set(r.Num, h.withTargetsMovedToDisk(r))
			h.sweepCursor = max(firstNum, 1) // a cursor of 0 would end the sweep
			return work + workToMoveTarget*int(r.numTargets())
		}
		j, _ := s.jobs.Get(r.Job)
		if !s.shouldKeepRunInMemory(j, r) {
			toPack = append(toPack, r)
		}
	}
	if len(toPack) == 0 {
		return work
	}

	for _, r := range toPack {
		h.removeInMemoryRun(r)
	}
	runsInBlock := h.packRunsIntoBlock(firstNum, toPack)
	return work + runsInBlock*workToPackRun
}

// nextRunsToSweep returns the next in-memory runs from h.sweepCursor on. They all belong in the same block.
func (h *runHistory) nextRunsToSweep() (runs []*run) {
	h.unpacked.Ascend(h.sweepCursor, func(num uint64, r *run) bool {
		if len(runs) > 0 && h.firstRunNumberOfBlock(num) != h.firstRunNumberOfBlock(runs[0].Num) {
			return false
		}
		runs = append(runs, r)
		return true
	})
	return runs
}

// shouldMoveTargetsToDisk reports whether r's targets still need to be written to disk separately, because there are
// too many to encode with the run.
func (h *runHistory) shouldMoveTargetsToDisk(r *run) bool {
	alreadyOnDisk := r.packed != nil && r.packed.spilled != nil
	return r.numTargets() >= h.minLargeTargets && !alreadyOnDisk
}

// withTargetsMovedToDisk writes r's targets to the spill file on disk, and returns a copy of r that refers to them
// there.
func (h *runHistory) withTargetsMovedToDisk(r *run) *run {
	c := *r
	data := appendEncodedTargets(nil, r, h.symbols)
	c.setEncodedTargets(&encodedTargets{
		count: int(r.numTargets()), symbols: h.symbols.list, spilled: h.spillFile.Put(data),
	})
	c.gen = 0 // makes the next getMutableRun count its weight again
	return &c
}

// packRunsIntoBlock encodes runs into the block that starts at run number firstNum. It returns the new number of runs
// in that block.
func (h *runHistory) packRunsIntoBlock(firstNum uint64, runs []*run) int {
	old, _ := h.blocks.Get(firstNum)
	b := h.buildRunBlock(firstNum, old, runs)
	h.replaceBlock(old, b)
	return b.liveRows
}

// shouldKeepRunInMemory reports whether it is too early to move the finished run r to disk. j is r's job, or nil.
func (s *state) shouldKeepRunInMemory(j *job, r *run) bool {
	h := &s.runs
	if h.eager {
		return false
	}

	// Job listings show each job's status and its newest run, so those runs are read often.
	if j != nil && j.Active {
		isNewest := len(j.Runs) > 0 && j.isNewestRun(r)
		if j.StatusRun == r.Num || isNewest {
			return true
		}
	}

	// The newest block is still filling up.
	return h.firstRunNumberOfBlock(r.Num) == h.firstRunNumberOfBlock(s.LastRun)
}
