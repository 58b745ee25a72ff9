package rig

import (
	"slices"
	"strings"
	"time"
)

// outageSlack is the extra time that a node may need to resume work after an outage, on a busy host.
const outageSlack = 20 * time.Second

// maxClaimDelay is how long after its tick a claim still counts as on time. A later claim counts as catching up.
const maxClaimDelay = 2 * time.Second

// checkTicks checks that each tick of the job has either exactly one run, or one recorded skip with a valid reason.
func (c *checker) checkTicks(job *Job) {
	runsByTick := make(map[int64]int)
	for _, run := range c.runs {
		if run.Job == job.Name && run.Scheduled != nil {
			runsByTick[run.Scheduled.Unix()]++
			isSingleTick := slices.Contains(job.SingleTicks, run.Scheduled.Unix())
			if isSingleTick && runsByTick[run.Scheduled.Unix()] > 1 {
				c.report("G2", *run.Scheduled, "run %s is not the only one for its tick", run.ID)
			}
			if !isSingleTick && !job.isDue(run.Scheduled.Unix()) {
				c.report("G2", *run.Scheduled, "run %s for a second at which %s is not due", run.ID, job.Name)
			}
		}
	}
	c.countDiscardedRuns(job.Name, runsByTick)
	if job.After != "" { // checkDependentRuns checks such jobs
		c.checkSkippedStarts(job, nil)
		return
	}
	skips := c.skipReasonsByTick(job)
	c.checkSkippedStarts(job, skips)
	for tick := c.history.JobsActiveAt.Unix() + 1; tick < c.finalWindow.startSent.Unix(); tick++ {
		if !job.isDue(tick) {
			continue
		}
		at := time.Unix(tick, 0)
		decisions := runsByTick[tick] + len(skips[tick])
		if c.history.skewAt(at) > 0 && runsByTick[tick] <= 1 {
			// docs/promises.md: "After the clock is corrected, a time can have both a skip and a run, but never two
			// runs."
			decisions = min(decisions, 1)
		}
		if decisions != 1 && (decisions > 1 || !c.decisionMayBeDiscarded(at)) {
			c.report("G2", at, "tick %d of %s has %d runs and the skips %v",
				tick, job.Name, runsByTick[tick], skips[tick])
		}
		if runsByTick[tick] > 0 && c.jobHadMaintenance(job.Name, at) {
			c.report("G5", at, "tick %d of %s has a run, within a maintenance", tick, job.Name)
		}
		for _, reason := range skips[tick] {
			if !c.isValidSkipReason(job, at, reason) {
				c.report("G2", at, "tick %d of %s is skipped (%s) without cause", tick, job.Name, reason)
			}
		}
	}
}

// skipReasonsByTick returns the reasons why the job's scheduled times were skipped, by Unix time. The API reports
// consecutive skips as one series with a count, so it also checks that each count matches the number of scheduled times
// in its series.
func (c *checker) skipReasonsByTick(job *Job) map[int64][]string {
	reasons := make(map[int64][]string)
	for _, series := range c.skips[job.Name] {
		if strings.Contains(series.Detail, plannedByMarker) {
			continue // checkPlannedStarts checks such skips
		}
		ticks, uncertain := 0, 0
		for tick := series.First.Unix(); tick <= series.Last.Unix(); tick++ {
			if !job.isDue(tick) {
				continue
			}
			if c.spansEpoch(series.First, series.Last) && c.decisionMayBeDiscarded(time.Unix(tick, 0)) {
				// A restore may have discarded a decision made between two skips of the series.
				uncertain++
				continue
			}
			reasons[tick] = append(reasons[tick], series.Reason)
			ticks++
		}
		ticks += min(uncertain, max(series.Count-ticks, 0))
		if c.history.skewAt(series.First) > 0 || c.history.skewAt(series.Last) > 0 {
			// docs/promises.md: "After the clock is corrected, a time can have both a skip and a run, but never two
			// runs."
			ticks = min(ticks, series.Count)
		}
		if ticks != series.Count {
			c.report("G2", series.First, "a series of %d skips (%s) of %s spans %d ticks",
				series.Count, series.Reason, job.Name, ticks)
		}
	}
	return reasons
}

// jobHadMaintenance reports whether the job was certainly under maintenance at the given time.
func (c *checker) jobHadMaintenance(job string, at time.Time) bool {
	return slices.ContainsFunc(c.history.windows, func(w *MaintenanceWindow) bool {
		return w.coversJob(job) && w.mustBeActiveAt(at)
	})
}

// isValidSkipReason reports whether reason can explain why the job's tick at the given time was skipped.
func (c *checker) isValidSkipReason(job *Job, at time.Time, reason string) bool {
	switch reason {
	case "overlap":
		return !job.AllowOverlap && !job.OverlapByMachine // checkSkippedStarts checks the cause
	case "maintenance":
		// A window must cover the tick, or the time at which the tick was decided.
		// docs/stopping.md: "Maintenance of a job, a group or everything prevents new starts"
		return slices.ContainsFunc(c.history.windows, func(w *MaintenanceWindow) bool {
			notYetEnded := w.endAcked.IsZero() || w.endAcked.After(at)
			return w.coversJob(job.Name) && w.startSent.Before(at.Add(time.Minute)) && notYetEnded
		})
	case "missed":
		return c.mayHaveMissedTick(job, at)
	case "overload":
		return job.AllowOverlap && c.hadQueuedRun(job, at)
	default:
		return false
	}
}

