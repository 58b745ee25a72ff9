package sim

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

const eventOverlapSkipped = "overlap-skipped"

// overlapChecker checks each start or machine that is skipped because an earlier run is unfinished. It does so when the
// skip is committed, and allows no time for anything. commitLog.mu guards its fields.
//
// docs/concepts.md: "A start is skipped if it isn't allowed at that moment, for example during maintenance or while the
// previous run is unfinished."
type overlapChecker struct {
	// hasResult holds the targets whose results an earlier entry has acknowledged to their wrappers.
	hasResult map[model.TargetRef]bool
	// unresolvedRuns holds the runs that had no machines yet, before or after the current entry.
	unresolvedRuns map[uint64]*model.Run
	skipCounts     map[string]uint64 // by job
}

// checkOverlapSkips checks the skips of a new entry. view is the state after it. The caller must hold c.mu.
func (c *commitLog) checkOverlapSkips(commit *committedEntry, view *fsm.View) {
	checker := &c.overlaps
	stillUnresolved := map[uint64]*model.Run{}
	view.UnfinishedRuns(func(r *model.Run) bool {
		if r.Counts.Total() == 0 {
			stillUnresolved[r.Num] = r
		}
		return true
	})
	maps.Copy(checker.unresolvedRuns, stillUnresolved)

	view.Jobs("", func(status model.JobStatus) bool {
		for _, skip := range checker.newSkips(view, &status) {
			// A tick that is skipped behind a run counts as missed if the leader was late. Only then has it a detail.
			isLateOverlap := skip.Reason == model.SkipMissed && skip.Detail != "" &&
				!strings.Contains(skip.Detail, plannedByMarker)
			if skip.Reason == model.SkipOverlap || isLateOverlap {
				c.checkSkippedStart(commit, view, status.Job, skip)
			}
		}
		return true
	})
	for _, num := range commit.affectedRuns() {
		view.TargetsOf(num, 0, func(t model.Target) bool {
			target := c.targets[t.Ref]
			if t.State == model.Overlapping && target.changes[len(target.changes)-1].index == commit.index {
				c.checkSkippedMachine(commit, view, target)
			}
			return commit.setsTargets()
		})
	}

	checker.unresolvedRuns = stillUnresolved
	for _, result := range commit.results {
		reports, _ := result.(fsm.ReportResult)
		for _, answer := range reports.Answers {
			checker.hasResult[answer.Ref] = checker.hasResult[answer.Ref] || answer.Done
		}
	}
}

// newSkips returns the series of skips that have begun or grown since the previous call for that job.
func (o *overlapChecker) newSkips(view *fsm.View, status *model.JobStatus) (skips []model.Skip) {
	added := int64(status.Skipped) - int64(o.skipCounts[status.Job.Name])
	o.skipCounts[status.Job.Name] = status.Skipped
	if added <= 0 {
		return nil
	}
	for _, skip := range slices.Backward(view.Skips(status.Job.Name)) {
		if added > 0 {
			skips = append(skips, skip)
		}
		added -= int64(skip.Count)
	}
	return skips
}

func (c *commitLog) checkSkippedStart(commit *committedEntry, view *fsm.View, job *model.Job, skip model.Skip) {
	c.w.history.countEvent(eventOverlapSkipped)
	isOfJob := func(r *model.Run) bool { return r.Job == job.Name }
	hasUnresolvedRun := slices.ContainsFunc(slices.Collect(maps.Values(c.overlaps.unresolvedRuns)), isOfJob)
	isBusy, isLost := false, false
	for _, target := range c.targets {
		if target.job == job.Name && c.isBusy(commit, view, job, target) {
			isBusy = true
			isLost = isLost || target.latest.Assumed || target.latest.AssumptionReplaced
		}
	}

	switch {
	case !isBusy && !hasUnresolvedRun:
		c.w.history.failf("overlap", "at %d a start of %s is skipped (%s), and nothing runs or lacks its result",
			commit.index, job.Name, skip.Detail)
	case job.AllowOverlap || job.OverlapScope == model.OverlapMachine:
		c.w.history.failf("overlap", "at %d a start of %s is skipped (%s), and its runs may overlap",
			commit.index, job.Name, skip.Detail)
	case job.OverlapAction != "" && !hasUnresolvedRun && !isLost:
		// docs/jobs.md: "Only one start waits, and further ones are skipped"
		c.w.history.failf("overlap", "at %d a start of %s is skipped (%s), and no other start waits",
			commit.index, job.Name, skip.Detail)
	}
}

