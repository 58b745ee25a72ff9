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

// These constants limit how many series of skipped ticks a job keeps. It always keeps the last minSkipSeries. It also
// keeps all series of the last hour, up to maxRecentSkipSeries: a 1.5 s command that is due every second creates 1,800
// per hour. Since Rules4, series are kept for history_age, up to the job's share of totalSkipSeries.
const (
	totalSkipSeries     = 1_000_000
	maxSkipSeriesShare  = 10_000 // cap on one job's share: a month with one series every five minutes
	minSkipSeries       = 100
	maxRecentSkipSeries = 4000
)

func (c *ClaimRuns) apply(a *applier) any {
	if refusal := a.checkTerm(); refusal != nil {
		return refusal
	}
	a.s.fixFutureCancellations(a.env.Tick() * 1000)
	result := Claimed{Results: make([]saltpeter.ClaimResult, len(c.Claims))}
	a.catchingUp = make(map[string]bool)
	for i := range c.Claims {
		result.Results[i] = a.applyClaim(&c.Claims[i])
	}
	return result
}

// applyClaim decides, from the replicated state alone, whether a tick becomes a run or is skipped.
func (a *applier) applyClaim(claim *saltpeter.Claim) saltpeter.ClaimResult {
	s := a.s
	current, ok := s.jobs.Get(claim.Job)
	if !ok || !current.Active || current.Digest != claim.Digest {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimStale}
	}
	if res, ok := s.previousDecision(current, claim.Tick); ok {
		// The tick's run was claimed earlier, by a clock that was ahead.
		if claim.Tick > current.HighWaterMark && claim.Tick <= a.env.Tick() {
			s.mutJob(claim.Job).HighWaterMark = claim.Tick
		}
		return res
	}
	lastTick, count := claim.Tick, uint64(1)
	if a.s.isPlannerSkip(claim.Skip) { // only a skip can cover more than one tick
		lastTick = max(claim.Tick, claim.Last)
		count = min(max(claim.Count, 1), uint64(lastTick-claim.Tick)+1)
	}
	if lastTick > a.env.Tick() {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimEarly}
	}
	j := s.mutJob(claim.Job)
	previousTick := j.HighWaterMark
	j.HighWaterMark = lastTick
	a.s.pruneSkips(j, a.env.Tick())
	def := s.definition(j.Digest).job
	a.catchingUp[j.Name] = a.catchingUp[j.Name] || claim.Cause == saltpeter.CauseMisfire
	if reason, detail := a.claimSkipReason(j, def, claim, lastTick); reason != 0 {
		if reason == saltpeter.SkipOverlap && a.overlapCountsAsMissed(j, claim, previousTick) {
			reason = saltpeter.SkipMissed
			detail = fmt.Sprintf(a.s.wording(missedThenOverlapFormat), detail)
		}
		a.recordSkip(j, saltpeter.Skip{Reason: reason, First: claim.Tick, Last: lastTick, Count: count, Detail: detail})
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimSkipped, Skip: reason}
	}
	r := a.newRun(j, def, claim.Tick)
	r.Tick = claim.Tick
	r.Cause = claim.Cause
	r.Actor = a.env.Actor
	r.Origin = a.env.Origin
	a.beginRun(j, r)
	return saltpeter.ClaimResult{Outcome: saltpeter.ClaimRun, Run: r.Num, RunID: r.ID}
}

// previousDecision returns the result for a tick that was already decided, or false if the tick is still open.
func (s *state) previousDecision(j *job, tick int64) (saltpeter.ClaimResult, bool) {
	if tick <= 0 {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimDecided}, true
	}
	if r := s.runOfTick(j, tick); r != nil {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimRun, Run: r.Num, RunID: r.ID}, true
	}
	if tick > j.HighWaterMark {
		return saltpeter.ClaimResult{}, false
	}
	for _, skip := range slices.Backward(j.skipSeries()) {
		if skip.First <= tick && tick <= skip.Last {
			return saltpeter.ClaimResult{Outcome: saltpeter.ClaimSkipped, Skip: skip.Reason}, true
		}
	}
	return saltpeter.ClaimResult{Outcome: saltpeter.ClaimDecided}, true
}

// isPlannerSkip reports whether a claim may supply this skip reason, because only the leader's planner can know it. The
// state machine determines all other reasons itself.
func (s *state) isPlannerSkip(reason saltpeter.SkipReason) bool {
	return isMissedStart(reason) || (reason == saltpeter.SkipChanged && s.follows(CodeRules3))
}

