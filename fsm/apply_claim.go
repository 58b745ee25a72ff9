package fsm

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"

	"github.com/syscollective/saltpeter"
)

// These constants limit each job's history of skips, which is counted in series of consecutive skipped ticks. A job
// keeps:
//
//   - its newest minSkipSeriesPerJob series, however old
//   - all series of the last hour, up to maxRecentSkipSeries (a 1.5 s command that is due every second creates 1,800)
//   - since the Rules4 upgrade, all series within history_age, up to the job's share of totalSkipSeriesBudget
const (
	totalSkipSeriesBudget = 1_000_000
	maxSkipSeriesPerJob   = 10_000 // cap on one job's share: a month with one series every five minutes
	minSkipSeriesPerJob   = 100
	maxRecentSkipSeries   = 4000
)

func (c *ClaimRuns) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	a.s.clampFutureWindowCancellations(a.env.Tick() * 1000)
	result := ClaimRunsResult{Results: make([]saltpeter.ClaimResult, len(c.Claims))}
	a.catchingUp = make(map[string]bool)
	for i := range c.Claims {
		result.Results[i] = a.applyClaim(&c.Claims[i])
	}
	return result
}

// applyClaim decides whether a scheduled time (tick) becomes a run or is skipped. It uses only the replicated state.
func (a *applier) applyClaim(claim *saltpeter.Claim) saltpeter.ClaimResult {
	s := a.s
	current, ok := s.jobs.Get(claim.Job)
	if !ok || !current.Active || current.Digest != claim.Digest {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimStale}
	}
	if res, ok := s.previousClaimResult(current, claim.Tick); ok {
		// The tick's run was claimed earlier, by a clock that was ahead.
		if claim.Tick > current.HighWaterMark && claim.Tick <= a.env.Tick() {
			s.mutableJob(claim.Job).HighWaterMark = claim.Tick
		}
		return res
	}
	lastTick, count := claim.Tick, uint64(1)
	if a.s.isLeaderSuppliedSkipReason(claim.Skip) { // only a skip can cover more than one tick
		lastTick = max(claim.Tick, claim.Last)
		count = min(max(claim.Count, 1), uint64(lastTick-claim.Tick)+1)
	}
	if lastTick > a.env.Tick() {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimEarly}
	}
	j := s.mutableJob(claim.Job)
	previousTick := j.HighWaterMark
	j.HighWaterMark = lastTick
	a.s.pruneSkips(j, a.env.Tick())
	def := s.definitionByDigest(j.Digest).job
	a.catchingUp[j.Name] = a.catchingUp[j.Name] || claim.Cause == saltpeter.CauseMisfire
	if skip := a.checkScheduledRunCanStart(j, def, claim, lastTick); skip.Reason != 0 {
		if skip.Reason == saltpeter.SkipOverlap && a.overlapCountsAsMissedStart(j, claim, previousTick) {
			detail := fmt.Sprintf(a.s.wordingForClusterVersion(missedThenOverlapFormat), skip.Detail)
			skip = saltpeter.Skip{Reason: saltpeter.SkipMissed, Detail: detail}
		}
		skip.First = claim.Tick
		skip.Last = lastTick
		skip.Count = count
		a.alertOnMissedStart(j, &skip)
		a.recordSkip(j, skip)
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimSkipped, Skip: skip.Reason}
	}
	r := a.newRun(j, def, claim.Tick)
	r.Tick = claim.Tick
	r.Cause = claim.Cause
	r.Actor = a.env.Actor
	r.Origin = a.env.Origin
	a.registerNewRun(j, r)
	return saltpeter.ClaimResult{Outcome: saltpeter.ClaimRun, Run: r.Num, RunID: r.ID}
}

// previousClaimResult returns the decision that was already made for a scheduled time (tick) of j: a run or a skip. It
// returns false if there is no decision yet.
func (s *state) previousClaimResult(j *job, tick int64) (saltpeter.ClaimResult, bool) {
	if tick <= 0 {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimDecided}, true
	}
	if r := s.runForScheduledTime(j, tick); r != nil {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimRun, Run: r.Num, RunID: r.ID}, true
	}
	if tick > j.HighWaterMark {
		return saltpeter.ClaimResult{}, false
	}
	for _, skip := range slices.Backward(j.skipHistory()) {
		if skip.First <= tick && tick <= skip.Last {
			return saltpeter.ClaimResult{Outcome: saltpeter.ClaimSkipped, Skip: skip.Reason}, true
		}
	}
	return saltpeter.ClaimResult{Outcome: saltpeter.ClaimDecided}, true
}

