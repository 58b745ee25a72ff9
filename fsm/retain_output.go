package fsm

import (
	"cmp"
	"slices"
)

// This file deletes the output of runs, but keeps the runs themselves. One Retain command (a round) may delete only a
// limited amount. A result named "more" is true if work remains for another round.

// jobOutputUsage is the size of a job's stored output. It separates the bytes that count against the output limit from
// the bytes that are exempt.
type jobOutputUsage struct {
	name        string
	sharedBytes uint64 // counts against the job's share of the output limit
	exemptBytes uint64 // may be kept on top of that share
}

// trimOutputToFairShares deletes the oldest output of jobs that use more than their share of the output limit. The
// exemptBytes callback returns how many bytes a job may keep on top of its share.
//
// It makes one pass over such a job for each function in keepFuncs, until the job fits. During a pass, a run keeps its
// output if that function returns true for it.
func (rt *retentionRound) trimOutputToFairShares(
	exemptBytes func(*job) uint64, keepFuncs ...func(*run) bool,
) (more bool) {
	if !rt.exceedsOutputLimit() {
		return false
	}

	// Set the exempt output aside. The jobs share what is left of the limit.
	var jobs []jobOutputUsage
	available := uint64(rt.outputLimit)
	rt.s.jobs.Scan(func(name string, j *job) bool {
		if j.outputBytes > 0 {
			exempt := exemptBytes(j)
			jobs = append(jobs, jobOutputUsage{name: name, sharedBytes: j.outputBytes - exempt, exemptBytes: exempt})
			available -= min(available, exempt)
		}
		return true
	})

	// Trim the largest job first.
	toTrim, share := jobsOverFairShare(jobs, available)
	for _, usage := range slices.Backward(toTrim) {
		for _, keep := range keepFuncs {
			if rt.trimJobOutput(usage.name, usage.exemptBytes+share, keep) {
				return true
			}
		}
	}
	return false
}

// jobsOverFairShare divides the available bytes fairly among the given jobs, and returns the jobs whose output must be
// trimmed. Each of those jobs may keep "share" bytes.
//
// toTrim is sorted smallest first, and always includes the largest job. The function sorts the jobs slice in place.
func jobsOverFairShare(jobs []jobOutputUsage, available uint64) (toTrim []jobOutputUsage, share uint64) {
	slices.SortStableFunc(jobs, func(a, b jobOutputUsage) int { return cmp.Compare(a.sharedBytes, b.sharedBytes) })
	for i, smallest := range jobs {
		remaining := jobs[i:]
		share = available / uint64(len(remaining))
		if smallest.sharedBytes > share || len(remaining) == 1 {
			return remaining, share
		}
		// This job keeps everything. The space that it doesn't use goes to the larger jobs.
		available -= smallest.sharedBytes
	}
	return nil, 0
}

func noExemptBytes(*job) uint64 { return 0 }

// trimJobOutput deletes the output of the named job's oldest runs until at most maxBytes remain. It leaves a run alone
// if keep(run) is true. It stops early once the cluster's total output is within the overall limit.
func (rt *retentionRound) trimJobOutput(name string, maxBytes uint64, keep func(*run) bool) (more bool) {
	j := rt.s.mutableJob(name)

	// Earlier calls have visited all runs numbered below j.trimCursor. Those that may still have output are listed in
	// j.untrimmed. Both that list and j.Runs hold run numbers, oldest first.
	toRevisit := j.untrimmed
	firstUnvisited, _ := slices.BinarySearch(j.Runs, j.trimCursor)
	unvisited := j.Runs[firstUnvisited:]

	var kept []uint64
	for j.outputBytes > maxBytes && rt.exceedsOutputLimit() && len(toRevisit)+len(unvisited) > 0 {
		// Take the oldest run that may have output.
		var num uint64
		if len(toRevisit) > 0 {
			num, toRevisit = toRevisit[0], toRevisit[1:]
		} else {
			num, unvisited = unvisited[0], unvisited[1:]
			j.trimCursor = num + 1
		}
		if !rt.s.runs.hasOutput(num) {
			continue
		}

		r, _ := rt.s.runs.Get(num)
		if !r.isFullyFinished() || keep(r) {
			kept = append(kept, num)
			continue
		}
		if budgetSpent := rt.dropOutput(num); budgetSpent {
			more = true
			break
		}
	}

	// The next call must revisit the runs that kept their output, and those that this call did not get back to.
	j.untrimmed = append(kept, toRevisit...) //nolint:gocritic // the old list is shared with views
	return more
}

// dropOutput deletes the output of the run with the given number. It returns true if this round of cleanup has now
// deleted as much as it may.
func (rt *retentionRound) dropOutput(num uint64) (budgetSpent bool) {
	r := rt.s.mutableRun(num)
	rt.s.markOutputMissing(r)
	r.OutputDropped = true
	rt.a.effects.dropOutput(r.outputStoreKey())

	// The work is measured in targets. Even a small run has a fixed cost.
	const (
		minTargetsPerRun   = 4
		maxTargetsPerRound = 10 * maxDropsPerRound
	)
	rt.trimmedTargets += max(int(r.numTargets()), minTargetsPerRun)
	return rt.trimmedTargets >= maxTargetsPerRound
}

// markOutputMissing records that the run's output is no longer stored. It moves each target's StoredBytes to
// TruncatedBytes, and returns the total number of bytes moved.
func (s *state) markOutputMissing(r *run) (bytes uint64) {
	if r.storedBytes > 0 {
		for i := range r.numTargets() {
			t := r.mutableTarget(i)
			t.TruncatedBytes += t.StoredBytes
			t.StoredBytes = 0
		}
	}

	bytes = r.storedBytes

	// The size in the output store is computed from these three fields.
	oldSize := r.outputSize()
	r.storedBytes = 0
	r.PackedBytes = 0
	r.OutputOverhead = 0
	s.updateOutputTotals(r, oldSize)
	return bytes
}

// updateOutputTotals updates the total output size of the state and of r's job. Call it after the size of r's output
// has changed from oldSize.
func (s *state) updateOutputTotals(r *run, oldSize uint64) {
	newSize := r.outputSize()
	s.outputBytes = s.outputBytes - oldSize + newSize
	j := s.mutableJob(r.Job)
	if j == nil {
		return
	}
	j.outputBytes = j.outputBytes - oldSize + newSize

	// trimJobOutput must come back to a run that it has already passed, if that run has output now.
	if r.Num < j.trimCursor && newSize > 0 {
		if i, isListed := slices.BinarySearch(j.untrimmed, r.Num); !isListed {
			j.untrimmed = slices.Insert(slices.Clone(j.untrimmed), i, r.Num) // views share the old list
		}
	}
}
