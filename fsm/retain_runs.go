package fsm

import (
	"math"
	"slices"
)

// This file chooses the runs to delete in one round of retention, which is one Retain command. A round may delete only
// a limited amount. A result named "more" is true if work remains for another round.
//
// Three kinds of limit apply, in this order:
//
//   - The cluster-wide limits on runs, targets and output. They can delete any run that is no longer needed.
//   - The history_runs setting, which limits the number of runs per job.
//   - The history_age setting, which limits the age of a run.

const (
	// minRunAgeMillis is how long a finished run is safe from the history_age and history_runs settings. Only the
	// cluster-wide size limits can delete it earlier.
	minRunAgeMillis = 3600 * 1000
	// minAssumedRunAgeMillis replaces minRunAgeMillis for a finished run in which a machine never reported its result.
	// The real result may still arrive, so the history_age and history_runs settings can't delete the run until it is
	// this old.
	minAssumedRunAgeMillis = 24 * 3600 * 1000
)

// retentionRound holds the working state for one Retain command, which deletes a limited amount of old runs and output.
type retentionRound struct {
	a *applier
	s *state
	// now is the time that ages are measured against, in Unix milliseconds.
	now    int64
	result Retained

	// outputLimit is how many bytes of output may remain stored.
	outputLimit int64
	// trimmedTargets counts the targets whose output this round has deleted.
	trimmedTargets int
}

// These values for an onlyWithOutput parameter select which runs retention may delete.
const (
	amongAllRuns        = false
	amongRunsWithOutput = true
)

// enforceClusterWideLimits deletes history that exceeds the cluster-wide limits on runs, targets and output.
func (rt *retentionRound) enforceClusterWideLimits() (more bool) {
	if rt.dropRunsUntilWithinLimit(amongAllRuns, rt.s.exceedsRunOrTargetLimit) {
		return true
	}

	switch {
	case rt.s.rulesActive(protectsNewestOutput):
		return rt.enforceOutputLimit()
	case rt.s.rulesActive(dropsOutputApartFromRuns):
		// Clusters that haven't activated Rules5 only trim each job to its share of the output limit. They first
		// spare the job's runs with priority, and then none.
		keepPriorityRuns := rt.s.hasRetentionPriority
		keepNone := func(*run) bool { return false }
		return rt.trimOutputToFairShares(noExemptBytes, keepPriorityRuns, keepNone)
	default:
		// Clusters that haven't activated Rules4 can't delete output without deleting its run.
		return rt.dropRunsUntilWithinLimit(amongRunsWithOutput, rt.exceedsOutputLimit)
	}
}

// exceedsRunOrTargetLimit reports whether the history holds too many runs, or more targets than the history_targets
// setting allows.
func (s *state) exceedsRunOrTargetLimit() bool {
	// A run without targets counts as one target.
	return s.targetCount+s.emptyRuns > s.limits.Targets || s.runs.Len() > s.limits.AllRuns
}

func (rt *retentionRound) exceedsOutputLimit() bool { return int64(rt.s.outputBytes) > rt.outputLimit }

// dropRunsUntilWithinLimit deletes runs, least valuable first, until isOverLimit returns false. It never deletes a run
// that is still needed (see mustKeepRun).
func (rt *retentionRound) dropRunsUntilWithinLimit(onlyWithOutput bool, isOverLimit func() bool) (more bool) {
	// Each stage may delete more than the one before:
	//  1. runs that may expire normally
	//  2. other runs too, except those with priority, such as each job's newest success and newest failure
	//  3. runs with priority too
	stages := [...]func(*run) bool{
		rt.canExpireRun,
		func(r *run) bool { return !rt.s.hasRetentionPriority(r) && !rt.mustKeepRun(r) },
		func(r *run) bool { return !rt.mustKeepRun(r) },
	}

	maxEndMillis := rt.now - minRunAgeMillis
	for _, canDrop := range stages {
		if !isOverLimit() {
			return false
		}
		for _, num := range rt.oldestDroppableRuns(onlyWithOutput, canDrop, maxEndMillis) {
			if !isOverLimit() {
				return false
			}
			if mayContinue := rt.dropAndCountRun(num); !mayContinue {
				return true
			}
		}
		maxEndMillis = math.MaxInt64 // only the first stage spares young runs
	}
	return false
}

// enforceRunsPerJob deletes old runs from jobs that have more runs than the history_runs setting allows.
func (rt *retentionRound) enforceRunsPerJob() (more bool) {
	s := rt.s

	// Resume at the job where the previous round stopped, so that every job gets its turn.
	const maxJobsPerRound = maxDropsPerRound + 1
	var names []string
	s.overfullJobs.Ascend(s.RetainCursor, func(name string, _ struct{}) bool {
		names = append(names, name)
		return len(names) < maxJobsPerRound
	})
	includesLastJob := len(names) < maxJobsPerRound

	scanned := 0
	for _, name := range names {
		s.RetainCursor = name
		if scanned >= maxScansPerRound {
			return false // the remaining jobs wait for the next periodic round
		}
		nums, scannedInJob := rt.runsBeyondPerJobLimit(name)
		scanned += scannedInJob
		for _, num := range nums {
			if mayContinue := rt.dropAndCountRun(num); !mayContinue {
				return true
			}
		}
	}

	if includesLastJob {
		s.RetainCursor = "" // the next round starts with the first job
	}
	return false
}