// mayHaveMissedTick reports whether a skewed clock, an outage or an overloaded host explains why the job's tick at the
// given time was skipped as missed.
func (c *checker) mayHaveMissedTick(job *Job, at time.Time) bool {
	// docs/promises.md: "With a wrong clock on the leader, starts can be early, late or missed."
	if c.history.skewAt(at) > 0 {
		return true
	}
	// After an outage, docs/schedules.md: "If several starts are due, overlap applies, so by default only the first one
	// runs."
	includesTick := func(o outage) bool {
		return o.from.Before(at.Add(maxClaimDelay)) && o.to.Add(outageSlack).After(at)
	}
	if !job.AllowOverlap && slices.ContainsFunc(c.history.nodeOutages, includesTick) {
		return true
	}
	if !job.AllowOverlap && c.wasClaimedWithOverdueTick(at) {
		return true
	}
	grace := max(time.Duration(job.misfireGrace())*time.Second, maxClaimDelay)
	if c.latestDecisionTime(at).Sub(at) >= grace {
		return true
	}
	// For a missed start, docs/troubleshooting.md: "No node led within misfire_grace"
	graceEnd := at.Add(grace)
	return slices.ContainsFunc(c.history.nodeOutages, func(o outage) bool {
		return o.from.Before(graceEnd) && o.to.Add(outageSlack).After(graceEnd) && o.to.Sub(o.from)+outageSlack >= grace
	})
}

// wasClaimedWithOverdueTick reports whether a run shows that the leader was catching up when tick became due, as after
// an election that the test didn't cause.
func (c *checker) wasClaimedWithOverdueTick(tick time.Time) bool {
	return slices.ContainsFunc(c.runs, func(run Run) bool {
		if run.Scheduled == nil || run.Scheduled.After(tick) || run.Claimed.Before(tick) {
			return false
		}
		return run.Claimed.Sub(*run.Scheduled) >= maxClaimDelay
	})
}

// latestDecisionTime returns a time by which tick had been decided. The leader decides the ticks of all jobs in order,
// so that is the claim of the first run that was due then or later. It returns tick if there is no such run.
func (c *checker) latestDecisionTime(tick time.Time) time.Time {
	var first *Run
	for i := range c.runs {
		run := &c.runs[i]
		if run.Scheduled == nil || run.Scheduled.Before(tick) {
			continue
		}
		if first == nil || run.Scheduled.Before(*first.Scheduled) {
			first = run
		}
	}
	if first == nil {
		return tick
	}
	return *first.Claimed
}

// hadQueuedRun reports whether an earlier run of the job had not started all its commands when tick became due, and
// needed long for that.
// docs/planning.md: "A machine that waits for its turn counts as busy, so the job's next start may be skipped."
func (c *checker) hadQueuedRun(job *Job, tick time.Time) bool {
	decidedAt := c.latestDecisionTime(tick)
	return slices.ContainsFunc(c.runs, func(run Run) bool {
		if run.Job != job.Name || run.Claimed.After(decidedAt) {
			return false
		}
		lastStart := c.lastCommandStart(&run)
		return lastStart.After(tick) && lastStart.Sub(*run.Claimed) >= maxClaimDelay
	})
}

// lastCommandStart returns when the last of the run's commands started, or when the run ended if none did.
func (c *checker) lastCommandStart(run *Run) (last time.Time) {
	for _, target := range c.Targets[run.ID] {
		for _, execution := range c.executions[TargetKey{run.ID, target.Machine}] {
			start, _ := execution.Times()
			last = maxTime(last, start)
		}
	}
	if last.IsZero() {
		return run.endedOr(time.Now())
	}
	return last
}

// checkOverlaps checks that a job that forbids overlap never ran two commands at once on one machine.
func (c *checker) checkOverlaps(job *Job) {
	byMachine := make(map[string][]Execution)
	for key, executions := range c.executions {
		for _, execution := range executions {
			if execution.Start.Job == job.Name {
				byMachine[key.Machine] = append(byMachine[key.Machine], execution)
			}
		}
	}
	for machine, executions := range byMachine {
		slices.SortFunc(executions, func(a, b Execution) int { return int(a.Start.unixNano - b.Start.unixNano) })
		for i := 1; i < len(executions); i++ {
			previous, current := executions[i-1], executions[i]
			if previous.end != nil && previous.end.unixNano > current.Start.unixNano {
				c.report("overlap", time.Unix(0, current.Start.unixNano), "%s on %s began while %s ran",
					current.Start.instance, machine, previous.Start.instance)
			}
		}
	}
}

// checkManualRuns checks that each acknowledged request for a manual run has exactly one run, and that a rejected
// request has none. It matches runs to requests by their idempotency key.
func (c *checker) checkManualRuns() {
	byKey := make(map[string][]string)
	for _, run := range c.runs {
		if run.Key != "" {
			byKey[run.Key] = append(byKey[run.Key], run.ID)
			if c.history.rejectedKeys[run.Key] {
				c.report("G4", *run.Claimed, "run %s was refused when it was asked for", run.ID)
			}
		}
	}
	for key, id := range c.history.StartedRuns {
		if len(byKey[key]) == 0 && c.mayBeDiscarded(c.history.startedAt[key], 0) {
			continue
		}
		if len(byKey[key]) != 1 || byKey[key][0] != id {
			c.report("G4", c.finalWindow.startSent, "start %s was acknowledged as %s, the replicated state has %v",
				key, id, byKey[key])
		}
	}
}
