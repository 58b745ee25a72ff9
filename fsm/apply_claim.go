package fsm

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// The leader's scheduler proposes a claim for each tick of a job. A tick is a scheduled time, in Unix seconds. Applying
// the claim decides the tick: it either becomes a run, or is recorded as a skip with a reason. A tick is due once
// a.env.Tick(), the time of the command being applied, has reached it.
//
// A job's high-water mark is the newest tick that has been decided. A claim at or below the mark only gets the earlier
// decision back, so no tick runs twice.

// apply handles the claims in order, and returns one result for each.
func (c *ClaimRuns) apply(a *applier) any {
	// If a clock was ahead when a window was canceled, the window would go on blocking ticks. Repair that first.
	a.s.clampFutureWindowCancellations(a.env.Tick() * 1000)

	result := ClaimRunsResult{Results: make([]model.ClaimResult, len(c.Claims))}
	a.jobsWithBacklog = make(map[string]bool)
	for i := range c.Claims {
		result.Results[i] = a.applyClaim(&c.Claims[i])
	}
	return result
}

// applyClaim handles the scheduler's request to start a job for a scheduled time. It decides whether to run the job or
// skip it, using only the replicated state.
func (a *applier) applyClaim(claim *model.Claim) model.ClaimResult {
	s := a.s
	current, ok := s.jobs.Get(claim.Job)
	if !ok || !current.Active || current.Digest != claim.Digest {
		return model.ClaimResult{Outcome: model.ClaimStale}
	}

	if result, decided := s.previousClaimResult(current, claim.Tick); decided {
		// A tick above the mark can already have a run, if a clock was once ahead. Move the mark once the tick is due.
		if claim.Tick > current.HighWaterMark && claim.Tick <= a.env.Tick() {
			s.mutableJob(claim.Job).HighWaterMark = claim.Tick
		}
		return result
	}

	lastTick, tickCount := s.ticksCoveredByClaim(claim)
	if lastTick > a.env.Tick() {
		return model.ClaimResult{Outcome: model.ClaimEarly}
	}

	// The claim is accepted. From here on, it ends as either a skip or a run.
	j := s.mutableJob(claim.Job)
	previousTick := j.HighWaterMark
	j.HighWaterMark = lastTick
	s.pruneSkips(j, a.env.Tick())
	if claim.Cause == model.CauseMisfire {
		// The tick is overdue. overlapCountsAsMissedStart checks this flag, also for the command's later claims.
		a.jobsWithBacklog[j.Name] = true
	}

	if claim.DelayedRun != 0 && s.recordsBacklog() {
		a.markRunsDelayed(j, claim)
	}

	def := s.definitionByDigest(j.Digest).job
	if skip := a.checkScheduledRunCanStart(j, def, claim, lastTick); skip.Reason != 0 {
		if skip.Reason == model.SkipOverlap && a.overlapCountsAsMissedStart(j, claim, previousTick) {
			detail := fmt.Sprintf(s.wordingForClusterVersion(missedThenOverlapFormat), skip.Detail)
			skip = model.Skip{Reason: model.SkipMissed, Detail: detail}
		}
		skip.First = claim.Tick
		skip.Last = lastTick
		skip.Count = tickCount
		a.alertOnMissedStart(j, &skip)
		a.recordSkip(j, skip)
		return model.ClaimResult{Outcome: model.ClaimSkipped, Skip: skip.Reason}
	}

	r := a.newRun(j, def, claim.Tick)
	r.Tick = claim.Tick
	r.Cause = claim.Cause
	r.Actor = a.env.Actor
	r.Origin = a.env.Origin
	a.registerNewRun(j, r)
	return model.ClaimResult{Outcome: model.ClaimRun, Run: r.Num, RunID: r.ID}
}

// ticksCoveredByClaim returns the last scheduled time in the given claim, and the number of scheduled times. A claim is
// a request to run or skip a job. Only a request to skip can cover several scheduled times.
func (s *state) ticksCoveredByClaim(claim *model.Claim) (lastTick int64, count uint64) {
	if !s.isLeaderSuppliedSkipReason(claim.Skip) {
		return claim.Tick, 1
	}
	lastTick = max(claim.Tick, claim.LastTick)
	maxCount := uint64(lastTick-claim.Tick) + 1 // a job has at most one tick per second
	count = max(claim.Count, 1)
	return lastTick, min(count, maxCount)
}