// runsBeyondPerJobLimit selects the oldest runs of the named job for deletion, to bring the job within the history_runs
// limit. It never selects a run from the last hour. It returns the run numbers, oldest first, and how many runs it
// examined. If the job is already within the limit, it removes the job from overfullJobs.
func (rt *retentionRound) runsBeyondPerJobLimit(name string) (nums []uint64, scanned int) {
	j, ok := rt.s.jobs.Get(name)
	if !ok || len(j.Runs) <= rt.s.limits.RunsPerJob {
		rt.s.overfullJobs.Delete(name)
		return nil, 1 // looking at the job counts as one scan
	}

	excess := len(j.Runs) - rt.s.limits.RunsPerJob
	for _, num := range j.Runs {
		r, ok := rt.s.runs.Get(num)
		scanned++
		if len(nums) == excess || !ok {
			break
		}
		// Stop at the first young run, because later runs are younger still. A run that a wrong clock dated in the
		// future does not stop the scan.
		createdMillis, wallClockMillis := r.ClaimedMillis, rt.a.env.Millis
		isYoung := createdMillis > rt.now-minRunAgeMillis
		isInFuture := createdMillis > wallClockMillis
		if isYoung && !isInFuture {
			break
		}
		if rt.canExpireRun(r) {
			nums = append(nums, num)
		}
	}
	return nums, scanned
}

// enforceMaxRunAge deletes runs that are older than history_age.
func (rt *retentionRound) enforceMaxRunAge() (more bool) {
	maxEndMillis := rt.now - rt.s.limits.AgeMillis - 1 // a run of exactly that age stays
	for _, num := range rt.oldestDroppableRuns(amongAllRuns, rt.canExpireRun, maxEndMillis) {
		if mayContinue := rt.dropAndCountRun(num); !mayContinue {
			return true
		}
	}
	return false
}

// oldestDroppableRuns returns the numbers of the oldest finished runs for which canDrop returns true. The list is
// limited to what one round may delete.
//
// It skips runs that ended after maxEndMillis. If onlyWithOutput is true, it also skips runs without output.
func (rt *retentionRound) oldestDroppableRuns(
	onlyWithOutput bool, canDrop func(*run) bool, maxEndMillis int64,
) []uint64 {
	var nums []uint64
	scanned := 0
	rt.s.runs.scanByEndTime(onlyWithOutput, func(r *run) bool {
		if r.EndedMillis > maxEndMillis {
			return false
		}
		if canDrop(r) {
			nums = append(nums, r.Num)
		}
		scanned++
		return scanned < maxScansPerRound && len(nums) < maxDropsPerRound
	})
	return nums
}

// canExpireRun reports whether r may be deleted to satisfy the history_age or history_runs setting.
func (rt *retentionRound) canExpireRun(r *run) bool {
	age := rt.now - r.EndedMillis
	hasUnreportedResults := r.assumedCount != 0
	mayGetLateResult := hasUnreportedResults && age < minAssumedRunAgeMillis
	isNeeded := rt.s.hasRetentionPriority(r) || rt.mustKeepRun(r) || rt.s.hasPendingCatchUp(r, rt.now)
	return age >= minRunAgeMillis && !mayGetLateResult && !isNeeded
}

// mustKeepRun reports whether r is still needed, and so must be kept regardless of any limit.
func (rt *retentionRound) mustKeepRun(r *run) bool {
	// Tick is r's scheduled time, and HighWaterMark is the newest one that the job has handled. If that mark was
	// rewound to before r, only r keeps the job from running twice for that time.
	j, ok := rt.s.jobs.Get(r.Job)
	isAheadOfSchedule := ok && r.Tick > j.HighWaterMark
	return !r.isFullyFinished() || r.awaitsRetry() || isAheadOfSchedule
}

// dropAndCountRun deletes a run and updates the counts in rt.result. It returns false once the round has reached its
// deletion limit.
func (rt *retentionRound) dropAndCountRun(num uint64) (mayContinue bool) {
	r, _ := rt.s.runs.Get(num)
	rt.result.Runs++
	rt.result.Targets += int(r.numTargets())
	if !rt.canExpireRun(r) {
		// A cluster-wide limit forces the run out before it has expired.
		rt.result.Early++
		rt.s.DroppedEarly++
	}
	rt.a.dropRun(r)
	return rt.result.Targets < maxDropsPerRound && rt.result.Runs < maxDropsPerRound
}

// dropRun deletes a finished run and its output.
func (a *applier) dropRun(r *run) {
	s := a.s
	s.runs.remove(r)
	s.assumedRuns.Delete(r.endTimeKey())
	s.targetCount -= int(r.numTargets())
	if r.numTargets() == 0 {
		s.namedMachines -= len(r.requestedMachines())
		s.emptyRuns--
	}

	s.outputBytes -= r.outputSize()
	s.addDefinitionRef(r.Digest, -1)
	a.effects.dropOutput(r.outputStoreKey())

	if j := s.mutableJob(r.Job); j != nil {
		j.removeRun(r.Num, s.gen)
		j.outputBytes -= r.outputSize()
		s.markRemovedJobForPruning(j)
	}
}

// removeRun removes the job's references to the run with the given number. gen is the state's current copy-on-write
// generation.
func (j *job) removeRun(num, gen uint64) {
	if i := slices.Index(j.Runs, num); i >= 0 {
		// Views may share j.Runs, so copy it once per generation before changing an element.
		if i > 0 && j.runsGen != gen {
			j.Runs = slices.Clone(j.Runs)
			j.runsGen = gen
		}
		// The run is usually near the start, so move the earlier elements up by one, and cut off the first.
		copy(j.Runs[1:i+1], j.Runs[:i])
		j.Runs = j.Runs[1:]
	}

	if j.LastOK == num {
		j.LastOK = 0
	}
	if j.LastFail == num {
		j.LastFail = 0
	}
	if j.StatusRun == num {
		j.StatusRun = 0
	}
}
