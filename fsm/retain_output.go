package fsm

import (
	"cmp"
	"slices"
)

// updateOutputTotals adjusts the byte counts of the state and of r's job after r's output size has changed from
// oldSize.
func (s *state) updateOutputTotals(r *run, oldSize uint64) {
	s.outputBytes += r.outputSize() - oldSize
	j := s.mutableJob(r.Job)
	if j == nil {
		return
	}
	j.outputBytes += r.outputSize() - oldSize
	if i, listed := slices.BinarySearch(j.untrimmed, r.Num); !listed && r.Num < j.trimCursor && r.outputSize() > 0 {
		j.untrimmed = slices.Insert(slices.Clone(j.untrimmed), i, r.Num)
	}
}

// markOutputMissing records that r's output is no longer stored, by counting all of it as truncated. It returns the
// number of bytes affected.
func (s *state) markOutputMissing(r *run) (bytes uint64) {
	for i := uint32(0); i < r.numTargets() && r.storedBytes > 0; i++ {
		t := r.mutableTarget(i)
		t.TruncatedBytes += t.StoredBytes
		t.StoredBytes = 0
	}
	oldSize := r.outputSize()
	bytes = r.storedBytes
	r.storedBytes = 0
	r.PackedBytes = 0
	r.OutputOverhead = 0
	s.updateOutputTotals(r, oldSize)
	return bytes
}

// trimOutputToFairShares deletes output until the total is within the limit, but keeps the runs. It reports whether
// work remains for another Retain command.
//
// Each job gets a fair share of the limit, plus exemptBytes(job). Jobs above that amount are trimmed, largest first.
// Trimming a job takes one pass per function in keepFuncs. The function returns true for the runs to spare in that
// pass.
func (rt *retentionPass) trimOutputToFairShares(
	exemptBytes func(*job) uint64, keepFuncs ...func(*run) bool,
) (more bool) {
	if !rt.exceedsOutputLimit() {
		return false
	}
	type jobUsage struct {
		name             string
		shared, reserved uint64
	}
	var jobs []jobUsage
	available := uint64(rt.outputLimit)
	rt.s.jobs.Scan(func(name string, j *job) bool {
		if j.outputBytes > 0 {
			reservedBytes := exemptBytes(j)
			jobs = append(jobs, jobUsage{name, j.outputBytes - reservedBytes, reservedBytes})
			available -= min(available, reservedBytes)
		}
		return true
	})
	slices.SortStableFunc(jobs, func(a, b jobUsage) int { return cmp.Compare(a.shared, b.shared) })
	// Space that small jobs don't use is divided among the others.
	for len(jobs) > 1 && jobs[0].shared <= available/uint64(len(jobs)) {
		available -= jobs[0].shared
		jobs = jobs[1:]
	}
	for _, usage := range slices.Backward(jobs) {
		for _, keep := range keepFuncs {
			if rt.trimJobOutput(usage.name, usage.reserved+available/uint64(len(jobs)), keep) {
				return true
			}
		}
	}
	return false
}

func noExemptBytes(*job) uint64 { return 0 }

// trimJobOutput deletes the output of a job's oldest runs. It stops when the job's output fits in share bytes, or when
// the total output is within the limit. It reports whether work remains for another Retain command.
func (rt *retentionPass) trimJobOutput(name string, share uint64, keep func(*run) bool) (more bool) {
	j := rt.s.mutableJob(name)
	from, _ := slices.BinarySearch(j.Runs, j.trimCursor)
	recheck, kept := j.untrimmed, []uint64(nil)
	for j.outputBytes > share && rt.exceedsOutputLimit() && !more {
		if len(recheck) == 0 && from >= len(j.Runs) {
			break
		}
		var num uint64
		if len(recheck) > 0 {
			num, recheck = recheck[0], recheck[1:]
		} else {
			num, from = j.Runs[from], from+1
			j.trimCursor = num + 1
		}
		if !rt.s.runs.hasOutput(num) {
			continue
		}
		if r, _ := rt.s.runs.Get(num); !r.isFullyFinished() || keep(r) {
			kept = append(kept, num)
			continue
		}
		more = rt.dropOutput(num)
	}
	j.untrimmed = append(kept, recheck...) //nolint:gocritic // the old list is shared with views
	return more
}

// dropOutput deletes a run's output, and reports whether the current Retain command has reached its work limit.
func (rt *retentionPass) dropOutput(num uint64) (budgetSpent bool) {
	r := rt.s.mutableRun(num)
	rt.s.markOutputMissing(r)
	r.OutputDropped = true
	rt.a.effects.dropOutput(r.outputStoreKey())
	rt.trimmedTargets += max(int(r.numTargets()), 4)
	return rt.trimmedTargets >= 10*maxDropsPerRound
}