// previousClaimResult returns what the cluster has already decided for job j at the given scheduled time, such as to
// run or skip it. decided is false if there is no decision yet.
func (s *state) previousClaimResult(j *job, tick int64) (result model.ClaimResult, decided bool) {
	if tick <= 0 { // not a valid tick, so it must never get a run
		return model.ClaimResult{Outcome: model.ClaimAlreadyDecided}, true
	}
	if r := s.runForScheduledTime(j, tick); r != nil {
		return model.ClaimResult{Outcome: model.ClaimRun, Run: r.Num, RunID: r.ID}, true
	}
	if tick > j.HighWaterMark {
		return model.ClaimResult{}, false
	}

	for _, skip := range slices.Backward(j.skipHistory()) {
		if skip.First <= tick && tick <= skip.Last {
			return model.ClaimResult{Outcome: model.ClaimSkipped, Skip: skip.Reason}, true
		}
	}
	// The tick has passed, but the history doesn't say what became of it.
	return model.ClaimResult{Outcome: model.ClaimAlreadyDecided}, true
}

// isLeaderSuppliedSkipReason reports whether the leader may give this reason for skipping a run. The leader supplies
// only the reasons that the state machine can't work out itself, such as a missed start.
func (s *state) isLeaderSuppliedSkipReason(reason model.SkipReason) bool {
	return isMissedStart(reason) || (reason == model.SkipChanged && s.rulesActive(recordsSkipsOfChanges)) ||
		(reason == model.SkipOverload && s.recordsBacklog()) ||
		(reason == model.SkipRecovered && s.recordsSkipsOfRecovery())
}

// isMissedStart reports whether reason means that a job should have started but did not. Skips that users configured,
// such as maintenance, don't count.
func isMissedStart(reason model.SkipReason) bool {
	return reason == model.SkipMissed || reason == model.SkipNoLauncher
}

// checkScheduledRunCanStart returns the reason why a scheduled run must be skipped, or the zero Skip if the run can
// start. The answer applies to every scheduled time from claim.Tick through lastTick.
func (a *applier) checkScheduledRunCanStart(
	j *job, def *model.Job, claim *model.Claim, lastTick int64,
) model.Skip {
	s := a.s
	leaderAsksToSkip := s.isLeaderSuppliedSkipReason(claim.Skip)

	// Check for maintenance or a pause first. If it covers all the ticks, it overrides the leader's reason for
	// skipping, because the job would not have run anyway.
	blocksClaim := func(w *model.Window) bool {
		if leaderAsksToSkip {
			return w.ActiveAt(claim.Tick*1000) && w.ActiveAt(lastTick*1000)
		}
		return windowBlocksScheduledRun(w, claim.Tick, a.env.Millis)
	}
	obstacles := s.findObstacles(j, model.CauseTick, blocksClaim)
	if obstacles.window != nil {
		return newSkipForWindow(obstacles.window)
	}
	// Shadow mode overrides the leader's reason too, except for a missed start.
	if claim.Skip != model.SkipMissed && obstacles.shadow {
		return model.Skip{Reason: model.SkipShadow}
	}
	if leaderAsksToSkip {
		return model.Skip{Reason: claim.Skip}
	}

	// Skip if an earlier run is still active, and the new run may neither overlap it nor queue behind it.
	var allMachines []string // an empty list stands for all machines that the job matches
	var noIgnoredRun *run
	blocker := s.findOverlapBlocker(j, def, allMachines, noIgnoredRun, a.env.Millis)
	if blocker.runID != "" && !s.canQueueBehind(blocker, j, def) {
		return s.newOverlapSkip(blocker)
	}
	// Even a job that may overlap has a limit on its active runs.
	if j.ActiveRuns > 0 && s.rulesActive(limitsActiveRuns) && j.ActiveRuns >= s.activeRunLimit(j) {
		return s.newOverlapSkip(overlapBlocker{runID: s.newestActiveRunID(j)})
	}
	return model.Skip{}
}

// newSkipForWindow returns a Skip for a job that was blocked by the given maintenance window or pause. The caller must
// fill in the scheduled times that were skipped.
func newSkipForWindow(w *model.Window) model.Skip {
	if w.Pause {
		return model.Skip{Reason: model.SkipPaused, Detail: describeWindow(w)}
	}
	return model.Skip{Reason: model.SkipMaintenance, Detail: describeWindow(w)}
}