func (c *commitLog) checkSkippedMachine(commit *committedEntry, view *fsm.View, skipped *targetHistory) {
	c.w.history.countEvent("left-out")
	run, _ := view.Run(skipped.ref.Run)
	job, _ := view.Definition(run.Digest)
	for _, other := range c.targets {
		isComparable := other.job == skipped.job && other.machine == skipped.machine && other != skipped
		if isComparable && c.isBusy(commit, view, job, other) {
			return
		}
		// fsm/DESIGN.md: "A retry leaves out the machines on which a newer start has run."
		if isComparable && other.latest.GrantedMillis != 0 && isRetryOfStartBefore(view, run, other.ref.Run) {
			return
		}
	}
	// A run that names this machine may be about to start there.
	for _, other := range c.overlaps.unresolvedRuns {
		if other.Job == skipped.job && other.Num != run.Num && slices.Contains(other.Machines, skipped.machine) {
			return
		}
	}
	c.w.history.failf("overlap", "at %d %s leaves out %s, where nothing runs or lacks its result",
		commit.index, skipped.run, skipped.machine)
}

func isRetryOfStartBefore(view *fsm.View, run *model.Run, newerRun uint64) bool {
	if run.Cause != model.CauseRetry {
		return false
	}
	first, ok := view.RunByID(run.Attempt.First)
	return ok && first.Num < newerRun
}

// isBusy reports whether a target can justify a skip in the given entry: its command is really running, or is yet to
// start, or its result hasn't arrived.
func (c *commitLog) isBusy(commit *committedEntry, view *fsm.View, job *model.Job, target *targetHistory) bool {
	before, after := target.statesAround(commit.index)
	// With "reboot", the machine's turn lasts longer than its command.
	if c.overlaps.hasResult[target.ref] && job.Reboot == nil {
		return false
	}
	if before.isActive() || after.isActive() || before.isBack || after.isBack {
		return true
	}
	if !before.assumed && !after.assumed {
		return false
	}

	// docs/states.md: "A job with number_of_targets doesn't start anywhere while one of its machines is lost"
	// docs/jobs.md: "A machine that is down doesn't block the job, unless the job has number_of_targets or no wrapper."
	lacksLock := job.NumberOfTargets > 0 || !job.UseWrapper
	return (lacksLock && !commit.isLostTargetReleased(view, target)) ||
		c.w.executions.isRunning(target.run, target.machine)
}

// isLostTargetReleased reports whether a lost target had stopped blocking its job before this entry.
// docs/states.md: "The job starts again once the machine reports or reboots, the timeout passes, or you kill the run."
func (e *committedEntry) isLostTargetReleased(view *fsm.View, target *targetHistory) bool {
	run, _ := view.Run(target.ref.Run)
	job, _ := view.Definition(run.Digest)
	// A command may start up to lost_after later than its grant.
	latestEnd := time.UnixMilli(target.latest.GrantedMillis).Add(run.LostAfter() + job.Timeout + job.KillGrace)
	isEarlier := func(envelope fsm.Envelope) bool { return envelope.Millis < latestEnd.UnixMilli() }
	hasTimedOut := job.Timeout > 0 && !slices.ContainsFunc(e.envelopes, isEarlier)
	return hasTimedOut || (target.latest.Killing && !matchKill(run.Num)(e))
}

func (execLog *executionLog) isRunning(run, machine string) bool {
	execLog.mu.Lock()
	defer execLog.mu.Unlock()
	return slices.ContainsFunc(execLog.execs, func(e *execution) bool {
		return e.run == run && e.machine == machine && e.endedAt.IsZero()
	})
}
