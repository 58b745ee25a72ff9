package fsm

// maxSymbols limits the size of the string table that packed runs share. Each job raises the limit by two.
//
// When the table is full, a new table is started. The old table is freed once its runs are deleted. This keeps the
// names of short-lived machines from piling up.
const maxSymbols = 128 << 10

// isFullyFinished reports whether the run is finished and unlikely to change again. A finished run does change if a
// machine that was declared lost has reconnected and is still running the command.
func (r *run) isFullyFinished() bool { return r.State.Final() && r.Backs == 0 }

// packSomeFinishedRuns moves some finished runs from memory into compact blocks. It continues the current pass over the
// in-memory runs, or starts a new pass if enough runs have accumulated.
//
// It is called after each log entry, and its work is roughly proportional to what that entry added.
func (s *state) packSomeFinishedRuns() {
	h := &s.runs
	budget := 2*int(h.runsPerBlock)*unpackedRunWeight + 4*h.pendingInEntry*unpackedRunWeight
	h.pendingInEntry = 0
	if h.sweepCursor == 0 {
		// The threshold grows with the number of unpacked runs, because a sweep visits all of them, including those
		// that stay unpacked.
		if h.pendingWeight < h.sweepThreshold+h.unpacked.Len()*unpackedRunWeight/8*boolToInt(!h.eager) {
			return
		}
		h.pendingWeight = 0
		h.sweepCursor = 1
		if len(h.symbols.list) > maxSymbols+2*s.jobs.Len() {
			h.symbols = newStringTable()
		}
		clear(h.symbols.renumberCache) // otherwise the cache would keep old symbol lists alive
	}
	for h.sweepCursor != 0 && (budget > 0 || h.eager) {
		budget -= s.packNextRunBlock()
	}
}

// packNextRunBlock moves one block's worth of finished runs from memory into a compact block. It returns an estimate of
// the work done. Each packed run counts as unpackedRunWeight units.
func (s *state) packNextRunBlock() (work int) {
	h := &s.runs
	var runs []*run
	h.unpacked.Ascend(h.sweepCursor, func(num uint64, r *run) bool {
		if len(runs) > 0 && h.firstRunNumberOfBlock(num) != h.firstRunNumberOfBlock(runs[0].Num) {
			return false
		}
		runs = append(runs, r)
		return true
	})
	if len(runs) == 0 {
		h.sweepCursor = 0
		return 0
	}
	first := h.firstRunNumberOfBlock(runs[0].Num)
	h.sweepCursor = first + h.runsPerBlock
	var toPack []*run
	for _, r := range runs {
		work += unpackedRunWeight / 8
		if !r.isFullyFinished() {
			continue
		}
		if h.shouldMoveTargetsToDisk(r) {
			h.unpacked.Set(r.Num, h.withTargetsMovedToDisk(r))
			h.sweepCursor = max(first, 1) // enough work for one step; revisit this block in the next
			return work + 8*int(r.numTargets())
		}
		if j, _ := s.jobs.Get(r.Job); !s.shouldKeepRunInMemory(j, r) {
			toPack = append(toPack, r)
		}
	}
	if len(toPack) == 0 {
		return work
	}
	for _, r := range toPack {
		h.removeInMemoryRun(r)
	}
	return work + h.packRunsIntoBlock(first, toPack)*unpackedRunWeight
}

// shouldMoveTargetsToDisk reports whether r's targets still need to be written to disk separately, because there are
// too many to encode with the run.
func (h *runHistory) shouldMoveTargetsToDisk(r *run) bool {
	return r.numTargets() >= h.minLargeTargets && (r.packed == nil || r.packed.spilled == nil)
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

// shouldKeepRunInMemory reports whether it is too early to move r into a compact block. That is true in two cases:
//
//   - Job listings display r, as the job's status or as its newest run.
//   - r belongs in the newest block, which is still filling up.
func (s *state) shouldKeepRunInMemory(j *job, r *run) bool {
	shown := false
	if j != nil && j.Active {
		isNewest := len(j.Runs) > 0 && j.Runs[len(j.Runs)-1] == r.Num
		shown = j.StatusRun == r.Num || isNewest
	}
	return !s.runs.eager && (shown || s.runs.firstRunNumberOfBlock(r.Num) == s.runs.firstRunNumberOfBlock(s.LastRun))
}
