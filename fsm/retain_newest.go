package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// When the stored output exceeds its limit, the Retain command deletes the output of old runs. Users are most likely to
// read each job's newest success and newest failure, so the output of these runs is protected: it is deleted only if
// nothing else helps. The output of the newest failure of all jobs is exempt: it stays even then, unless disk space
// is low.
//
// One Retain command does a limited amount of work. A result named "more" is true if another command must continue it.

// enforceOutputLimit deletes job output until the total size fits in rt.outputLimit. It may raise that limit for the
// current round, to make room for output that must be kept.
func (rt *retentionRound) enforceOutputLimit() (more bool) {
	// Each of the steps below also does nothing once the total fits.
	if !rt.exceedsOutputLimit() {
		return false
	}
	s := rt.s

	// Let the exempt run count for at most half of the limit, so that it doesn't displace all other output.
	var exemptRunNum uint64 // 0 if no run is exempt
	if exempt := s.runWithExemptOutput(); exempt != nil {
		exemptRunNum = exempt.Num
		bytesBeyondHalf := int64(exempt.outputSize()) - rt.outputLimit/2
		if bytesBeyondHalf > 0 {
			rt.outputLimit += bytesBeyondHalf
		}
	}

	// A job's newest success, newest failure and status run have retention priority. Such a run is protected, unless it
	// exceeds the whole limit on its own.
	isProtected := func(r *run) bool {
		if r.Num == exemptRunNum {
			return true
		}
		return s.hasRetentionPriority(r) && int64(r.outputSize()) <= rt.outputLimit
	}

	// Step 1: Give each job a fair share of the limit, and delete its oldest unprotected output beyond that share.
	if more := rt.trimOutputToFairShares(noExemptBytes, isProtected); more {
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
	if more := rt.trimOutputToFairShares(protectedBytes, isProtected); more {
		return true
	}

	// Step 3: Delete protected output too. Successful runs go first.
	canDrop := func(r *run) bool { return r.isFullyFinished() && r.Num != exemptRunNum }
	isDroppableSuccess := func(r *run) bool { return canDrop(r) && r.State == model.RunOK }
	if more := rt.dropOldestOutput(isDroppableSuccess); more {
		return true
	}
	return rt.dropOldestOutput(canDrop)
}

// runWithExemptOutput returns a run whose output must not be deleted, because users are likely to read it soon. This is
// the newest failed run that has output. The result is nil if there is no such run, or if disk space is low.
func (s *state) runWithExemptOutput() *run {
	failure := s.newestFailedRunWithOutput()
	isDiskLow := s.DiskLimit.Node != "" // Node names a node whose disk is too small
	if isDiskLow {
		return nil
	}
	return failure
}

// dropOldestOutput deletes the output of runs, oldest first, until the stored output fits within its size limit. It
// skips a run if canDrop returns false.
func (rt *retentionRound) dropOldestOutput(canDrop func(*run) bool) (more bool) {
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
