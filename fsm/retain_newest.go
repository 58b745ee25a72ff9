package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
)

// enforceOutputTotal deletes output until it fits in output_total, and reports whether work remains for another Retain
// command. It is used since the Rules5 upgrade, and deletes output in this order:
//
//   - first, older runs of jobs above their fair share, and runs that are larger than the whole limit
//   - then older runs of jobs above their share of the space that the newest runs leave
//   - then each job's newest success
//   - last, each job's newest failure
func (rt *retentionRound) enforceOutputTotal() (more bool) {
	if !rt.exceedsOutputTotal() {
		return false
	}
	s := rt.s
	var exempt uint64
	if failure := s.newestFailureWithOutput(); failure != nil && s.DiskLimit.Node == "" {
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
		if !rt.exceedsOutputTotal() {
			break
		}
		canDrop := func(r *run) bool { return r.isInactive() && r.Num != exempt && inPass(r) }
		nums := rt.oldestDroppableRuns(true, canDrop, math.MaxInt64)
		for _, num := range nums {
			if rt.exceedsOutputTotal() && rt.dropOutput(num) {
				return true
			}
		}
		if len(nums) == maxDropsPerRound && rt.exceedsOutputTotal() {
			return true // this pass may have more runs to process
		}
	}
	return false
}

// protectedOutputBytes returns how many bytes of j's output are exempt from trimming. That covers all active runs. It
// also covers the job's newest success, newest failure and StatusRun, if isProtected accepts them.
func (s *state) protectedOutputBytes(j *job, isProtected func(*run) bool) (bytes uint64) {
	s.eachActiveRun(j.Name, func(r *run) bool {
		bytes += r.outputSize()
		return true
	})
	for _, num := range slices.Compact(slices.Sorted(slices.Values([]uint64{j.LastOK, j.LastFail, j.StatusRun}))) {
		if r, ok := s.runs.Get(num); ok && r.isInactive() && isProtected(r) {
			bytes += r.outputSize()
		}
	}
	return bytes
}

// newestFailureWithOutput returns the newest run that is the last failure of its job and still has output, or nil.
func (s *state) newestFailureWithOutput() *run {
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
