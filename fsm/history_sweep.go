package fsm

// maxSymbols limits the size of the string table that packed runs share. Once the table exceeds this number plus two
// symbols per job, a new one is started. An old table is freed with the last run that uses it, so the names of
// short-lived machines don't accumulate.
const maxSymbols = 128 << 10

// isInactive reports whether the run is finished, and none of its lost machines is back and still running the command.
// Such a run rarely changes again.
func (r *run) isInactive() bool { return r.State.Final() && r.Backs == 0 }

// packRuns does one step of packing finished runs into compact blocks. It continues the current sweep over the unpacked
// runs, or starts a sweep if enough have accumulated. It is called after each log entry, and does work roughly in
// proportion to what that entry added.
func (s *state) packRuns() {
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
		budget -= s.packNextBlock()
	}
}

// packNextBlock advances the packing sweep by one block's range of run numbers. It returns the cost of the work, in the
// units of unpackedRunWeight.
func (s *state) packNextBlock() (work int) {
	h := &s.runs
	var runs []*run
	h.unpacked.Ascend(h.sweepCursor, func(num uint64, r *run) bool {
		if len(runs) > 0 && h.blockStart(num) != h.blockStart(runs[0].Num) {
			return false
		}
		runs = append(runs, r)
		return true
	})
	if len(runs) == 0 {
		h.sweepCursor = 0
		return 0
	}
	first := h.blockStart(runs[0].Num)
	h.sweepCursor = first + h.runsPerBlock
	var toPack []*run
	for _, r := range runs {
		work += unpackedRunWeight / 8
		if !r.isInactive() {
			continue
		}
		if h.needsTargetSpill(r) {
			h.unpacked.Set(r.Num, h.withSpilledTargets(r))
			h.sweepCursor = max(first, 1) // enough work for one step; revisit this block in the next
			return work + 8*int(r.numTargets())
		}
		if j, _ := s.jobs.Get(r.Job); !s.staysUnpacked(j, r) {
			toPack = append(toPack, r)
		}
	}
	if len(toPack) == 0 {
		return work
	}
	for _, r := range toPack {
		h.removeUnpacked(r)
	}
	return work + h.packIntoBlock(first, toPack)*unpackedRunWeight
}

// needsTargetSpill reports whether r has too many targets to pack with the run, and they have not been written to the
// spill file yet.
func (h *runHistory) needsTargetSpill(r *run) bool {
	return r.numTargets() >= h.minLargeTargets && (r.packed == nil || r.packed.spilled == nil)
}

// withSpilledTargets writes r's targets to the spill file, and returns a copy of r that refers to them.
func (h *runHistory) withSpilledTargets(r *run) *run {
	c := *r
	data := appendPackedTargets(nil, r, h.symbols)
	c.setPackedTargets(&packedTargets{
		count: int(r.numTargets()), symbols: h.symbols.list, spilled: h.spillFile.Put(data),
	})
	c.gen = 0 // makes the next getMutable count its weight again
	return &c
}

// packIntoBlock adds runs to the block that starts at run number firstNum, and returns how many runs the block then
// contains.
func (h *runHistory) packIntoBlock(firstNum uint64, runs []*run) int {
	old, _ := h.blocks.Get(firstNum)
	b := h.newBlock(firstNum, old, runs)
	h.replaceBlock(old, b)
	return b.liveRows
}

// staysUnpacked reports whether r should not be packed yet. That is the case if job listings display r, or if new runs
// are still being numbered in the range of r's block.
func (s *state) staysUnpacked(j *job, r *run) bool {
	shown := false
	if j != nil && j.Active {
		isNewest := len(j.Runs) > 0 && j.Runs[len(j.Runs)-1] == r.Num
		shown = j.StatusRun == r.Num || isNewest
	}
	return !s.runs.eager && (shown || s.runs.blockStart(r.Num) == s.runs.blockStart(s.LastRun))
}
