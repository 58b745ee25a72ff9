package fsm

import (
	"fmt"
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// Minimum ages for retention. The limits on age and number of runs never delete a run that is younger than
// minRunAgeMillis, or than minAssumedRunAgeMillis if it has an assumed result. Only the hard limits on the totals do.
const (
	minRunAgeMillis        = 3600 * 1000
	minAssumedRunAgeMillis = 24 * 3600 * 1000
	startKeyTTLMillis      = 24 * 3600 * 1000
	restoreDraftTTLMillis  = 3600 * 1000 // counted from the last part received
	// removedJobTTLSeconds is how long a removed job keeps its high-water mark. If the job is added again, no tick is
	// repeated unless the clock went back by more than this.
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
	if s.follows(CodeRules5) {
		s.DiskLimit = c.Disk
	}
	s.endDelayIfDue(now)
	s.pruneWindows(now)
	s.pruneStartKeys(now)
	s.pruneRemovedJobs(now / 1000)
	if s.restoreDraft != nil && s.restoreDraft.lastPartMillis < now-restoreDraftTTLMillis {
		// The client has abandoned the restore, and its parts may be as large as the rest of the state.
		a.dropRestoreDraft()
	}
	if c.Feed > 0 && s.follows(CodeRules3) {
		a.effects.trimFeed(c.Feed)
	}
	round := retentionRound{a: a, s: s, now: now, outputLimit: s.outputLimitFor(c)}
	round.result.More = round.enforceTotals() || round.enforceRunsPerJob() || round.enforceAge()
	if c.Round != 0 {
		s.LastRetain = lastRetain{Round: c.Round, Retained: round.result}
	}
	return round.result
}

// maxClockStepMillis is the most that the retention clock moves in one retention check by the leader. Checks happen
// every few seconds, so the clock catches up quickly after a long shutdown. But if the wall clock jumps ahead by a
// month, history is lost in steps of minutes, which leaves time to notice.
const maxClockStepMillis = 10 * 60 * 1000

// overfullIntervalMillis is how long a job may exceed history_runs before a retention round is due.
const overfullIntervalMillis = 60 * 1000

// outputLimitFor returns how many bytes of output may remain after the retention round c.
func (s *state) outputLimitFor(c *Retain) int64 {
	limit := s.activeLimits.Output
	overrides := c.Output < limit || s.activeLimits.ByDisk
	if c.Output > 0 && s.follows(CodeRules3) && overrides {
		limit = c.Output
	}
	return limit
}

// OutputByDisk reports whether large disks may raise output_total, which is the case if no configuration file sets it.
func (v *View) OutputByDisk() bool { return v.s.activeLimits.ByDisk }

// OutputBytes returns how many bytes count against output_total.
func (v *View) OutputBytes() int64 { return int64(v.s.outputBytes) }

// RetainDue reports whether the retention round next is worth proposing at millis. Each round costs a log entry, so
// while no total is exceeded and no job has too many runs, a round is due only every ten minutes (maxClockStepMillis).
func (v *View) RetainDue(millis int64, next *Retain) bool {
	s := v.s
	elapsed := millis - s.RetentionClock
	switch {
	case s.LastRetain.Retained.More, s.exceedsRunTotals(), int64(s.outputBytes) > s.outputLimitFor(next):
		return true
	case next.Disk.differsFrom(s.DiskLimit), !next.Doubt && s.delayEndMillis() != 0 && millis >= s.delayEndMillis():
		return true
	case next.Doubt: // the retention clock does not advance
		return s.overfullJobs.Len() > 0
	default:
		overfullDue := elapsed >= overfullIntervalMillis && s.overfullJobs.Len() > 0
		return elapsed < 0 || elapsed >= maxClockStepMillis || overfullDue
	}
}

// advanceRetentionClock moves the retention clock toward millis, and returns the time that this round uses to compute
// ages. The clock does not move if the proposer's clock is suspect. Nor does it move if the previous round left work to
// do, because consecutive rounds count as one check.
func (s *state) advanceRetentionClock(millis int64, clockSuspect bool) int64 {
	if clockSuspect || s.LastRetain.Retained.More {
		return min(millis, s.RetentionClock)
	}
	if s.RetentionClock == 0 {
		s.RetentionClock = millis
	} else {
		// The clock can also move backward, because the previous proposer's clock may have been ahead.
		s.RetentionClock = min(max(millis, s.RetentionClock-maxClockStepMillis), s.RetentionClock+maxClockStepMillis)
	}
	return min(millis, s.RetentionClock)
}

// retentionRound holds the working state of one Retain command.
type retentionRound struct {
	a      *applier
	s      *state
	now    int64 // ms
	result Retained

	outputLimit    int64 // bytes of output that may remain
	trimmedTargets int   // number of targets whose output was deleted
}

// dropRun deletes a run, and reports whether this round may delete more.
func (rt *retentionRound) dropRun(num uint64) bool {
	r, _ := rt.s.runs.Get(num)
	rt.result.Runs++
	rt.result.Targets += int(r.numTargets())
	if !rt.canExpire(r) {
		rt.result.Early++
		rt.s.DroppedEarly++
	}
	rt.a.dropRun(r)
	return rt.result.Targets < maxDropsPerRound && rt.result.Runs < maxDropsPerRound
}

// canExpire reports whether the limits on age and number of runs may delete r.
func (rt *retentionRound) canExpire(r *run) bool {
	age := rt.now - r.EndedMillis
	mayGetLateResult := r.assumedCount != 0 && age < minAssumedRunAgeMillis
	return age >= minRunAgeMillis && !mayGetLateResult && !rt.s.isDeletedLast(r) && !rt.mustKeep(r)
}

// mustKeep reports whether r must be kept regardless of any limit. That is the case if it is unfinished, has a
// reconnected target or awaits a retry. It is also the case if its tick is above the job's high-water mark after
// PullMarks, because the tick would then be claimed again.
func (rt *retentionRound) mustKeep(r *run) bool {
	j, ok := rt.s.jobs.Get(r.Job)
	tickIsAhead := ok && r.Tick > j.HighWaterMark
	return !r.State.Final() || r.Backs > 0 || r.awaitsRetry() || tickIsAhead
}

// exceedsRunTotals reports whether the history exceeds history_targets or the limit on the total number of runs.
func (s *state) exceedsRunTotals() bool {
	return s.targetCount+s.emptyRuns > s.limits.Targets || s.runs.Len() > s.limits.AllRuns
}

func (rt *retentionRound) exceedsOutputTotal() bool { return int64(rt.s.outputBytes) > rt.outputLimit }

// enforceTotals enforces the hard limits, and reports whether another round is needed. Before Rules4, excess output is
// freed by deleting the oldest runs that have output. Since Rules4 only the output is deleted.
func (rt *retentionRound) enforceTotals() (more bool) {
	if rt.s.follows(CodeRules5) {
		return rt.enforceTotal(false, rt.s.exceedsRunTotals) || rt.dropOutputNewestLast()
	}
	if rt.s.follows(CodeRules4) {
		return rt.enforceTotal(false, rt.s.exceedsRunTotals) ||
			rt.trimToFairShares(nothingReserved, rt.s.isDeletedLast, func(*run) bool { return false })
	}
	return rt.enforceTotal(false, rt.s.exceedsRunTotals) || rt.enforceTotal(true, rt.exceedsOutputTotal)
}

// enforceTotal deletes runs, oldest first, until exceeded returns false. It starts with the runs that canExpire allows,
// continues with younger runs, and deletes each job's newest success and failure last. It never deletes a run that
// mustKeep protects. It reports whether another round is needed.
func (rt *retentionRound) enforceTotal(withOutput bool, exceeded func() bool) (more bool) {
	passes := [...]func(*run) bool{
		rt.canExpire,
		func(r *run) bool { return !rt.s.isDeletedLast(r) && !rt.mustKeep(r) },
		func(r *run) bool { return !rt.mustKeep(r) },
	}
	until := rt.now - minRunAgeMillis
	for _, canDrop := range passes {
		if !exceeded() {
			return false
		}
		for _, num := range rt.oldestRuns(withOutput, canDrop, until) {
			if !exceeded() {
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

// oldestRuns returns the finished runs for which canDrop is true, in order of end time. It stops at the first run that
// ended after until. If withOutput is true, it only considers runs with output.
func (rt *retentionRound) oldestRuns(withOutput bool, canDrop func(*run) bool, until int64) []uint64 {
	var nums []uint64
	scanned := 0
	rt.s.runs.scanByEnd(withOutput, func(r *run) bool {
		if r.EndedMillis > until {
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

// enforceRunsPerJob enforces history_runs, and reports whether another round is needed. It resumes at the job where the
// previous round stopped, so that every job gets its turn.
func (rt *retentionRound) enforceRunsPerJob() (more bool) {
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
		nums, n := rt.excessRuns(name)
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

// excessRuns returns the job's runs beyond history_runs that can be deleted, oldest first, and how many runs it
// scanned. It stops at the first run that was claimed within the last hour, because that run and all later ones are too
// young. It does not stop at a run that a wrong clock claimed in the future.
func (rt *retentionRound) excessRuns(name string) (nums []uint64, scanned int) {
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
		if r.ClaimedMillis > rt.now-minRunAgeMillis && r.ClaimedMillis <= rt.a.env.Millis {
			break
		}
		if rt.canExpire(r) {
			nums = append(nums, num)
		}
	}
	return nums, scanned
}

// enforceAge deletes runs that are older than history_age, and reports whether another round is needed.
func (rt *retentionRound) enforceAge() (more bool) {
	for _, num := range rt.oldestRuns(false, rt.canExpire, rt.now-rt.s.limits.AgeMillis-1) {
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
	if j := s.mutJob(r.Job); j != nil {
		j.removeRun(r.Num, s.gen)
		j.outputBytes -= r.outputSize()
		s.trackRemovedJob(j)
	}
}

// removeRun removes a run from j.Runs, which views may share. The run is usually near the start of the list, so the
// elements before it are shifted rather than those after it.
func (j *job) removeRun(num, gen uint64) {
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

// pruneStartKeys deletes idempotency keys that are older than a day.
func (s *state) pruneStartKeys(millis int64) {
	for range maxDropsPerRound {
		oldest, ok := s.startKeysByTime.Min()
		if !ok || oldest.millis >= millis-startKeyTTLMillis {
			return
		}
		s.startKeysByTime.Delete(oldest)
		s.startKeys.Delete(oldest.id)
	}
}

// pruneRemovedJobs deletes inactive jobs without runs, removedJobTTLSeconds after their last tick.
func (s *state) pruneRemovedJobs(tick int64) {
	var names []string
	s.removedJobs.Scan(func(name string, _ struct{}) bool {
		if j, ok := s.jobs.Get(name); !ok || j.HighWaterMark < tick-removedJobTTLSeconds {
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
	if refusal := a.checkTerm(); refusal != nil { // only the current leader asks the members for their segments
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
	a.effects.compact(c.From, c.To)
	return Done{}
}