// isLeaderSuppliedSkipReason reports whether the leader may give this reason for skipping a run. Some reasons, such as
// a missed start, are known only to the leader's scheduler. The state machine works out all other reasons itself.
func (s *state) isLeaderSuppliedSkipReason(reason saltpeter.SkipReason) bool {
	return isMissedStart(reason) || (reason == saltpeter.SkipChanged && s.rulesActive(CodeRules3))
}

// isMissedStart reports whether reason means that a job should have started but did not. Skips that users configured,
// such as maintenance, don't count.
func isMissedStart(reason saltpeter.SkipReason) bool {
	return reason == saltpeter.SkipMissed || reason == saltpeter.SkipNoLauncher
}

// runForScheduledTime returns j's run for the given scheduled time (tick), or nil.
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

// rebuildFutureRunIndex recomputes j.futureTicks, the list of runs that are ahead of j's schedule (j.HighWaterMark).
//
// The list is normally empty. A clock that is ahead creates runs too early. Those runs enter the list when a PullMarks
// command rewinds the schedule.
func (s *state) rebuildFutureRunIndex(j *job) {
	j.futureTicks = nil
	// Start above 0, which is the tick of manual runs.
	s.runs.eachRunInTickRange(j.Runs, max(j.HighWaterMark, 0)+1, math.MaxInt64, func(r *run) bool {
		j.futureTicks = append(j.futureTicks, scheduledRunRef{r.Tick, r.Num})
		return true
	})
	sortByTick(j.futureTicks)
}

func sortByTick(list []scheduledRunRef) {
	slices.SortFunc(list, func(a, b scheduledRunRef) int { return cmp.Compare(a.tick, b.tick) })
}

// checkScheduledRunCanStart decides whether j must skip the scheduled times from c.Tick through lastTick. It returns a
// Skip with the reason, or the zero Skip if a run can start.
func (a *applier) checkScheduledRunCanStart(
	j *job, def *saltpeter.Job, c *saltpeter.Claim, lastTick int64,
) saltpeter.Skip {
	// The claim may carry a skip reason from the leader. A window that covers all the ticks takes precedence, because
	// the job would not have run anyway.
	w := a.s.windows.findBlockingWindow(j.Name, j.Group, func(w *saltpeter.Window) bool {
		if a.s.isLeaderSuppliedSkipReason(c.Skip) {
			return w.ActiveAt(c.Tick*1000) && w.ActiveAt(lastTick*1000)
		}
		return windowBlocksScheduledRun(w, c.Tick, a.env.Millis)
	})
	switch {
	case w != nil:
		return newSkipForWindow(w)
	case c.Skip != saltpeter.SkipMissed && a.s.isInShadowMode(j.Group):
		// Shadow mode also takes precedence over a missing launcher.
		return saltpeter.Skip{Reason: saltpeter.SkipShadow}
	case a.s.isLeaderSuppliedSkipReason(c.Skip):
		return saltpeter.Skip{Reason: c.Skip}
	}
	if blocker := a.s.findOverlapBlocker(j, def, nil, nil, a.env.Millis); blocker.runID != "" && !a.s.canQueue(j, def) {
		return a.s.newOverlapSkip(blocker)
	}
	if j.ActiveRuns > 0 && a.s.rulesActive(CodeRules1) && j.ActiveRuns >= a.s.activeRunLimit(j) {
		return a.s.newOverlapSkip(overlapBlocker{runID: a.s.newestActiveRunID(j)})
	}
	return saltpeter.Skip{}
}

// newSkipForWindow returns the record of a start that is skipped because of w, a maintenance window or pause. The
// caller fills in the skipped times.
func newSkipForWindow(w *saltpeter.Window) saltpeter.Skip {
	if w.Pause {
		return saltpeter.Skip{Reason: saltpeter.SkipPaused, Detail: describeWindow(w)}
	}
	return saltpeter.Skip{Reason: saltpeter.SkipMaintenance, Detail: describeWindow(w)}
}

// isInShadowMode reports whether another scheduler still starts the group's jobs. This cluster then creates no runs for
// them, so nothing overlaps, fails or is logged. It only records skips, which show when the jobs would have run.
func (s *state) isInShadowMode(group string) bool {
	return s.rulesActive(CodeRules2) && s.revision.Settings.IsGroupInShadowMode(group)
}