// isMissedStart reports whether reason means that a job should have started but did not. Skips that users configured,
// such as maintenance, don't count.
func isMissedStart(reason saltpeter.SkipReason) bool {
	return reason == saltpeter.SkipMissed || reason == saltpeter.SkipNoLauncher
}

// runOfTick returns j's run for tick, or nil. A tick above the high-water mark normally has no run. The exception is a
// tick that a fast clock claimed before PullMarks lowered the mark; such ticks are in j.ticksAhead.
func (s *state) runOfTick(j *job, tick int64) (found *run) {
	if tick > j.HighWaterMark {
		i, ok := slices.BinarySearchFunc(j.ticksAhead, tick, func(c claimedTick, tick int64) int {
			return cmp.Compare(c.tick, tick)
		})
		if !ok {
			return nil
		}
		r, _ := s.runs.Get(j.ticksAhead[i].run)
		return r
	}
	s.runs.eachInTickRange(j.Runs, tick, tick, func(r *run) bool {
		found = r
		return false
	})
	return found
}

// rebuildTicksAhead recomputes j.ticksAhead, the ticks above the high-water mark that already have a run. There are
// none unless PullMarks has lowered the mark.
func (s *state) rebuildTicksAhead(j *job) {
	j.ticksAhead = nil
	// Start above 0, which is the tick of manual runs.
	s.runs.eachInTickRange(j.Runs, max(j.HighWaterMark, 0)+1, math.MaxInt64, func(r *run) bool {
		j.ticksAhead = append(j.ticksAhead, claimedTick{r.Tick, r.Num})
		return true
	})
	sortByTick(j.ticksAhead)
}

func sortByTick(list []claimedTick) {
	slices.SortFunc(list, func(a, b claimedTick) int { return cmp.Compare(a.tick, b.tick) })
}

// claimSkipReason returns why the ticks from c.Tick to lastTick get no run, with a detail text, or 0 if a run can
// start. A reason from the planner is used unless one maintenance window or pause covers all the ticks, because then
// they would not have run anyway.
func (a *applier) claimSkipReason(
	j *job, def *saltpeter.Job, c *saltpeter.Claim, lastTick int64,
) (saltpeter.SkipReason, string) {
	w := a.s.windows.findBlocking(j.Name, j.Group, func(w *saltpeter.Window) bool {
		if a.s.isPlannerSkip(c.Skip) {
			return w.ActiveAt(c.Tick*1000) && w.ActiveAt(lastTick*1000)
		}
		return windowBlocksTick(w, c.Tick, a.env.Millis)
	})
	switch {
	case w != nil && w.Pause:
		return saltpeter.SkipPaused, describeWindow(w)
	case w != nil:
		return saltpeter.SkipMaintenance, describeWindow(w)
	case c.Skip != saltpeter.SkipMissed && a.s.isShadowed(j.Group):
		// Shadow mode also takes precedence over a missing launcher.
		return saltpeter.SkipShadow, ""
	case a.s.isPlannerSkip(c.Skip):
		return c.Skip, ""
	}
	if blocker := a.s.overlapBlocker(j, def, nil, nil, a.env.Millis); blocker != "" && !a.s.canQueue(j, def) {
		return saltpeter.SkipOverlap, blocker
	}
	if j.ActiveRuns > 0 && a.s.follows(CodeRules1) && j.ActiveRuns >= a.s.activeRunLimit(j) {
		return saltpeter.SkipOverlap, a.s.newestActiveRunID(j)
	}
	return 0, ""
}

// isShadowed reports whether group is in shadow mode, where another scheduler still starts its jobs. Such jobs get no
// runs, so nothing overlaps, fails or is logged. Their skipped ticks show when they would have run.
func (s *state) isShadowed(group string) bool {
	return s.follows(CodeRules2) && s.revision.Settings.Shadows(group)
}

