package fsm

// To save memory, finished runs are packed: encoded compactly and stored on disk, in blocks of neighboring run numbers.
// A sweep is one pass over the runs in memory that packs those that are ready. It starts once enough runs have
// finished. It then advances by a few blocks after each log entry, so that no single entry takes long.
//
// A run in memory is unpacked. Changing a packed run unpacks it again. The backlog is the runs that have finished or
// were unpacked since the last sweep began. A history that is eager (only in tests) packs all finished runs at once.

// maxSymbols is the approximate limit on the number of strings (symbols) in a string table. When a table is full, a new
// one is started. Packed runs share these tables to avoid repeating strings such as machine names.
const maxSymbols = 128 << 10

// These constants estimate the relative cost of a sweep's steps. They use the same scale as a run's weight, which
// estimates its memory: unpackedRunWeight for the run itself, plus 1 for each target.
const (
	// workToVisitRun is the estimated cost of checking whether one run is ready to be packed into a block.
	workToVisitRun = unpackedRunWeight / 8
	// workToPackRun is the estimated cost of moving one run from memory to a block on disk.
	workToPackRun = unpackedRunWeight
	// workToMoveTarget is the estimated cost of writing one target to disk, for a run that has many targets.
	workToMoveTarget = 8
)

// isFullyFinished reports whether the run has finished and no machine is known to be still running its command. Such a
// run is unlikely to change again.
//
// A run can finish before its command does: a machine may be declared lost, and later reconnect with the command still
// running. r.Backs counts those machines. A lost machine that holds resource slots counts as running too.
func (r *run) isFullyFinished() bool {
	return r.State.Final() && r.ReconnectedTargets == 0 && len(r.LostHolders) == 0
}

// packSomeFinishedRuns packs a limited number of finished runs into blocks, to save memory. It is called after each
// Raft log entry is applied. If that entry finished many runs, the method packs more in order to keep up.
func (s *state) packSomeFinishedRuns() {
	h := &s.runs

	// Allow enough work to pack two blocks, plus four runs for each run that the entry added to the backlog.
	addedToBacklog := h.pendingInEntry
	h.pendingInEntry = 0
	budget := (2*int(h.runsPerBlock) + 4*addedToBacklog) * workToPackRun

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

// isPackingSweepDue reports whether it is time to move finished runs into compact storage. The answer depends on how
// much memory the backlog of finished runs uses.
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

// packNextRunBlock moves the next group of finished runs into a compact block, and advances the history's sweepCursor.
// It returns an estimate of the work done (see workToPackRun).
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
			// A large run is enough work for one call. The next call visits this block again, and rebuilds toPack.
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
	moved := *r
	data := appendEncodedTargets(nil, r, h.symbols)
	moved.setEncodedTargets(&encodedTargets{
		count: int(r.numTargets()), symbols: h.symbols.list, spilled: h.spillFile.Put(data),
	})
	// Give the copy an old copy-on-write generation. The next change then copies it, and adds it to the backlog again.
	moved.gen = 0
	return &moved
}

// packRunsIntoBlock adds runs to the block that starts at run number firstNum, and creates that block if necessary. It
// returns how many runs the block now holds.
func (h *runHistory) packRunsIntoBlock(firstNum uint64, runs []*run) int {
	old, _ := h.blocks.Get(firstNum)
	b := h.buildRunBlock(firstNum, old, runs)
	h.replaceBlock(old, b)
	return b.liveRows
}

// shouldKeepRunInMemory reports whether it is too early to move a finished run into compact storage. The argument j is
// the run's job, and may be nil.
func (s *state) shouldKeepRunInMemory(j *job, r *run) bool {
	h := &s.runs
	if h.eager {
		return false
	}

	// Job listings show each job's status and its newest run, so those runs are read often.
	if j != nil && j.Active { // the job is still in the configuration
		isNewest := len(j.Runs) > 0 && j.isNewestRun(r)
		if j.StatusRun == r.Num || isNewest {
			return true
		}
	}

	// The block of the cluster's newest run (s.LastRun) is still filling up.
	return h.firstRunNumberOfBlock(r.Num) == h.firstRunNumberOfBlock(s.LastRun)
}
