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
	// maxHighWaterMarkLead is how far in the future a job's last handled tick may be. A later one must have come from a
	// wrong clock.
	maxHighWaterMarkLead = 5 * time.Second

	// maxClaimsPerPlan is the maximum number of claims that are proposed together. The remaining ticks go into the next
	// plan.
	maxClaimsPerPlan = 20_000
	// maxSkippedTicksPerPlan is the maximum number of ticks that one plan skips. The remaining ticks go into the next
	// plan.
	maxSkippedTicksPerPlan = 1_000_000
)

// plannedJob is the planner's state for one active job.
type plannedJob struct {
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

func (j *plannedJob) less(other *plannedJob) bool {
	return j.nextTick < other.nextTick || (j.nextTick == other.nextTick && j.rank < other.rank)
}

func (j *plannedJob) indexPtr() *int { return &j.heapIndex }

// advanceToNextTick marks the job's next tick as handled and computes the tick after it. It returns false if there is
// none.
func (j *plannedJob) advanceToNextTick() (ok bool) {
	j.mark = j.nextTick
	j.nextTick, ok = j.schedule.NextUnix(j.mark)
	return ok
}

// planner computes which scheduled times (ticks) are due. It reads no clock, starts no goroutines and changes only its
// own state. It treats a tick as handled as soon as it plans a claim for it, and applyResults corrects this if the
// claim is rejected.
//
// The cost of a plan depends only on the number of ticks that are due, not on the total number of jobs.
type planner struct {
	jobs       map[string]*plannedJob
	heap       heap[*plannedJob]
	nextRank   int
	generation uint64
}

func newPlanner() *planner { return &planner{jobs: make(map[string]*plannedJob)} }

// sync updates the planner from the active jobs in view, and returns the latest high-water mark of any job. An
// unchanged job costs only a comparison.
func (p *planner) sync(view View, onBadSchedule func(job string, err error)) (latest int64) {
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
func (p *planner) reloadJob(view View, name string, onBadSchedule func(job string, err error)) {
	if status, ok := view.Job(name); ok {
		p.setJob(status, onBadSchedule)
	} else if j := p.jobs[name]; j != nil {
		p.removeJob(name, j)
	}
}

// loadJobIfChanged refreshes the planner's copy of a job, unless the job's definition and high-water mark are
// unchanged.
func (p *planner) loadJobIfChanged(status saltpeter.JobStatus, onBadSchedule func(job string, err error)) {
	if j := p.jobs[status.Job.Name]; j != nil && j.digest == status.Digest && j.mark == status.Mark {
		j.generation = p.generation
		return
	}
	p.setJob(status, onBadSchedule)
}

func (p *planner) setJob(status saltpeter.JobStatus, onBadSchedule func(job string, err error)) {
	j := p.jobs[status.Job.Name]
	if j == nil {
		j = &plannedJob{name: status.Job.Name, rank: p.nextRank, heapIndex: -1}
		p.nextRank++
		p.jobs[j.name] = j
	}
	j.generation = p.generation
	if j.digest != status.Digest || j.schedule == nil {
		j.schedule = cronexpr.Of(&status.Job.Schedule)
		if err := j.schedule.Err(); err != nil {
			onBadSchedule(j.name, fmt.Errorf("compile schedule: %w", err))
		}
	}
	j.digest = status.Digest
	j.mark = status.Mark
	j.misfireGrace = status.Job.MisfireGrace
	p.enqueue(j)
}

// enqueue positions j in the heap by its first tick after the high-water mark. It removes j if there is no such tick.
func (p *planner) enqueue(j *plannedJob) {
	next, hasNext := j.schedule.NextUnix(j.mark)
	if hasNext {
		j.nextTick = next
		p.heap.push(j)
	} else {
		p.heap.remove(j)
	}
}

func (p *planner) removeJob(name string, j *plannedJob) {
	p.heap.remove(j)
	delete(p.jobs, name)
}

// nextDue returns the earliest undecided tick of any job, and the name of a job that is due then. The tick may be in
// the past.
func (p *planner) nextDue() (tick int64, job string, ok bool) {
	j, ok := p.heap.peek()
	if !ok {
		return 0, "", false
	}
	return j.nextTick, j.name, true
}

// upcomingTicks returns the ticks to prepare for: the next tick of each job that is due by horizonUnix. It returns each
// job at most once per prefetchIntervalSeconds, and does not visit jobs that are due later. Both arguments are in Unix
// seconds.
func (p *planner) upcomingTicks(nowUnix, horizonUnix int64) (ticks []*upcomingTick) {
	var visit func(i int)
	visit = func(i int) {
		if i >= len(p.heap.items) || p.heap.items[i].nextTick > horizonUnix {
			return
		}
		if j := p.heap.items[i]; nowUnix >= j.lastPrefetch+prefetchIntervalSeconds || nowUnix < j.lastPrefetch {
			j.lastPrefetch = nowUnix
			ticks = append(ticks, &upcomingTick{digest: j.digest, tick: j.nextTick})
		}
		visit(2*i + 1)
		visit(2*i + 2)
	}
	visit(0)
	return ticks
}

// planDueClaims returns the claims for the ticks that are due by the given time. Without a launcher, the claims skip
// the ticks.
func (p *planner) planDueClaims(now time.Time, hasLauncher bool) []saltpeter.Claim {
	if !hasLauncher {
		return p.plan(now, saltpeter.SkipNoLauncher)
	}
	return p.plan(now, 0)
}

// plan returns up to maxClaimsPerPlan claims for the ticks that are due by the given time, in tick order. If skipReason
// is not 0, the claims skip the ticks instead of creating runs.
//
// After a claim that skips consecutive ticks, planning for that job pauses until applyResults has seen the result. The
// claim may be rejected, because a leader with a wrong clock may already have claimed its first tick. A later claim
// would then move the job's high-water mark past ticks that were never run or skipped.
func (p *planner) plan(now time.Time, skipReason saltpeter.SkipReason) []saltpeter.Claim {
	var claims []saltpeter.Claim
	skipped := 0
	for len(claims) < maxClaimsPerPlan && skipped < maxSkippedTicksPerPlan {
		j, ok := p.heap.peek()
		if !ok || time.Unix(j.nextTick, 0).After(now) {
			return claims
		}
		claim := saltpeter.Claim{Job: j.name, Digest: j.digest, Tick: j.nextTick}
		cutoff := j.missedTickCutoff(now)
		var hasNext bool
		switch {
		case j.nextTick <= cutoff:
			claim.Skip = saltpeter.SkipMissed
			j.extendSkipClaim(&claim, cutoff, maxSkippedTicksPerPlan-skipped)
		case skipReason != 0:
			claim.Skip = skipReason
			j.extendSkipClaim(&claim, now.Unix(), maxSkippedTicksPerPlan-skipped)
		default:
			claim.Cause = saltpeter.CauseTick
			if now.Sub(time.Unix(j.nextTick, 0)) > onTimeTolerance {
				claim.Cause = saltpeter.CauseMisfire
			}
			hasNext = j.advanceToNextTick()
		}
		skipped += int(claim.Count)
		claims = append(claims, claim)
		if hasNext {
			p.heap.push(j)
		} else {
			p.heap.remove(j)
		}
	}
	return claims
}

// missedTickCutoff returns the Unix second up to which the job's ticks count as missed at the given time. A tick is
// missed once it is as old as misfire_grace, but never while it is within onTimeTolerance.
func (j *plannedJob) missedTickCutoff(now time.Time) int64 {
	if j.misfireGrace <= onTimeTolerance {
		return ceilUnix(now.Add(-onTimeTolerance)) - 1
	}
	return now.Add(-j.misfireGrace).Unix()
}

// ceilUnix returns t in Unix seconds, rounded up.
func ceilUnix(t time.Time) int64 {
	if t.Nanosecond() > 0 {
		return t.Unix() + 1
	}
	return t.Unix()
}

// extendSkipClaim makes a claim skip the job's ticks up to and including the time lastUnix. The claim covers at most
// maxTicks ticks.
func (j *plannedJob) extendSkipClaim(claim *saltpeter.Claim, lastUnix int64, maxTicks int) {
	hasNext := true
	for hasNext && j.nextTick <= lastUnix && claim.Count < uint64(maxTicks) {
		claim.Last = j.nextTick
		claim.Count++
		hasNext = j.advanceToNextTick()
	}
}

// applyResults corrects the planner with the results of claims, and reports whether a claim was rejected and must be
// planned again. It does not start the new runs; the scheduler learns of them through [Scheduler.Changed].
func (p *planner) applyResults(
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