// overlapCountsAsMissed reports whether a late tick that overlaps an active run should be recorded as missed instead.
// That is the case if the job's runs normally end before the next tick, so the overlap only happened because the tick
// was not claimed in time. previousTick is the last tick that was decided.
func (a *applier) overlapCountsAsMissed(j *job, c *saltpeter.Claim, previousTick int64) bool {
	if !a.s.follows(CodeRules1) || !a.catchingUp[j.Name] {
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

// skipSeries returns all of the job's series of skipped ticks, oldest first.
func (j *job) skipSeries() []saltpeter.Skip {
	if j.lastSkip.Count == 0 {
		return nil
	}
	return append(slices.Clip(j.skips), j.lastSkip)
}

// skipSeriesLimit returns how many series of skipped ticks a job keeps once they are older than an hour.
func (s *state) skipSeriesLimit() int {
	if !s.follows(CodeRules4) {
		return minSkipSeries
	}
	return min(max(totalSkipSeries/max(len(s.revision.Jobs), 1), minSkipSeries), maxSkipSeriesShare)
}

// pruneSkips deletes j's oldest series of skipped ticks, so that one more fits within the limits. now is in Unix
// seconds.
func (s *state) pruneSkips(j *job, now int64) {
	limit := s.skipSeriesLimit()
	for n := len(j.skips) + 1; n >= minSkipSeries; n-- {
		lastTick := j.skips[0].Last
		keepAsRecent := lastTick >= now-minRunAgeMillis/1000
		keepAsHistory := n < limit && lastTick >= now-s.limits.AgeMillis/1000
		if n < max(maxRecentSkipSeries, limit) && (keepAsRecent || keepAsHistory) {
			return
		}
		j.skips = j.skips[1:]
	}
}

// recordSkip records ticks that get no run. Consecutive skips with the same reason are merged into one series.
func (a *applier) recordSkip(j *job, skip saltpeter.Skip) {
	j.SkippedTicks += skip.Count
	a.notifyMissed(j, &skip)
	if skip.Reason == saltpeter.SkipOverlap {
		blocker := skip.Detail
		if a.s.follows(CodeRules3) {
			blocker = skip.Blocker()
		}
		a.emitEvent(saltpeter.Event{
			Type: saltpeter.EventOverlap, Job: j.Name, Group: j.Group, Run: blocker, Text: blocker,
		})
	}
	// Before Rules1, skips with different details were merged, and the last detail was kept.
	sameDetail := !a.s.follows(CodeRules1) || j.lastSkip.Detail == skip.Detail
	if !sameDetail && a.s.follows(CodeRules3) && skip.Reason == saltpeter.SkipOverlap {
		sameDetail = j.lastSkip.Blocker() == skip.Blocker()
	}
	if j.SkipSeriesOpen && j.lastSkip.Reason == skip.Reason && sameDetail {
		j.lastSkip.Last = skip.Last
		j.lastSkip.Detail = skip.Detail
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

// newRun returns a new run of j, which the caller must add to the state with beginRun. The run's ID is based on second,
// a Unix time.
func (a *applier) newRun(j *job, def *saltpeter.Job, second int64) *run {
	s := a.s
	s.LastRun++
	settings := &s.revision.Settings
	return &run{gen: s.gen, Run: saltpeter.Run{
		Num: s.LastRun, ID: s.unusedRunID(j.Name, second), Job: j.Name, Group: def.Group, Digest: j.Digest,
		ClaimedMillis: a.env.Millis, Term: a.term,
		HeartbeatMillis: settings.Heartbeat.Milliseconds(), LostAfterMillis: settings.LostAfter.Milliseconds(),
	}}
}

// unusedRunID returns the run ID for job at the given Unix second or, if that ID is taken, at the next free second. A
// job that starts more than once per second uses up IDs far into the future, so the search doubles its step.
func (s *state) unusedRunID(job string, second int64) string {
	idAt := func(offset int) string { return formatRunID(job, second+int64(offset)) }
	isFree := func(offset int) bool { return s.runs.findByID(idAt(offset)) == nil }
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

// beginRun adds a new run to the replicated state.
func (a *applier) beginRun(j *job, r *run) {
	s := a.s
	s.runs.add(r)
	s.unfinished.Set(r.Num, struct{}{})
	s.trackActiveRun(r)
	s.addDefinitionRef(r.Digest, +1)
	a.cancelSupersededRetries(j, r)
	j.Runs = append(j.Runs, r.Num)
	j.ActiveRuns++
	j.SkipSeriesOpen = false
	if s.follows(CodeRules5) && s.coversWholeJob(r) && r.retryNumber() == 0 {
		j.SucceededDeps = nil // all of the job's dependencies must succeed again
	}
	if len(j.Runs) > s.limits.Runs {
		s.overfullJobs.Set(j.Name, struct{}{})
	}
	a.markChanged(r.Num)
	a.emitRunEvent(r, saltpeter.Event{Type: saltpeter.EventRunClaimed, Actor: r.Actor})
	a.replaceAtClaim(r)
}

// endWindowHint returns a hint that explains to the user how to end w.
func endWindowHint(w *saltpeter.Window) string {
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
