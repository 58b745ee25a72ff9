package fsm

import (
	"cmp"
	"slices"
)

// trimOutputToFairShares deletes the oldest output of jobs that use more than their share of the output limit. It
// doesn't delete the runs themselves. It returns true if another Retain command is needed to finish.
//
// exemptBytes returns how many bytes a job may keep on top of its share. Each job is trimmed once per function in
// keepFuncs. If that function returns true for a run, the run's output is kept in that pass.
func (rt *retentionPass) trimOutputToFairShares(
	exemptBytes func(*job) uint64, keepFuncs ...func(*run) bool,
) (more bool) {
	if !rt.exceedsOutputLimit() {
		return false
	}

	// Set the exempt output aside. The jobs share what is left of the limit.
	type jobUsage struct {
		name           string
		shared, exempt uint64 // bytes of output
	}
	var jobs []jobUsage
	available := uint64(rt.outputLimit)
	rt.s.jobs.Scan(func(name string, j *job) bool {
		if j.outputBytes > 0 {
			exempt := exemptBytes(j)
			jobs = append(jobs, jobUsage{name: name, shared: j.outputBytes - exempt, exempt: exempt})
			available -= min(available, exempt)
		}
		return true
	})

	// Jobs that are within their share keep everything. The space that they don't use is divided among the others.
	slices.SortStableFunc(jobs, func(a, b jobUsage) int { return cmp.Compare(a.shared, b.shared) })
	fairShare := func() uint64 { return available / uint64(len(jobs)) }
	for len(jobs) > 1 && jobs[0].shared <= fairShare() {
		available -= jobs[0].shared
		jobs = jobs[1:]
	}

	// Trim the remaining jobs, largest first.
	for _, usage := range slices.Backward(jobs) {
		for _, keep := range keepFuncs {
			if rt.trimJobOutput(usage.name, usage.exempt+fairShare(), keep) {
				return true
			}
		}
	}
	return false
}

func noExemptBytes(*job) uint64 { return 0 }

// trimJobOutput deletes the output of the named job's oldest runs until at most maxBytes remain. It leaves a run alone
// if keep(run) is true. It stops early once the cluster's total output is within the overall limit.
//
// It returns true if another Retain command is needed to finish the work.
func (rt *retentionPass) trimJobOutput(name string, maxBytes uint64, keep func(*run) bool) (more bool) {
	j := rt.s.mutableJob(name)

	// Earlier calls have visited all runs before j.trimCursor. Of those, only the runs in j.untrimmed can have output.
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

	j.untrimmed = append(kept, toRevisit...) //nolint:gocritic // the old list is shared with views
	return more
}

// dropOutput deletes the output of the run with the given number. It returns true once the current Retain command has
// reached its limit on deletions.
func (rt *retentionPass) dropOutput(num uint64) (budgetSpent bool) {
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

// markOutputMissing records that the run's output is no longer stored, and returns its former size in bytes. The
// missing output is counted as truncated.
func (s *state) markOutputMissing(r *run) (bytes uint64) {
	if r.storedBytes > 0 {
		for i := range r.numTargets() {
			t := r.mutableTarget(i)
			t.TruncatedBytes += t.StoredBytes
			t.StoredBytes = 0
		}
	}

	oldSize := r.outputSize()
	bytes = r.storedBytes
	r.storedBytes = 0
	r.PackedBytes = 0
	r.OutputOverhead = 0
	s.updateOutputTotals(r, oldSize)
	return bytes
}

// updateOutputTotals updates the total output size of the state and of r's job. Call it after the size of r's output
// has changed from oldSize.
func (s *state) updateOutputTotals(r *run, oldSize uint64) {
	change := r.outputSize() - oldSize // if the output shrank, this wraps around, and adding it subtracts
	s.outputBytes += change
	j := s.mutableJob(r.Job)
	if j == nil {
		return
	}
	j.outputBytes += change

	// trimJobOutput must come back to a run that it has already passed, if that run has output now.
	if r.Num < j.trimCursor && r.outputSize() > 0 {
		if i, isListed := slices.BinarySearch(j.untrimmed, r.Num); !isListed {
			j.untrimmed = slices.Insert(slices.Clone(j.untrimmed), i, r.Num) // views share the old list
		}
	}
}
