package scheduler

import (
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

const (
	// onTimeTolerance is how late a tick may be claimed and still count as on time, regardless of the job's
	// misfire_grace.
	onTimeTolerance = 2 * time.Second
	// maxHighWaterMarkLead is the tolerance for a job's high-water mark, its last handled scheduled time. If the mark
	// is further in the future than this, a wrong clock must have set it.
	maxHighWaterMarkLead = 5 * time.Second

	// maxClaimsPerPlan is the maximum number of claims that are proposed together. The remaining ticks go into the next
	// plan.
	maxClaimsPerPlan = 20_000
	// maxSkippedTicksPerPlan is the maximum number of ticks that one plan skips. The remaining ticks go into the next
	// plan.
	maxSkippedTicksPerPlan = 1_000_000
)

// tickPlanner computes which scheduled times (ticks) are due. It reads no clock, starts no goroutines and changes only
// its own state. Its cost depends on the number of due ticks, not on the number of jobs.
//
// A tick counts as handled as soon as a claim for it is planned. If the claim is rejected, applyClaimResults undoes
// this.
type tickPlanner struct {
	jobs       map[string]*jobScheduleState
	heap       heap[*jobScheduleState]
	nextRank   int
	generation uint64
}

func newTickPlanner() *tickPlanner { return &tickPlanner{jobs: make(map[string]*jobScheduleState)} }

// planDueClaims returns the claims for the scheduled times that are due. A claim is a request to run or skip a job at
// such a time. If hasLauncher is false, nothing can run, so all claims are skips.
func (p *tickPlanner) planDueClaims(now time.Time, hasLauncher bool) []saltpeter.Claim {
	if !hasLauncher {
		return p.planClaims(now, saltpeter.SkipNoLauncher)
	}
	return p.planClaims(now, noForcedSkip)
}

// noForcedSkip tells planClaims to skip only those scheduled times that are too old to run.
const noForcedSkip saltpeter.SkipReason = 0

// planClaims returns claims (requests to run or skip a job) for the scheduled times that are due, oldest first. To skip
// all of those times, pass the reason as forcedSkip. Otherwise pass noForcedSkip.
//
// The caller must report the results to applyClaimResults, and then call planClaims again for any remaining claims.
func (p *tickPlanner) planClaims(now time.Time, forcedSkip saltpeter.SkipReason) []saltpeter.Claim {
	var claims []saltpeter.Claim
	skipsLeft := maxSkippedTicksPerPlan
	for len(claims) < maxClaimsPerPlan && skipsLeft > 0 {
		j, ok := p.heap.peek()
		if !ok || time.Unix(j.nextTick, 0).After(now) {
			return claims
		}

		// A claim either runs one tick or skips a range of ticks.
		claim := saltpeter.Claim{Job: j.name, Digest: j.digest, Tick: j.nextTick}
		cutoff := j.missedTickCutoff(now)
		requeue := false
		switch {
		case j.nextTick <= cutoff:
			claim.Skip = saltpeter.SkipMissed
			j.addSkippedTicksToClaim(&claim, cutoff, skipsLeft)
		case forcedSkip != noForcedSkip:
			claim.Skip = forcedSkip
			j.addSkippedTicksToClaim(&claim, now.Unix(), skipsLeft)
		default:
			claim.Cause = saltpeter.CauseTick
			if now.Sub(time.Unix(j.nextTick, 0)) > onTimeTolerance {
				claim.Cause = saltpeter.CauseMisfire
			}
			requeue = j.advanceToNextTick()
		}
		skipsLeft -= int(claim.Count)
		claims = append(claims, claim)

		// After a skip, the job stays out of the heap until applyClaimResults, because the skip may be rejected. That
		// happens if a leader with a wrong clock has already claimed the first tick of the range. Another claim would
		// then mark the whole range as handled, although the rest of it was neither run nor skipped.
		if requeue {
			p.heap.push(j)
		} else {
			p.heap.remove(j)
		}
	}
	return claims
}

// applyClaimResults updates the planner after its claims were accepted or rejected. It reports whether any claim was
// rejected and must be planned again. New runs are not started here; the scheduler learns of them through
// [Scheduler.NotifyStateChanged].
func (p *tickPlanner) applyClaimResults(
	view View, claims []saltpeter.Claim, results []saltpeter.ClaimResult, onBadSchedule func(job string, err error),
) (replan bool) {
	for i, result := range results {
		switch result.Outcome {
		case saltpeter.ClaimRun, saltpeter.ClaimSkipped:
			// After a series of skipped ticks, continue from the committed high-water mark.
			if claims[i].Count > 0 {
				p.reloadJob(view, claims[i].Job, onBadSchedule)
			}
		default:
			// The planner's copy of the job is out of date.
			p.reloadJob(view, claims[i].Job, onBadSchedule)
			replan = true
		}
	}
	return replan
}

// syncJobsFromView updates the planner from the active jobs in the given view. It returns the latest scheduled time
// that any job has handled (its high-water mark). An unchanged job costs only a comparison.
func (p *tickPlanner) syncJobsFromView(view View, onBadSchedule func(job string, err error)) (latest int64) {
	p.generation++
	view.Jobs("", func(status saltpeter.JobStatus) bool {
		latest = max(latest, status.Mark)
		p.loadJobIfChanged(status, onBadSchedule)
		return true
	})
	for name, j := range p.jobs {
		if j.generation != p.generation {
			p.removeJob(name, j)
		}
	}
	return latest
}

// reloadJob refreshes the planner's copy of one job from the replicated state. It enqueues the job again even if
// nothing has changed.
func (p *tickPlanner) reloadJob(view View, name string, onBadSchedule func(job string, err error)) {
	if status, ok := view.Job(name); ok {
		p.setJob(status, onBadSchedule)
	} else if j := p.jobs[name]; j != nil {
		p.removeJob(name, j)
	}
}

// loadJobIfChanged refreshes the planner's copy of a job if the job's definition or its last handled scheduled time
// (high-water mark) has changed.
func (p *tickPlanner) loadJobIfChanged(status saltpeter.JobStatus, onBadSchedule func(job string, err error)) {
	j := p.jobs[status.Job.Name]
	unchanged := j != nil && j.digest == status.Digest && j.mark == status.Mark
	if unchanged {
		j.generation = p.generation
		return
	}
	p.setJob(status, onBadSchedule)
}

func (p *tickPlanner) setJob(status saltpeter.JobStatus, onBadSchedule func(job string, err error)) {
	j := p.jobs[status.Job.Name]
	if j == nil {
		j = &jobScheduleState{name: status.Job.Name, rank: p.nextRank, heapIndex: notInHeap}
		p.nextRank++
		p.jobs[j.name] = j
	}
	j.generation = p.generation
	if j.digest != status.Digest || j.schedule == nil {
		j.schedule = cronexpr.CompileCached(&status.Job.Schedule)
		if err := j.schedule.Err(); err != nil {
			onBadSchedule(j.name, fmt.Errorf("compile schedule: %w", err))
		}
	}
	j.digest = status.Digest
	j.mark = status.Mark
	j.misfireGrace = status.Job.MisfireGrace
	p.queueJobByNextTick(j)
}

// queueJobByNextTick inserts or moves the job in the heap, ordered by its next unhandled scheduled time. A job with no
// such time is removed from the heap.
func (p *tickPlanner) queueJobByNextTick(j *jobScheduleState) {
	next, hasNext := j.schedule.NextUnix(j.mark)
	if hasNext {
		j.nextTick = next
		p.heap.push(j)
	} else {
		p.heap.remove(j)
	}
}

func (p *tickPlanner) removeJob(name string, j *jobScheduleState) {
	p.heap.remove(j)
	delete(p.jobs, name)
}

// nextDueTick returns the earliest scheduled time (tick) that has not been run or skipped, and the name of a job that
// is due then. The time may be in the past.
func (p *tickPlanner) nextDueTick() (tick int64, job string, ok bool) {
	j, ok := p.heap.peek()
	if !ok {
		return 0, "", false
	}
	return j.nextTick, j.name, true
}

// upcomingTicks returns the next scheduled time (tick) of each job that is due by horizonUnix, for the caller to
// prefetch. It leaves out jobs that it has returned within the last prefetchIntervalSeconds.
func (p *tickPlanner) upcomingTicks(nowUnix, horizonUnix int64) (ticks []*upcomingTick) {
	// Walk the heap as a tree. A job's children are never due before it, so the walk stops at jobs beyond the horizon.
	var visit func(i int)
	visit = func(i int) {
		if i >= len(p.heap.items) {
			return
		}
		j := p.heap.items[i]
		if j.nextTick > horizonUnix {
			return
		}

		intervalPassed := nowUnix >= j.lastPrefetch+prefetchIntervalSeconds
		clockWentBack := nowUnix < j.lastPrefetch
		if intervalPassed || clockWentBack {
			j.lastPrefetch = nowUnix
			ticks = append(ticks, &upcomingTick{digest: j.digest, tick: j.nextTick})
		}
		visit(2*i + 1) // left child
		visit(2*i + 2) // right child
	}
	visit(0)
	return ticks
}

// jobScheduleState is the planner's state for one active job.
type jobScheduleState struct {
	name         string
	digest       saltpeter.Digest
	schedule     *cronexpr.Schedule
	misfireGrace time.Duration // missed ticks are still run up to this age
	mark         int64         // high-water mark; all ticks up to and including it are decided
	nextTick     int64         // first tick after mark; valid only while the job is in the heap
	lastPrefetch int64         // Unix second in which upcomingTicks last returned the job
	rank         int           // breaks ties between jobs that are due in the same second
	generation   uint64        // generation of the last sync that saw the job
	heapIndex    int
}

func (j *jobScheduleState) less(other *jobScheduleState) bool {
	if j.nextTick != other.nextTick {
		return j.nextTick < other.nextTick
	}
	return j.rank < other.rank
}

func (j *jobScheduleState) heapIndexPtr() *int { return &j.heapIndex }

// advanceToNextTick marks the job's next scheduled time (tick) as handled, and computes the following one. It returns
// false if the schedule has no further times.
func (j *jobScheduleState) advanceToNextTick() (ok bool) {
	j.mark = j.nextTick
	j.nextTick, ok = j.schedule.NextUnix(j.mark)
	return ok
}

// missedTickCutoff returns the latest scheduled time that is too old to run, in Unix seconds. A scheduled time expires
// when its age reaches the job's misfire_grace setting. However, a delay of up to onTimeTolerance is always allowed.
func (j *jobScheduleState) missedTickCutoff(now time.Time) int64 {
	if j.misfireGrace <= onTimeTolerance {
		return ceilUnix(now.Add(-onTimeTolerance)) - 1
	}
	return now.Add(-j.misfireGrace).Unix()
}

// addSkippedTicksToClaim extends a claim so that it skips the job's scheduled times (ticks) up to and including
// lastUnix. It stops early once the claim covers maxTicks ticks.
func (j *jobScheduleState) addSkippedTicksToClaim(claim *saltpeter.Claim, lastUnix int64, maxTicks int) {
	hasNext := true
	for hasNext && j.nextTick <= lastUnix && claim.Count < uint64(maxTicks) {
		claim.Last = j.nextTick
		claim.Count++
		hasNext = j.advanceToNextTick()
	}
}

// ceilUnix returns t in Unix seconds, rounded up.
func ceilUnix(t time.Time) int64 {
	if t.Nanosecond() > 0 {
		return t.Unix() + 1
	}
	return t.Unix()
}
