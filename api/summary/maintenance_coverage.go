package summary

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// A maintenance window blocks starts for a period. Its scope is all jobs, a group, a job or a machine, and its name may
// be a wildcard pattern. One request can set several windows with the same scope and period.
//
// This file works out which jobs, machines and runs such windows cover, so that users can see what their request does.

const (
	// maxCoveredListed limits the length of each list in a maintenance coverage report: upcoming starts, affected runs
	// and warnings.
	maxCoveredListed = 10
	// maxMachineLookups limits how many machines coversRun checks for one run.
	maxMachineLookups = 1000
)

// maintenanceCoverage determines which jobs, runs and machines a set of maintenance windows covers. All the windows
// have the same scope and period.
type maintenanceCoverage struct {
	summarizer *Summarizer
	windows    []model.Window // never empty
	machines   *machineSet    // the known machines that the windows cover; empty unless the scope is ScopeMachine
}

// scope returns the scope that all the windows share.
func (c *maintenanceCoverage) scope() model.Scope { return c.windows[0].Scope }

// period returns the first window. All the windows have the same start and end times, so callers can read those times
// from this one.
func (c *maintenanceCoverage) period() *model.Window { return &c.windows[0] }

// MaintenanceCoverage reports which machines, jobs and runs the given maintenance windows affect. It also returns
// warnings about names that match nothing and are probably typos.
func (s *Summarizer) MaintenanceCoverage(ctx context.Context, windows []model.Window) (api.Covers, []string) {
	cov, warnings := s.newMaintenanceCoverage(ctx, windows)
	out := api.Covers{Machines: len(cov.machines.names), RunIDs: []string{}}

	// A covered run is either still queued and will not start (Waiting), or keeps going (Runs).
	for r := range s.View.UnfinishedRuns {
		if !cov.coversRun(r) {
			continue
		}
		if cov.preventsRunStart(r) {
			out.Waiting++
			continue
		}
		if s.stopsRollout(r, windows) {
			out.Stopping = append(out.Stopping, r.ID)
		}
		out.Runs++
		if out.Runs <= maxCoveredListed {
			out.RunIDs = append(out.RunIDs, r.ID)
		}
	}

	ignoreSchedule := func(*cronexpr.Schedule) {}
	firstStarts := cov.firstAffectedStartPerJob(ignoreSchedule)
	out.Jobs = len(firstStarts)
	out.Next = firstN(firstStarts, maxCoveredListed)
	return out, warnings
}

// firstAffectedStartPerJob returns the time of each job's first run that the maintenance windows would block, earliest
// first. It considers both scheduled runs and runs that users have planned.
//
// If a job would miss a scheduled run, the method also passes that job's schedule to onSchedule, so that the caller can
// count all the missed runs.
func (c *maintenanceCoverage) firstAffectedStartPerJob(onSchedule func(*cronexpr.Schedule)) []api.Next {
	// Go through the planned starts backward, so that each job's earliest one remains.
	firstByJob := map[string]api.Time{}
	for _, p := range slices.Backward(c.affectedPlannedStarts()) {
		firstByJob[p.Request.Job] = unixSecondsToAPITime(p.Request.At)
	}

	// Look for scheduled starts after now, or from the window's first moment if that is later.
	period := c.period()
	after := c.summarizer.Now
	if begin := time.UnixMilli(period.FromMillis); begin.After(after) {
		after = begin.Add(-time.Nanosecond) // so that a start exactly at begin is found
	}
	for j := range jobsIn(c.summarizer.View) {
		if !c.coversJob(&j) || j.PausedAt(after.UnixMilli()) {
			continue
		}
		schedule := scheduleOf(j.Job)
		next, hasNext := schedule.Next(after)
		isOpenEnded := period.UntilMillis == 0
		isBeforeEnd := isOpenEnded || next.Before(time.UnixMilli(period.UntilMillis))
		if !hasNext || !isBeforeEnd {
			continue
		}
		planned := firstByJob[j.Job.Name] // 0 if the job has no affected planned start
		firstByJob[j.Job.Name] = minNonzero(planned, api.TimeOf(next))
		onSchedule(schedule)
	}

	starts := make([]api.Next, 0, len(firstByJob))
	for job, at := range firstByJob {
		starts = append(starts, api.Next{Job: job, At: at})
	}
	slices.SortFunc(starts, func(a, b api.Next) int {
		return cmp.Or(cmp.Compare(a.At, b.At), strings.Compare(a.Job, b.Job))
	})
	return starts
}

// affectedPlannedStarts returns the user-planned starts that the maintenance windows would block on at least one
// machine. The earliest start comes first.
func (c *maintenanceCoverage) affectedPlannedStarts() []model.PlannedStart {
	const anyJob = ""
	starts := c.summarizer.View.PlannedStarts(anyJob)
	return slices.DeleteFunc(starts, func(p model.PlannedStart) bool { return !c.coversPlannedStart(&p) })
}

