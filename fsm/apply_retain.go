package fsm

import (
	"fmt"
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// Minimum ages for retention. A run is safe from history_age and history_runs until it is minRunAgeMillis old, or
// minAssumedRunAgeMillis if it has an assumed result. Only the hard limits on the totals can delete it earlier.
const (
	minRunAgeMillis         = 3600 * 1000
	minAssumedRunAgeMillis  = 24 * 3600 * 1000
	idempotencyKeyTTLMillis = 24 * 3600 * 1000
	restoreDraftTTLMillis   = 3600 * 1000 // counted from the last part received
	// removedJobTTLSeconds is how long to remember a removed job's position in its schedule (the high-water mark). This
	// keeps a re-added job from running twice for one scheduled time, even if the clock goes back by up to this much.
	removedJobTTLSeconds = 25 * 3600
)

// These constants limit how many items one Retain deletes and examines, so that applying it takes only a few
// milliseconds (see BenchmarkRetain).
const (
	maxDropsPerRound = 2000
	maxScansPerRound = 50_000
)

func (c *Retain) apply(a *applier) any {
	s := a.s
	if c.Round != 0 && c.Round == s.LastRetain.Round {
		return s.LastRetain.Retained
	}
	if c.Round != 0 && c.Round != s.LastRetain.Round+1 {
		return Retained{} // another round was applied since this one was planned
	}
	now := a.env.Millis
	if c.Round != 0 {
		now = s.advanceRetentionClock(now, c.Doubt)
	}
	if s.rulesActive(CodeRules5) {
		s.DiskLimit = c.Disk
	}
	s.endDeletionDelayIfDue(now)
	s.pruneWindows(now)
	s.pruneIdempotencyKeys(now)
	s.planned.pruneEnded(now)
	s.pruneRemovedJobs(now / 1000)
	if s.restoreDraft != nil && s.restoreDraft.lastPartMillis < now-restoreDraftTTLMillis {
		// The client has abandoned the restore, and its parts may be as large as the rest of the state.
		a.discardPartialRestore()
	}
	if c.Feed > 0 && s.rulesActive(CodeRules3) {
		a.effects.trimFeed(c.Feed)
	}
	round := retentionPass{a: a, s: s, now: now, outputLimit: s.outputLimitFor(c)}
	round.result.More = round.enforceClusterWideLimits() || round.enforceRunsPerJob() || round.enforceMaxRunAge()
	if c.Round != 0 {
		s.LastRetain = lastRetentionResult{Round: c.Round, Retained: round.result}
	}
	return round.result
}

// maxRetentionClockStepMillis is the largest step that the retention clock can take at once. That clock follows the
// wall clock, and determines when history expires.
//
// Without the limit, a wall clock that jumps ahead by a month would delete a month of history at once. Small steps
// leave time to notice. The leader takes a step every few seconds, so catching up after a long shutdown is still quick.
const maxRetentionClockStepMillis = 10 * 60 * 1000

// overfullIntervalMillis is the interval between Retain commands while a job exceeds the history_runs limit.
const overfullIntervalMillis = 60 * 1000

// outputLimitFor returns how many bytes of output may remain stored after the Retain command c.
func (s *state) outputLimitFor(c *Retain) int64 {
	limit := s.activeLimits.Output
	overrides := c.Output < limit || s.activeLimits.ByDisk
	if c.Output > 0 && s.rulesActive(CodeRules3) && overrides {
		limit = c.Output
	}
	return limit
}

// OutputLimitFollowsDiskSize reports whether the limit on stored output may grow to fit large disks. That is the case
// if no configuration file sets output_total.
func (v *View) OutputLimitFollowsDiskSize() bool { return v.s.activeLimits.ByDisk }

// OutputBytes returns the size of the stored output of all runs, as counted against the output_total limit.
func (v *View) OutputBytes() int64 { return int64(v.s.outputBytes) }

// RetentionDue reports whether it is time for the leader to propose the given Retain command, which deletes old
// history.
//
// Normally a command is due only every ten minutes (maxRetentionClockStepMillis), to avoid needless log entries. It is
// due at once if the history exceeds a cluster-wide size limit.
func (v *View) RetentionDue(nowMillis int64, proposal *Retain) bool {
	s := v.s
	elapsed := nowMillis - s.RetentionClock
	switch {
	case s.LastRetain.Retained.More, s.exceedsRunOrTargetLimit(), int64(s.outputBytes) > s.outputLimitFor(proposal):
		return true
	case proposal.Disk.differsFrom(s.DiskLimit), !proposal.Doubt && s.deletionDelayEndMillis() != 0 &&
		nowMillis >= s.deletionDelayEndMillis():
		return true
	case proposal.Doubt: // the retention clock does not advance
		return s.overfullJobs.Len() > 0
	default:
		overfullDue := elapsed >= overfullIntervalMillis && s.overfullJobs.Len() > 0
		return elapsed < 0 || elapsed >= maxRetentionClockStepMillis || overfullDue
	}
}

// advanceRetentionClock advances the clock that determines the age of runs. The clock moves toward nowMillis by at most
// maxRetentionClockStepMillis. The result is the clock's time, capped at nowMillis.
//
// The clock stands still in two cases:
//
//   - The system time may be wrong (clockSuspect).
//   - The previous Retain command left work unfinished.
func (s *state) advanceRetentionClock(nowMillis int64, clockSuspect bool) int64 {
	if clockSuspect || s.LastRetain.Retained.More {
		return min(nowMillis, s.RetentionClock)
	}
	if s.RetentionClock == 0 {
		s.RetentionClock = nowMillis
	} else {
		// The clock can also move backward, because the previous proposer's clock may have been ahead.
		s.RetentionClock = min(max(nowMillis, s.RetentionClock-maxRetentionClockStepMillis),
			s.RetentionClock+maxRetentionClockStepMillis)
	}
	return min(nowMillis, s.RetentionClock)
}

// retentionPass holds the working state of one Retain command.
type retentionPass struct {
	a      *applier
	s      *state
	now    int64 // ms
	result Retained

	outputLimit    int64 // bytes of output that may remain
	trimmedTargets int   // number of targets whose output was deleted
}

// dropRun deletes a run, and reports whether the current Retain command may delete more before it reaches its work
// limit.
func (rt *retentionPass) dropRun(num uint64) bool {
	r, _ := rt.s.runs.Get(num)
	rt.result.Runs++
	rt.result.Targets += int(r.numTargets())
	if !rt.canExpireRun(r) {
		rt.result.Early++
		rt.s.DroppedEarly++
	}
	rt.a.dropRun(r)
	return rt.result.Targets < maxDropsPerRound && rt.result.Runs < maxDropsPerRound
}

// canExpireRun reports whether r may be deleted to satisfy the history_age or history_runs setting.
func (rt *retentionPass) canExpireRun(r *run) bool {
	age := rt.now - r.EndedMillis
	mayGetLateResult := r.assumedCount != 0 && age < minAssumedRunAgeMillis
	isNeeded := rt.s.hasRetentionPriority(r) || rt.mustKeepRun(r) || rt.s.hasPendingCatchUp(r, rt.now)
	return age >= minRunAgeMillis && !mayGetLateResult && !isNeeded
}

// mustKeepRun reports whether r must be kept regardless of any limit. That is true in these cases:
//
//   - r is unfinished or awaits a retry.
//   - One of r's machines was lost and has reconnected.
//   - The job's schedule was rewound to before r. Deleting r would let the job run twice for the same scheduled time.
func (rt *retentionPass) mustKeepRun(r *run) bool {
	j, ok := rt.s.jobs.Get(r.Job)
	tickIsAhead := ok && r.Tick > j.HighWaterMark
	return !r.State.Final() || r.Backs > 0 || r.awaitsRetry() || tickIsAhead
}

// exceedsRunOrTargetLimit reports whether the history holds too many runs, or more targets than the history_targets
// setting allows.
func (s *state) exceedsRunOrTargetLimit() bool {
	return s.targetCount+s.emptyRuns > s.limits.Targets || s.runs.Len() > s.limits.AllRuns
}

func (rt *retentionPass) exceedsOutputLimit() bool { return int64(rt.s.outputBytes) > rt.outputLimit }

// enforceClusterWideLimits deletes history that exceeds the cluster-wide limits on runs, targets and output. It reports
// whether work remains for another Retain command.
//
// How it enforces the output limit depends on the cluster's version. From Rules4 on, it deletes only output and keeps
// the runs. Before Rules4, it deletes the oldest runs that have output.
func (rt *retentionPass) enforceClusterWideLimits() (more bool) {
	if rt.s.rulesActive(CodeRules5) {
		return rt.dropRunsUntilWithinLimit(false, rt.s.exceedsRunOrTargetLimit) || rt.enforceOutputLimit()
	}
	if rt.s.rulesActive(CodeRules4) {
		return rt.dropRunsUntilWithinLimit(false, rt.s.exceedsRunOrTargetLimit) ||
			rt.trimOutputToFairShares(noExemptBytes, rt.s.hasRetentionPriority, func(*run) bool { return false })
	}
	return rt.dropRunsUntilWithinLimit(false, rt.s.exceedsRunOrTargetLimit) ||
		rt.dropRunsUntilWithinLimit(true, rt.exceedsOutputLimit)
}

// dropRunsUntilWithinLimit deletes runs until isOverLimit returns false. It reports whether work remains for another
// Retain command.
//
// It deletes in three passes, each oldest first:
//
//   - runs that may expire normally (see canExpireRun)
//   - all other runs, except each job's newest success and newest failure
//   - each job's newest success and newest failure
//
// Runs that are still needed, such as unfinished runs, are never deleted (see mustKeepRun).
func (rt *retentionPass) dropRunsUntilWithinLimit(onlyWithOutput bool, isOverLimit func() bool) (more bool) {
	passes := [...]func(*run) bool{
		rt.canExpireRun,
		func(r *run) bool { return !rt.s.hasRetentionPriority(r) && !rt.mustKeepRun(r) },
		func(r *run) bool { return !rt.mustKeepRun(r) },
	}
	until := rt.now - minRunAgeMillis
	for _, canDrop := range passes {
		if !isOverLimit() {
			return false
		}
		for _, num := range rt.oldestDroppableRuns(onlyWithOutput, canDrop, until) {
			if !isOverLimit() {
				return false
			}
			if !rt.dropRun(num) {
				return true
			}
		}
		until = math.MaxInt64
	}
	return false
}

// oldestDroppableRuns returns the finished runs that pass canDrop and ended no later than maxEndMillis, in order of end
// time. If onlyWithOutput is true, it ignores runs without output.
func (rt *retentionPass) oldestDroppableRuns(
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

// enforceRunsPerJob deletes each job's runs beyond the history_runs limit. It resumes at the job where the previous
// Retain command stopped, so that every job gets its turn. It reports whether work remains for another command.
func (rt *retentionPass) enforceRunsPerJob() (more bool) {
	s := rt.s
	var names []string
	s.overfullJobs.Ascend(s.RetainCursor, func(name string, _ struct{}) bool {
		names = append(names, name)
		return len(names) <= maxDropsPerRound
	})
	scanned := 0
	for _, name := range names {
		s.RetainCursor = name
		if scanned >= maxScansPerRound {
			return false
		}
		nums, n := rt.runsBeyondPerJobLimit(name)
		scanned += n
		for _, num := range nums {
			if !rt.dropRun(num) {
				return true
			}
		}
	}
	if len(names) <= maxDropsPerRound {
		s.RetainCursor = "" // all jobs are done, so the next round starts with the first
	}
	return false
}

// runsBeyondPerJobLimit returns the runs to delete so that the job fits its history_runs limit, oldest first. Runs from
// the last hour are too young to delete. scanned is the number of runs examined.
func (rt *retentionPass) runsBeyondPerJobLimit(name string) (nums []uint64, scanned int) {
	j, ok := rt.s.jobs.Get(name)
	if !ok || len(j.Runs) <= rt.s.limits.Runs {
		rt.s.overfullJobs.Delete(name)
		return nil, 1
	}
	excess := len(j.Runs) - rt.s.limits.Runs
	for _, num := range j.Runs {
		r, ok := rt.s.runs.Get(num)
		scanned++
		if len(nums) == excess || !ok {
			break
		}
		// Stop at the first young run, because later runs are younger still. A run that a wrong clock dated in the
		// future does not stop the scan.
		if r.ClaimedMillis > rt.now-minRunAgeMillis && r.ClaimedMillis <= rt.a.env.Millis {
			break
		}
		if rt.canExpireRun(r) {
			nums = append(nums, num)
		}
	}
	return nums, scanned
}

// enforceMaxRunAge deletes runs that are older than history_age, and reports whether work remains for another Retain
// command.
func (rt *retentionPass) enforceMaxRunAge() (more bool) {
	for _, num := range rt.oldestDroppableRuns(false, rt.canExpireRun, rt.now-rt.s.limits.AgeMillis-1) {
		if !rt.dropRun(num) {
			return true
		}
	}
	return false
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

// removeRun removes run number num from j.Runs. gen is the state's current copy-on-write generation.
func (j *job) removeRun(num, gen uint64) {
	// Views may share j.Runs, so copy it once per generation before changing an element. The run is usually near the
	// start, so close the gap by moving the earlier elements.
	if i := slices.Index(j.Runs, num); i >= 0 {
		if i > 0 && j.runsGen != gen {
			j.Runs = slices.Clone(j.Runs)
			j.runsGen = gen
		}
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

// pruneIdempotencyKeys deletes the idempotency keys of manual runs once they are older than a day.
func (s *state) pruneIdempotencyKeys(millis int64) {
	for range maxDropsPerRound {
		oldest, ok := s.startKeysByTime.Min()
		if !ok || oldest.millis >= millis-idempotencyKeyTTLMillis {
			return
		}
		s.startKeysByTime.Delete(oldest)
		s.startKeys.Delete(oldest.id)
	}
}

// pruneRemovedJobs deletes jobs that were removed from the configuration and have no runs left. A job is kept for
// removedJobTTLSeconds after its last scheduled time, and while it has planned starts.
func (s *state) pruneRemovedJobs(tick int64) {
	var names []string
	s.removedJobs.Scan(func(name string, _ struct{}) bool {
		j, ok := s.jobs.Get(name)
		expired := !ok || j.HighWaterMark < tick-removedJobTTLSeconds
		if expired && len(s.planned.pendingOfJob(name)) == 0 {
			names = append(names, name)
		}
		return true
	})
	for _, name := range names {
		s.deleteOpenFailures(name)
		s.jobs.Delete(name)
		s.removedJobs.Delete(name)
	}
}

func (c *LoseSegments) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil { // only the current leader asks the members for their segments
		return refusal
	}
	if len(c.Segments) == 0 || c.Round != a.s.LastLossRound+1 {
		return Done{}
	}
	a.s.LastLossRound = c.Round
	lost := make([]outlog.SegmentInfo, len(c.Segments))
	for i, segment := range c.Segments {
		lost[i] = outlog.SegmentInfo{No: segment.No, Last: segment.Last, Gen: segment.Gen}
	}
	storeName := "output"
	if c.Feed {
		storeName = "the change feed"
	}
	a.effects.markSegmentsLost(c.Feed, lost)
	// The change feed needs a new event after it loses segments, and this event serves that purpose too.
	a.emitEvent(saltpeter.Event{Type: saltpeter.EventNodeChanged, Actor: a.env.Actor,
		Text: fmt.Sprintf("%d segments of %s are on no node any more", len(lost), storeName)})
	return Done{}
}

func (c *CompactOutput) apply(a *applier) any {
	a.effects.compactOutput(c.From, c.To)
	return Done{}
}