// isInShadowMode reports whether another scheduler still starts the group's jobs, as during a migration. This cluster
// then creates no runs for those jobs. It only records a skip each time a job would have run.
func (s *state) isInShadowMode(group string) bool {
	return s.rulesActive(allowsShadowMode) && s.revision.Settings.IsGroupInShadowMode(group)
}

// overlapCountsAsMissedStart decides how to record a start that was skipped because an earlier run was still active. It
// returns true if the overlap is the scheduler's fault, in which case the start is recorded as "missed". A late
// scheduler causes such overlaps by submitting several overdue starts at once.
func (a *applier) overlapCountsAsMissedStart(j *job, claim *model.Claim, previousTick int64) bool {
	if !a.s.rulesActive(blamesOverlapsOnBacklog) || !a.jobsWithBacklog[j.Name] {
		return false
	}
	// StatusRun is the finished run that is shown as the job's status. It tells how long the job takes.
	statusRun, ok := a.s.runs.Get(j.StatusRun)
	if !ok {
		return true
	}

	// A result that had to wait for a leader makes its run look longer than it was.
	if a.s.rulesActive(excusesOverlapsInOutages) && statusRun.EndedMillis > claim.Tick*1000 {
		return true
	}

	// A job that takes longer than the interval between its ticks would have overlapped anyway.
	durationMillis := statusRun.EndedMillis - statusRun.ClaimedMillis
	intervalMillis := (claim.Tick - previousTick) * 1000
	return durationMillis < intervalMillis
}

// newestActiveRunID returns the ID of j's newest active run, or "" if it has none.
func (s *state) newestActiveRunID(j *job) (id string) {
	// The index is sorted by job and run number, so only the first entry that Descend visits can be the answer.
	treeOfSet(s.activeRuns).Descend(jobRunKey{job: j.Name, num: math.MaxUint64}, func(key jobRunKey) bool {
		r, ok := s.runs.Get(key.num)
		if ok && key.job == j.Name {
			id = r.ID
		}
		return false
	})
	return id
}

// runForScheduledTime returns the job's run for the given scheduled time (in Unix seconds), or nil if there is none.
func (s *state) runForScheduledTime(j *job, tick int64) (found *run) {
	// A tick beyond the high-water mark can have a run too: a clock was ahead, and PullMarks then lowered the mark.
	if tick > j.HighWaterMark {
		i, ok := slices.BinarySearchFunc(j.futureTicks, tick, func(c scheduledRunRef, tick int64) int {
			return cmp.Compare(c.tick, tick)
		})
		if !ok {
			return nil
		}
		r, _ := s.runs.Get(j.futureTicks[i].run)
		return r
	}

	s.runs.eachRunInTickRange(j.Runs, tick, tick, func(r *run) bool {
		found = r
		return false
	})
	return found
}

// apply rewinds the jobs' schedules after a clock was set too far ahead. Each job's HighWaterMark is the latest
// scheduled time that the job has handled. Any mark after c.To is moved back to c.To.
func (c *PullMarks) apply(a *applier) any {
	var ahead []string
	a.s.jobs.Scan(func(name string, j *job) bool {
		if j.HighWaterMark > c.RewindToUnix {
			ahead = append(ahead, name)
		}
		return true
	})

	for _, name := range ahead {
		j := a.s.mutableJob(name)
		j.HighWaterMark = c.RewindToUnix
		j.SkipSeriesOpen = false // ticks that are claimed again start a new series of skips
		a.s.rebuildFutureRunIndex(j)
	}
	if len(ahead) > 0 {
		a.changed.NeedsReplan = true // the leader must plan its schedule again
	}
	return Done{}
}

// rebuildFutureRunIndex recomputes j.futureTicks, the list of runs whose scheduled time is later than j.HighWaterMark.
// Such runs exist only if a clock was too far ahead, and the PullMarks command then rewound the schedule.
func (s *state) rebuildFutureRunIndex(j *job) {
	j.futureTicks = nil
	firstTick := max(j.HighWaterMark, 0) + 1 // leaves out manual runs, whose tick is 0
	s.runs.eachRunInTickRange(j.Runs, firstTick, math.MaxInt64, func(r *run) bool {
		j.futureTicks = append(j.futureTicks, scheduledRunRef{tick: r.Tick, run: r.Num})
		return true
	})
	sortByTick(j.futureTicks)
}

func sortByTick(list []scheduledRunRef) {
	slices.SortFunc(list, func(a, b scheduledRunRef) int { return cmp.Compare(a.tick, b.tick) })
}