// overlapCountsAsMissedStart reports whether to record an overlapping start as "missed" rather than as "overlap".
//
// After a scheduling delay, several overdue starts of a job arrive together and collide. If the job normally finishes
// within its interval, the delay is the real cause, so the result is true. The interval is the time from previousTick
// to c.Tick.
func (a *applier) overlapCountsAsMissedStart(j *job, c *saltpeter.Claim, previousTick int64) bool {
	if !a.s.rulesActive(CodeRules1) || !a.catchingUp[j.Name] {
		return false
	}
	last, ok := a.s.runs.Get(j.StatusRun)
	return !ok || last.EndedMillis-last.ClaimedMillis < (c.Tick-previousTick)*1000
}

// newestActiveRunID returns the ID of j's newest active run, or "" if it has none.
func (s *state) newestActiveRunID(j *job) (id string) {
	s.activeRuns.Descend(jobRunKey{j.Name, math.MaxUint64}, func(key jobRunKey) bool {
		if r, ok := s.runs.Get(key.num); ok && key.job == j.Name {
			id = r.ID
		}
		return false
	})
	return id
}

func describeWindow(w *saltpeter.Window) string {
	kind := "maintenance"
	if w.Pause {
		kind = "pause"
	}
	if w.File {
		return kind + " of the configuration files"
	}
	text := fmt.Sprintf("%s of %s", kind, w.Scope)
	if w.Name != "" {
		text += " " + strconv.Quote(w.Name)
	}
	if w.Actor != "" {
		text += " by " + w.Actor
	}
	if w.Reason != "" {
		text += " (" + w.Reason + ")"
	}
	return text
}

// skipHistory returns the record of the job's skipped starts, oldest first. One entry can cover several consecutive
// scheduled times.
func (j *job) skipHistory() []saltpeter.Skip {
	if j.lastSkip.Count == 0 {
		return nil
	}
	return append(slices.Clip(j.skips), j.lastSkip)
}

// maxSkipHistoryEntries returns the maximum length of a job's history of skipped runs. A history may grow longer in
// order to keep the last hour's entries.
func (s *state) maxSkipHistoryEntries() int {
	if !s.rulesActive(CodeRules4) {
		return minSkipSeriesPerJob
	}
	return min(max(totalSkipSeriesBudget/max(len(s.revision.Jobs), 1), minSkipSeriesPerJob), maxSkipSeriesPerJob)
}

// pruneSkips deletes the oldest entries of j's history of skipped runs, to make room for one more entry. The now
// argument is in Unix seconds.
func (s *state) pruneSkips(j *job, now int64) {
	limit := s.maxSkipHistoryEntries()
	for n := len(j.skips) + 1; n >= minSkipSeriesPerJob; n-- {
		lastTick := j.skips[0].Last
		keepAsRecent := lastTick >= now-minRunAgeMillis/1000
		keepAsHistory := n < limit && lastTick >= now-s.limits.AgeMillis/1000
		if n < max(maxRecentSkipSeries, limit) && (keepAsRecent || keepAsHistory) {
			return
		}
		j.skips = j.skips[1:]
	}
}

// recordSkip records scheduled times (ticks) that get no run. Consecutive skips with the same reason are merged into
// one entry.
func (a *applier) recordSkip(j *job, skip saltpeter.Skip) {
	j.SkippedTicks += skip.Count
	if skip.Reason == saltpeter.SkipOverlap {
		blocker := skip.Detail
		if a.s.rulesActive(CodeRules3) {
			blocker = skip.BlockingRunID()
		}
		a.emitEvent(saltpeter.Event{
			Type: saltpeter.EventOverlap, Job: j.Name, Group: j.Group, Run: blocker, Text: blocker,
		})
	}
	// Before Rules1, skips with different details were merged, and the last detail was kept.
	sameDetail := !a.s.rulesActive(CodeRules1) || j.lastSkip.Detail == skip.Detail
	if !sameDetail && a.s.rulesActive(CodeRules3) && skip.Reason == saltpeter.SkipOverlap {
		sameDetail = j.lastSkip.BlockingRunID() == skip.BlockingRunID()
	}
	if j.SkipSeriesOpen && j.lastSkip.Reason == skip.Reason && sameDetail {
		j.lastSkip.Last = skip.Last
		j.lastSkip.Detail = skip.Detail
		j.lastSkip.BlockingRun = skip.BlockingRun
		j.lastSkip.Count += skip.Count
		return
	}
	if j.lastSkip.Count > 0 {
		j.skips = append(j.skips, j.lastSkip)
	}
	j.lastSkip, j.SkipSeriesOpen = skip, true
	if skip.Reason != saltpeter.SkipOverlap {
		a.emitEvent(saltpeter.Event{
			Type:  saltpeter.EventSkipped,
			Job:   j.Name,
			Group: j.Group,
			State: skip.Reason.String(),
			Text:  skip.Detail,
			Code:  int(skip.First),
		})
	}
}

