package scheduler

import (
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// The planner decides which jobs are due. A tick is a scheduled time of a job, in Unix seconds. A claim is a request to
// run or skip a tick. A job's high-water mark is the time up to which all of its ticks have been handled.
//
// The planner keeps the jobs in a heap, ordered by their first tick after the mark. Its cost therefore depends on the
// number of due ticks, not on the number of jobs.

const (
	// onTimeTolerance is how late a job may be started and still count as on time. It applies even if the job's
	// misfire_grace setting is shorter.
	onTimeTolerance = 2 * time.Second
	// maxHighWaterMarkLead is how far in the future a job's HighWaterMark may be. That field holds the last scheduled
	// time at which the job ran or was skipped. A value beyond this limit must have come from a wrong clock.
	maxHighWaterMarkLead = 5 * time.Second

	// maxClaimsPerPlan limits how many claims are proposed at once. Any further claims wait for the next round.
	maxClaimsPerPlan = 20_000
	// maxSkippedTicksPerPlan is the maximum number of scheduled times that one call of planClaims can skip. The next
	// call handles the rest.
	maxSkippedTicksPerPlan = 1_000_000
)

// tickPlanner computes which scheduled runs are due. It never reads the clock or starts goroutines, and it changes only
// its own state.
type tickPlanner struct {
	jobs       map[string]*jobScheduleState
	heap       heap[*jobScheduleState]
	nextRank   int    // rank for the next job that is added
	generation uint64 // number of calls to syncJobsFromView
}

func newTickPlanner() *tickPlanner { return &tickPlanner{jobs: make(map[string]*jobScheduleState)} }

// planDueClaims returns claims for the scheduled times that are due. A claim asks the cluster to run or skip a job at
// such a time. If hasLauncher is false, nothing can run, so every claim asks to skip the job.
func (p *tickPlanner) planDueClaims(now time.Time, hasLauncher bool) []model.Claim {
	if !hasLauncher {
		return p.planClaims(now, model.SkipNoLauncher)
	}
	return p.planClaims(now, noForcedSkip)
}

// noForcedSkip tells planClaims to schedule jobs normally, instead of skipping every run. It is a value for the
// forcedSkip argument. A run that is too far overdue is still skipped.
const noForcedSkip model.SkipReason = 0

// planClaims returns claims for the scheduled times that are due, oldest first. A claim is a request to run or skip a
// job. The method also advances each job's schedule past those times.
//
// To skip all of the due times, pass the reason as forcedSkip. Otherwise pass noForcedSkip.
//
// More claims may remain after one call. The caller must pass the outcome of the claims to applyClaimResults, and then
// call planClaims again.
func (p *tickPlanner) planClaims(now time.Time, forcedSkip model.SkipReason) []model.Claim {
	var claims []model.Claim
	skipsLeft := maxSkippedTicksPerPlan
	for len(claims) < maxClaimsPerPlan && skipsLeft > 0 {
		j, ok := p.heap.peek()
		if !ok || time.Unix(j.nextTick, 0).After(now) {
			return claims
		}

		// A claim either runs one tick or skips a range of ticks.
		claim := model.Claim{Job: j.name, Digest: j.digest, Tick: j.nextTick}
		cutoff := j.missedTickCutoff(now)
		if j.replaces {
			cutoff = j.extendCutoffToReplacedTicks(cutoff, now)
		}
		staysInHeap := false
		switch {
		case j.nextTick <= cutoff:
			claim.Skip = model.SkipMissed
			j.addSkippedTicksToClaim(&claim, cutoff, skipsLeft)
		case forcedSkip != noForcedSkip:
			claim.Skip = forcedSkip
			j.addSkippedTicksToClaim(&claim, now.Unix(), skipsLeft)
		default:
			claim.Cause = model.CauseTick
			if isOverdue(j.nextTick, now) {
				claim.Cause = model.CauseMisfire
			}
			staysInHeap = j.advanceToNextTick()
		}
		skipsLeft -= int(claim.Count) // Count is 0 unless the claim is a skip
		claims = append(claims, claim)

		// After a skip, the job leaves the heap until applyClaimResults. The skip is rejected if a leader with a wrong
		// clock has already claimed its first tick. A later claim for the job would then move the mark past the other
		// ticks of the skip, although they were neither run nor skipped.
		if staysInHeap {
			p.heap.push(j) // j is already in the heap, so this only moves it
		} else {
			p.heap.remove(j)
		}
	}
	return claims
}

// applyClaimResults updates the planner with the cluster's answers to its claims. A claim asks to run or skip a job at
// a scheduled time. results[i] answers claims[i]. If any claim was rejected, replan is true and the caller must plan
// again.
//
// The method starts no runs. The scheduler learns of new runs through [Scheduler.NotifyStateChanged].
func (p *tickPlanner) applyClaimResults(
	view View, claims []model.Claim, results []model.ClaimResult, onBadSchedule func(job string, err error),
) (replan bool) {
	for i, result := range results {
		switch result.Outcome {
		case model.ClaimRun, model.ClaimSkipped:
			// planClaims took the job out of the heap if it skipped a range of ticks. Put it back.
			if claims[i].Count > 0 {
				p.reloadJob(view, claims[i].Job, onBadSchedule)
			}
		default:
			// The claim was rejected, but planClaims has already counted its ticks as handled. Reloading undoes that.
			p.reloadJob(view, claims[i].Job, onBadSchedule)
			replan = true
		}
	}
	return replan
}

// syncJobsFromView updates the planner's jobs to match the active jobs in the given view. It reloads only the jobs that
// have changed.
//
// It returns the highest JobStatus.DecidedThrough of all jobs. Mark is the Unix time up to which a job's schedule has
// been handled.
func (p *tickPlanner) syncJobsFromView(view View, onBadSchedule func(job string, err error)) (highestMark int64) {
	p.generation++
	const fromFirstJob = ""
	view.Jobs(fromFirstJob, func(status model.JobStatus) bool {
		highestMark = max(highestMark, status.DecidedThrough)
		p.loadJobIfChanged(status, onBadSchedule)
		return true
	})

	// Remove the jobs that were not in the view.
	for name, j := range p.jobs {
		if j.generation != p.generation {
			p.removeJob(name, j)
		}
	}
	return highestMark
}

// reloadJob refreshes the planner's copy of one job from the replicated state. Unlike loadJobIfChanged, it schedules
// the job again even if nothing has changed.
func (p *tickPlanner) reloadJob(view View, name string, onBadSchedule func(job string, err error)) {
	if status, ok := view.Job(name); ok {
		p.setJob(status, onBadSchedule)
	} else if j := p.jobs[name]; j != nil {
		p.removeJob(name, j)
	}
}

// loadJobIfChanged refreshes the planner's copy of a job if the job's definition or status.Mark has changed. Mark is
// the time up to which the job's schedule has been processed.
func (p *tickPlanner) loadJobIfChanged(status model.JobStatus, onBadSchedule func(job string, err error)) {
	j := p.jobs[status.Job.Name]
	unchanged := j != nil && j.digest == status.Digest && j.mark == status.DecidedThrough
	if unchanged {
		j.generation = p.generation
		return
	}
	p.setJob(status, onBadSchedule)
}

// setJob adds or updates the planner's copy of a job, and schedules the job.
func (p *tickPlanner) setJob(status model.JobStatus, onBadSchedule func(job string, err error)) {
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
	j.mark = status.DecidedThrough
	j.misfireGrace = status.Job.MisfireGrace
	j.replaces = status.Job.OverlapAction == model.QueueReplace
	p.queueJobByNextTick(j)
}

// queueJobByNextTick computes the job's next scheduled time, and updates the job's position in the heap. If there is no
// next time, it removes the job from the heap.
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

// nextDueTick returns the earliest scheduled time that has not been handled yet, and the name of a job that is due at
// that time. The time may be in the past.
func (p *tickPlanner) nextDueTick() (tick int64, job string, ok bool) {
	j, ok := p.heap.peek()
	if !ok {
		return 0, "", false
	}
	return j.nextTick, j.name, true
}

// takeTicksToPrefetch returns the next scheduled time of each job that is due by horizonUnix, so that the caller can
// prepare for those runs. It returns each job at most once every prefetchIntervalSeconds.
func (p *tickPlanner) takeTicksToPrefetch(nowUnix, horizonUnix int64) (ticks []*upcomingTick) {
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
	digest       model.Digest
	schedule     *cronexpr.Schedule
	misfireGrace time.Duration // missed ticks are still run up to this age
	replaces     bool          // a start kills the job's earlier commands
	mark         int64         // high-water mark; all ticks up to and including it are handled
	nextTick     int64         // first tick after mark; valid only while the job is in the heap
	lastPrefetch int64         // Unix second in which takeTicksToPrefetch last returned the job
	rank         int           // breaks ties between jobs that are due in the same second
	generation   uint64        // value of tickPlanner.generation when the job was last seen
	heapIndex    int
}

func (j *jobScheduleState) less(other *jobScheduleState) bool {
	if j.nextTick != other.nextTick {
		return j.nextTick < other.nextTick
	}
	return j.rank < other.rank
}

func (j *jobScheduleState) heapIndexPtr() *int { return &j.heapIndex }

// advanceToNextTick moves j.mark and j.nextTick forward by one scheduled time. It returns false if the schedule has no
// further times.
func (j *jobScheduleState) advanceToNextTick() (ok bool) {
	j.mark = j.nextTick
	j.nextTick, ok = j.schedule.NextUnix(j.mark)
	return ok
}

// missedTickCutoff returns the latest scheduled time that is now too late to run, in Unix seconds. A job may start late
// by its misfire_grace setting or by onTimeTolerance, whichever is longer.
func (j *jobScheduleState) missedTickCutoff(now time.Time) int64 {
	if j.misfireGrace <= onTimeTolerance {
		// A tick that is exactly onTimeTolerance old still runs, so return the last whole second before that.
		return ceilUnix(now.Add(-onTimeTolerance)) - 1
	}
	// A tick that is exactly misfireGrace old is missed.
	return now.Add(-j.misfireGrace).Unix()
}

// extendCutoffToReplacedTicks moves the cutoff past each overdue tick whose next tick is due as well. That one would
// kill its commands at once, so only the newest is worth starting.
func (j *jobScheduleState) extendCutoffToReplacedTicks(cutoff int64, now time.Time) int64 {
	tick, ok := j.nextTick, true
	if tick <= cutoff {
		tick, ok = j.schedule.NextUnix(cutoff)
	}
	for ok && isOverdue(tick, now) {
		next, hasNext := j.schedule.NextUnix(tick)
		if !hasNext || next > now.Unix() {
			break
		}
		cutoff, tick = tick, next
	}
	return cutoff
}

func isOverdue(tick int64, now time.Time) bool { return now.Sub(time.Unix(tick, 0)) > onTimeTolerance }

// addSkippedTicksToClaim adds the job's next scheduled times to the given claim, and marks them as handled. The claim
// is a request to record those times as skipped.
//
// The method adds times up to and including lastUnix. It stops early if claim.Count reaches maxTicks.
func (j *jobScheduleState) addSkippedTicksToClaim(claim *model.Claim, lastUnix int64, maxTicks int) {
	hasNext := true
	for hasNext && j.nextTick <= lastUnix && claim.Count < uint64(maxTicks) {
		claim.LastTick = j.nextTick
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
