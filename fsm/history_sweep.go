package fsm

// To save memory, finished runs are packed: encoded compactly and stored on disk, in blocks of neighboring run numbers.
// A sweep is one pass over the runs in memory that packs those that are ready. It starts once enough runs have
// finished. It then advances by a few blocks after each log entry, so that no single entry takes long.

// maxSymbols is the approximate limit on the number of strings in a string table. When a table is full, a new one is
// started. Runs on disk share these tables to avoid repeating strings such as machine names.
const maxSymbols = 128 << 10

// These constants estimate the relative cost of the steps that move finished runs to disk.
const (
	// workToVisitRun is the relative cost of checking whether one run can be moved to disk.
	workToVisitRun = unpackedRunWeight / 8
	// workToPackRun is the estimated relative cost of writing one finished run to a block on disk.
	workToPackRun = unpackedRunWeight
	// workToMoveTarget is the estimated relative cost of writing one of a large run's targets to disk.
	workToMoveTarget = 8
)

// isFullyFinished reports whether the run has finished and no machine is known to be still running its command. Such a
// run is unlikely to change again.
//
// A run can finish before its command does: a machine may be declared lost, and later reconnect with the command still
// running.
func (r *run) isFullyFinished() bool { return r.State.Final() && r.Backs == 0 }

// packSomeFinishedRuns moves some finished runs from memory to disk. It is called after each Raft log entry is applied.
// To keep up, it moves more runs after an entry that finished many runs.
func (s *state) packSomeFinishedRuns() {
	h := &s.runs

	// Allow enough work to pack two blocks, plus four runs for each run that the entry added to the backlog.
	budget := (2*int(h.runsPerBlock) + 4*h.pendingInEntry) * workToPackRun
	h.pendingInEntry = 0

	if h.sweepCursor == 0 { // no sweep is in progress
		if !h.isPackingSweepDue() {
			return
		}
		s.startPackingSweep()
	}
	for h.sweepCursor != 0 && (budget > 0 || h.eager) {
		budget -= s.packNextRunBlock()
	}
}

// isPackingSweepDue reports whether enough runs have finished to start moving them to disk.
func (h *runHistory) isPackingSweepDue() bool {
	threshold := h.sweepThreshold
	if !h.eager {
		// A sweep visits all runs in memory, even those that must stay there. So if there are many, sweep less often.
		threshold += h.unpacked.Len() * workToVisitRun
	}
	return h.pendingWeight >= threshold
}

func (s *state) startPackingSweep() {
	h := &s.runs
	h.pendingWeight = 0
	h.sweepCursor = 1 // the lowest run number

	// Start a new string table if the current one is full. The old table is freed once its runs are deleted, so the
	// names of short-lived machines don't pile up. Each job raises the limit by two.
	if len(h.symbols.list) > maxSymbols+2*s.jobs.Len() {
		h.symbols = newStringTable()
	}
	clear(h.symbols.remapCache) // otherwise the cache would keep old symbol lists alive
}

// packNextRunBlock moves up to one block of finished runs from memory to disk. Each call continues where the previous
// call stopped. It returns an estimate of the work done (see workToPackRun).
func (s *state) packNextRunBlock() (work int) {
	h := &s.runs
	runs := h.nextBlockOfInMemoryRuns()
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

// nextBlockOfInMemoryRuns returns the in-memory runs of one history block, starting at h.sweepCursor.
func (h *runHistory) nextBlockOfInMemoryRuns() (runs []*run) {
	h.unpacked.Ascend(h.sweepCursor, func(num uint64, r *run) bool {
		if len(runs) > 0 && h.firstRunNumberOfBlock(num) != h.firstRunNumberOfBlock(runs[0].Num) {
			return false
		}
		runs = append(runs, r)
		return true
	})
	return runs
}

// shouldMoveTargetsToDisk reports whether r is a large run whose targets are still in memory. The targets of a large
// run are written to disk separately from the run.
func (h *runHistory) shouldMoveTargetsToDisk(r *run) bool {
	alreadyOnDisk := r.packed != nil && r.packed.spilled != nil
	return r.numTargets() >= h.minLargeTargets && !alreadyOnDisk
}

// withTargetsMovedToDisk writes r's targets to disk, and returns a copy of r that reads them from there.
func (h *runHistory) withTargetsMovedToDisk(r *run) *run {
	c := *r
	data := appendEncodedTargets(nil, r, h.symbols)
	c.setEncodedTargets(&encodedTargets{
		count: int(r.numTargets()), symbols: h.symbols.list, spilled: h.spillFile.Put(data),
	})
	// With an old generation, the next getMutableRun copies the run and adds it to the packing backlog again.
	c.gen = 0
	return &c
}

// packRunsIntoBlock adds runs to the block that starts at run number firstNum, and creates that block if necessary. It
// returns how many runs the block now holds.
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