// recordUnscheduledSkip records a skipped start that did not come from j's schedule. The due argument is when the start
// should have happened, in Unix seconds. The skip gets its own entry in the history, and is never merged with the skips
// before or after it.
func (a *applier) recordUnscheduledSkip(j *job, skip saltpeter.Skip, due int64) {
	a.s.pruneSkips(j, a.env.Tick())
	skip.First = due
	skip.Last = due
	skip.Count = 1
	j.SkipSeriesOpen = false
	a.recordSkip(j, skip)
	j.SkipSeriesOpen = false
}

// newRun returns a new run of j, which the caller must add to the state with registerNewRun. The run's ID is derived
// from the Unix time idSecond.
func (a *applier) newRun(j *job, def *saltpeter.Job, idSecond int64) *run {
	s := a.s
	s.LastRun++
	settings := &s.revision.Settings
	return &run{gen: s.gen, Run: saltpeter.Run{
		Num: s.LastRun, ID: s.unusedRunID(j.Name, idSecond), Job: j.Name, Group: def.Group, Digest: j.Digest,
		ClaimedMillis: a.env.Millis, Term: a.term,
		HeartbeatMillis: settings.Heartbeat.Milliseconds(), LostAfterMillis: settings.LostAfter.Milliseconds(),
	}}
}

// unusedRunID returns a free run ID, made of the job's name and a Unix time in seconds. It tries the given second
// first, and then later ones. The IDs of planned starts count as taken.
func (s *state) unusedRunID(job string, second int64) string {
	// A job that starts more than once per second uses up IDs far into the future, so search in doubling steps.
	idAt := func(offset int) string { return formatRunID(job, second+int64(offset)) }
	isFree := func(offset int) bool {
		id := idAt(offset)
		_, isPlanned := s.planned.byID.Get(id)
		return !isPlanned && s.runs.findByID(id) == nil
	}
	span := 0
	for !isFree(span) {
		span = max(2*span, 1)
	}
	return idAt(sort.Search(span, isFree))
}

func formatRunID(job string, second int64) string {
	var buf [96]byte
	return string(strconv.AppendInt(append(append(buf[:0], job...), '_'), second, 10))
}

// registerNewRun adds a new run to the replicated state.
func (a *applier) registerNewRun(j *job, r *run) {
	s := a.s
	s.runs.add(r)
	s.unfinished.Set(r.Num, struct{}{})
	s.trackActiveRun(r)
	s.addDefinitionRef(r.Digest, +1)
	a.cancelSupersededRetries(j, r)
	j.Runs = append(j.Runs, r.Num)
	j.ActiveRuns++
	j.SkipSeriesOpen = false
	if s.rulesActive(CodeRules5) && s.isRequestedAsFullRun(r) && r.retryNumber() == 0 {
		j.SucceededDeps = nil // all of the job's dependencies must succeed again
	}
	if len(j.Runs) > s.limits.Runs {
		s.overfullJobs.Set(j.Name, struct{}{})
	}
	a.markRunChanged(r.Num)
	a.emitRunEvent(r, saltpeter.Event{Type: saltpeter.EventRunClaimed, Actor: r.Actor})
	a.killReplacedRunsAtCreation(r)
}

// howToEndMaintenance returns a hint that tells the user how to end the maintenance window w.
func howToEndMaintenance(w *saltpeter.Window) string {
	if w.File {
		return "remove it from saltpeter_maintenance in the configuration files"
	}
	switch w.Scope {
	case saltpeter.ScopeGroup:
		return "lift it: spctl maintenance off --group " + w.Name
	case saltpeter.ScopeJob:
		return "lift it: spctl maintenance off --job " + w.Name
	default:
		return "lift it: spctl maintenance off --all"
	}
}