func (c *maintenanceCoverage) coversPlannedStart(p *model.PlannedStart) bool {
	startMillis := p.Request.At * 1000
	j, ok := c.summarizer.View.Job(p.Request.Job)
	if !ok || !c.period().ActiveAt(startMillis) {
		return false
	}

	// If the user chose the machines for this start, the job's other machines don't matter.
	if c.scope() == model.ScopeMachine && len(p.Request.Machines) > 0 {
		return slices.ContainsFunc(c.windows, func(w model.Window) bool {
			return slices.ContainsFunc(p.Request.Machines, w.CoversMachine)
		})
	}
	return c.coversJob(&j)
}

// coversRun reports whether a maintenance window affects the given run. A window does so if it covers the run's job, or
// a machine where the run is not finished yet.
func (c *maintenanceCoverage) coversRun(r *model.Run) bool {
	if slices.ContainsFunc(c.windows, func(w model.Window) bool { return w.CoversJob(r.Job, r.Group) }) {
		return true
	}
	for _, name := range firstN(c.machines.names, maxMachineLookups) {
		if t, ok := c.summarizer.View.FindTarget(r.Num, name); ok && !t.State.Final() {
			return true
		}
	}
	return false
}

// preventsRunStart reports whether the maintenance windows will prevent the whole run from starting. Call it only for a
// run that the windows cover.
func (c *maintenanceCoverage) preventsRunStart(r *model.Run) bool {
	if c.scope() == model.ScopeMachine {
		return false // windows for individual machines never stop a whole run
	}
	isStillQueued := r.StartedMillis == 0 && c.summarizer.View.WaitReason(r.Num) != ""
	return isStillQueued
}

// allowsRunToContinue reports whether the given unfinished run is covered by the maintenance windows, but will keep
// going anyway.
func (c *maintenanceCoverage) allowsRunToContinue(r *model.Run) bool {
	return c.coversRun(r) && !c.preventsRunStart(r)
}

// coversJob reports whether the maintenance windows apply to the job, or to a machine that it runs on.
func (c *maintenanceCoverage) coversJob(j *model.JobStatus) bool {
	if c.scope() == model.ScopeMachine {
		return c.machines.isUsedByJob(j)
	}
	return slices.ContainsFunc(c.windows, func(w model.Window) bool { return w.CoversJob(j.Job.Name, j.Job.Group) })
}

// newMaintenanceCoverage determines what the given maintenance windows cover. It also returns a warning for each name
// or pattern that matches nothing.
func (s *Summarizer) newMaintenanceCoverage(
	ctx context.Context, windows []model.Window,
) (cov *maintenanceCoverage, warnings []string) {
	cov = &maintenanceCoverage{summarizer: s, windows: windows, machines: s.newMachineSet()}
	switch scope := windows[0].Scope; scope {
	case model.ScopeAll:
		return cov, []string{}
	case model.ScopeMachine:
		// Fill cov.machines with the known machines that match.
		warnings = cov.forEachCoveredName(s.knownMachines(ctx), "known machine", cov.machines.add)
		return cov, warnings
	default:
		// For jobs and groups, the names are matched only to get the warnings.
		ignoreMatch := func(string) {}
		warnings = cov.forEachCoveredName(s.jobOrGroupNames(scope), scope.String(), ignoreMatch)
		return cov, warnings
	}
}

// jobOrGroupNames returns the sorted names of all active jobs if scope is ScopeJob, and otherwise the names of their
// groups.
func (s *Summarizer) jobOrGroupNames(scope model.Scope) []string {
	names := map[string]bool{}
	for j := range jobsIn(s.View) {
		if scope == model.ScopeJob {
			names[j.Job.Name] = true
		} else {
			names[j.Job.Group] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// forEachCoveredName calls onMatch for each of the given names that is covered by a maintenance window. It returns a
// warning for each window that covers none of the names. Warnings have the form "no <noun> is named x".
func (c *maintenanceCoverage) forEachCoveredName(sortedNames []string, noun string, onMatch func(string)) []string {
	warnings := []string{}
	if len(sortedNames) == 0 {
		return warnings // with no names to compare with, a mismatch doesn't suggest a typo
	}
	for _, w := range c.windows {
		found := forEachNameInWindow(&w, sortedNames, onMatch)
		if found || len(warnings) > maxCoveredListed {
			continue
		}

		text := fmt.Sprintf("no %s is named %s", noun, w.Name)
		if w.IsPattern {
			text = fmt.Sprintf("no %s matches %s", noun, w.Name)
		} else if suggestion := suggest.FormatDidYouMean(suggest.Similar(w.Name, sortedNames)); suggestion != "" {
			text += "; " + suggestion
		}
		warnings = append(warnings, text)
	}
	return warnings
}

// forEachNameInWindow calls onMatch for each name in sortedNames that matches the maintenance window's name or pattern.
// It reports whether any name matched.
func forEachNameInWindow(w *model.Window, sortedNames []string, onMatch func(string)) (found bool) {
	_, found = slices.BinarySearch(sortedNames, w.Name)
	if found {
		onMatch(w.Name)
	}
	if w.IsPattern {
		for _, name := range sortedNames {
			if model.MatchPattern(w.Name, name) {
				found = true
				onMatch(name)
			}
		}
	}
	return found
}
