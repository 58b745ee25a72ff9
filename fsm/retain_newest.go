package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
)

// enforceOutputLimit deletes output until the total fits in output_total. It reports whether work remains for another
// Retain command. It is used since the Rules5 upgrade.
//
// Each job's newest success and newest failure are protected: they lose their output last. A run that exceeds the whole
// limit on its own gets no protection. The steps are:
//
//   - Give each job a fair share of the limit, and delete its oldest output beyond that share.
//   - Subtract the protected output from the limit, and repeat the first step.
//   - Delete the output of each job's newest success.
//   - Delete the output of each job's newest failure.
func (rt *retentionPass) enforceOutputLimit() (more bool) {
	if !rt.exceedsOutputLimit() {
		return false
	}
	s := rt.s
	var exempt uint64
	if failure := s.newestFailedRunWithOutput(); failure != nil && s.DiskLimit.Node == "" {
		// Keep the output of the most recent failure even above the limit, because users are about to read it. It
		// counts for at most half of the limit, so that it doesn't displace everything else. This exemption does not
		// apply when a disk is low on space.
		exempt = failure.Num
		rt.outputLimit += max(int64(failure.outputSize())-rt.outputLimit/2, 0)
	}
	keep := func(r *run) bool {
		return r.Num == exempt || (s.hasRetentionPriority(r) && int64(r.outputSize()) <= rt.outputLimit)
	}
	if rt.trimOutputToFairShares(noExemptBytes, keep) {
		return true
	}
	// Don't count unfinished runs from here on: a command that floods its output must not cause other jobs' output to
	// be deleted while it runs.
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		r, _ := s.runs.Get(num)
		rt.outputLimit += int64(r.outputSize())
		return true
	})
	if rt.trimOutputToFairShares(func(j *job) uint64 { return s.protectedOutputBytes(j, keep) }, keep) {
		return true
	}
	for _, inPass := range [...]func(*run) bool{
		func(r *run) bool { return r.State == saltpeter.RunOK },
		func(*run) bool { return true },
	} {
		if !rt.exceedsOutputLimit() {
			break
		}
		canDrop := func(r *run) bool { return r.isFullyFinished() && r.Num != exempt && inPass(r) }
		nums := rt.oldestDroppableRuns(true, canDrop, math.MaxInt64)
		for _, num := range nums {
			if rt.exceedsOutputLimit() && rt.dropOutput(num) {
				return true
			}
		}
		if len(nums) == maxDropsPerRound && rt.exceedsOutputLimit() {
			return true // this pass may have more runs to process
		}
	}
	return false
}

// protectedOutputBytes returns how many bytes of j's output must be kept. The output of active runs is always kept.
// isProtected decides about three more runs: the job's newest success, its newest failure, and j.StatusRun.
func (s *state) protectedOutputBytes(j *job, isProtected func(*run) bool) (bytes uint64) {
	s.eachActiveRun(j.Name, func(r *run) bool {
		bytes += r.outputSize()
		return true
	})
	for _, num := range slices.Compact(slices.Sorted(slices.Values([]uint64{j.LastOK, j.LastFail, j.StatusRun}))) {
		if r, ok := s.runs.Get(num); ok && r.isFullyFinished() && isProtected(r) {
			bytes += r.outputSize()
		}
	}
	return bytes
}

// newestFailedRunWithOutput looks at each job's last failed run, and returns the newest one that still has output. It
// returns nil if there is none.
func (s *state) newestFailedRunWithOutput() *run {
	var newest uint64
	s.jobs.Scan(func(_ string, j *job) bool {
		if j.LastFail > newest && s.runs.hasOutput(j.LastFail) {
			newest = j.LastFail
		}
		return true
	})
	r, _ := s.runs.Get(newest)
	return r
}
