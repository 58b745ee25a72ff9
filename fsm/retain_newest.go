package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
)

// When the stored output exceeds its limit, the Retain command deletes the output of old runs. Users are most likely to
// read each job's newest success and newest failure, so the output of these runs is protected: it is deleted only if
// nothing else helps.

// enforceOutputLimit deletes output until the total fits in the output_total limit. Each job's newest success and
// newest failure lose their output last. It reports whether work remains for another Retain command.
func (rt *retentionPass) enforceOutputLimit() (more bool) {
	if !rt.exceedsOutputLimit() {
		return false
	}
	s := rt.s

	// A run that exceeds the whole limit on its own is not protected, unless it is the newest failure of all.
	exemptRunNum := rt.protectNewestFailureOutput()
	isProtected := func(r *run) bool {
		if r.Num == exemptRunNum {
			return true
		}
		return s.hasRetentionPriority(r) && int64(r.outputSize()) <= rt.outputLimit
	}

	// Step 1: Give each job a fair share of the limit, and delete its oldest unprotected output beyond that share.
	if rt.trimOutputToFairShares(noExemptBytes, isProtected) {
		return true
	}

	// Don't count unfinished runs from here on: a command that floods its output must not cause other jobs' output to
	// be deleted while it runs.
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		r, _ := s.runs.Get(num)
		rt.outputLimit += int64(r.outputSize())
		return true
	})

	// Step 2: Repeat step 1 with smaller shares. Only the space that the protected output leaves is divided.
	protectedBytes := func(j *job) uint64 { return s.protectedOutputBytes(j, isProtected) }
	if rt.trimOutputToFairShares(protectedBytes, isProtected) {
		return true
	}

	// Step 3: Delete protected output too. Successful runs go first.
	canDrop := func(r *run) bool { return r.isFullyFinished() && r.Num != exemptRunNum }
	isDroppableSuccess := func(r *run) bool { return canDrop(r) && r.State == saltpeter.RunOK }
	if rt.dropOldestOutput(isDroppableSuccess) {
		return true
	}
	return rt.dropOldestOutput(canDrop)
}

// protectNewestFailureOutput returns the number of the newest failed run that has output. The caller must keep that
// output, because users are likely to read it soon. The method may raise rt.outputLimit to make room.
//
// It returns 0 if there is no such run, or if disk space is low.
func (rt *retentionPass) protectNewestFailureOutput() (runNum uint64) {
	failure := rt.s.newestFailedRunWithOutput()
	isDiskLow := rt.s.DiskLimit.Node != "" // Node names a node whose disk is too small
	if failure == nil || isDiskLow {
		return 0
	}

	// Let the run count for at most half of the limit, so that it doesn't displace all other output.
	bytesBeyondHalf := int64(failure.outputSize()) - rt.outputLimit/2
	if bytesBeyondHalf > 0 {
		rt.outputLimit += bytesBeyondHalf
	}
	return failure.Num
}

// dropOldestOutput deletes the output of runs, oldest first, until the stored output fits within its size limit. It
// skips a run if canDrop returns false. It returns true if another Retain command is needed to finish the work.
func (rt *retentionPass) dropOldestOutput(canDrop func(*run) bool) (more bool) {
	if !rt.exceedsOutputLimit() {
		return false
	}
	const anyEndTime = math.MaxInt64
	nums := rt.oldestDroppableRuns(amongRunsWithOutput, canDrop, anyEndTime)
	for _, num := range nums {
		if !rt.exceedsOutputLimit() {
			return false
		}
		if budgetSpent := rt.dropOutput(num); budgetSpent {
			return true
		}
	}
	listMayBeIncomplete := len(nums) == maxDropsPerRound
	return listMayBeIncomplete && rt.exceedsOutputLimit()
}

// protectedOutputBytes returns how many bytes of the job's output must not be deleted. It counts all active runs, plus
// the finished runs for which isProtected returns true.
func (s *state) protectedOutputBytes(j *job, isProtected func(*run) bool) (bytes uint64) {
	s.eachActiveRun(j.Name, func(r *run) bool {
		bytes += r.outputSize()
		return true
	})

	// Only three finished runs can be protected: the newest success, the newest failure, and the run that is shown as
	// the job's status. One run may have two of these roles, so remove duplicates.
	candidates := []uint64{j.LastOK, j.LastFail, j.StatusRun}
	slices.Sort(candidates)
	for _, num := range slices.Compact(candidates) {
		r, ok := s.runs.Get(num)
		if ok && r.isFullyFinished() && isProtected(r) {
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
