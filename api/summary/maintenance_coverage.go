package summary

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// Limits on computing what a maintenance window covers.
const (
	maxCoveredListed  = 10              // starts or runs listed in a response
	maxMachineLookups = 1000            // machines looked up in each unfinished run
	fleetTimeout      = 3 * time.Second // for the Salt masters to list their machines
)

// maintenanceCoverage determines which jobs, runs and machines a set of maintenance windows covers. All the windows
// have the same scope and period.
type maintenanceCoverage struct {
	summarizer *Summarizer
	windows    []saltpeter.Window
	machines   *machineSet // the known machines that the windows cover
}

// newMaintenanceCoverage determines what the given maintenance windows cover. It also returns a warning for each name
// or pattern that matches nothing.
func (s *Summarizer) newMaintenanceCoverage(
	ctx context.Context, windows []saltpeter.Window,
) (cov *maintenanceCoverage, warnings []string) {
	cov = &maintenanceCoverage{summarizer: s, windows: windows, machines: s.newMachineSet()}
	switch scope := windows[0].Scope; scope {
	case saltpeter.ScopeAll:
		return cov, []string{}
	case saltpeter.ScopeMachine:
		return cov, cov.forEachCoveredName(s.knownMachines(ctx, true), "known machine", cov.machines.add)
	default:
		names := map[string]bool{}
		s.View.Jobs("", func(j saltpeter.JobStatus) bool {
			if scope == saltpeter.ScopeJob {
				names[j.Job.Name] = true
			} else {
				names[j.Job.Group] = true
			}
			return true
		})
		return cov, cov.forEachCoveredName(slices.Sorted(maps.Keys(names)), scope.String(), func(string) {})
	}
}

// MaintenanceCoverage reports which machines, jobs and runs the given maintenance windows affect. It also returns
// warnings about names that match nothing and are probably typos.
func (s *Summarizer) MaintenanceCoverage(ctx context.Context, windows []saltpeter.Window) (api.Covers, []string) {
	cov, warnings := s.newMaintenanceCoverage(ctx, windows)
	out := api.Covers{Machines: len(cov.machines.names), RunIDs: []string{}}
	for r := range s.View.Unfinished {
		if !cov.coversRun(r) {
			continue
		}
		if cov.preventsRunStart(r) {
			out.Waiting++
			continue
		}
		out.Runs++
		if out.Runs <= maxCoveredListed {
			out.RunIDs = append(out.RunIDs, r.ID)
		}
	}
	out.Next = cov.firstAffectedStartPerJob(func(*cronexpr.Schedule) {})
	out.Jobs = len(out.Next)
	out.Next = out.Next[:min(len(out.Next), maxCoveredListed)]
	return out, warnings
}

// firstAffectedStartPerJob returns each job's first start that the maintenance windows would block, sorted by time. It
// considers both scheduled starts and planned manual starts. It also calls visit with each affected schedule.
func (c *maintenanceCoverage) firstAffectedStartPerJob(visit func(*cronexpr.Schedule)) []api.Next {
	firstByJob := map[string]api.Time{}
	for _, p := range slices.Backward(c.affectedPlannedStarts()) {
		firstByJob[p.Request.Job] = unixSecondsToAPITime(p.Request.At)
	}
	from := c.summarizer.Now
	until := time.UnixMilli(c.windows[0].UntilMillis)
	if at := time.UnixMilli(c.windows[0].FromMillis); at.After(from) {
		from = at.Add(-1)
	}
	c.summarizer.View.Jobs("", func(j saltpeter.JobStatus) bool {
		if !c.coversJob(&j) || (j.Paused != nil && j.Paused.ActiveAt(from.UnixMilli())) {
			return true
		}
		schedule := cronexpr.CompileCached(&j.Job.Schedule)
		if next, due := schedule.Next(from); due && (c.windows[0].UntilMillis == 0 || next.Before(until)) {
			firstByJob[j.Job.Name] = min(api.TimeOf(next), cmp.Or(firstByJob[j.Job.Name], api.Time(farFuture)))
			visit(schedule)
		}
		return true
	})
	starts := make([]api.Next, 0, len(firstByJob))
	for job, at := range firstByJob {
		starts = append(starts, api.Next{Job: job, At: at})
	}
	slices.SortFunc(starts, func(a, b api.Next) int {
		return cmp.Or(cmp.Compare(a.At, b.At), strings.Compare(a.Job, b.Job))
	})
	return starts
}

// affectedPlannedStarts returns the planned starts that the maintenance windows would block, entirely or on some
// machines, earliest first.
func (c *maintenanceCoverage) affectedPlannedStarts() []saltpeter.PlannedStart {
	period := &c.windows[0]
	return slices.DeleteFunc(c.summarizer.View.PlannedStarts(""), func(p saltpeter.PlannedStart) bool {
		j, ok := c.summarizer.View.Job(p.Request.Job)
		if !ok || !period.ActiveAt(p.Request.At*1000) {
			return true
		}
		if period.Scope != saltpeter.ScopeMachine || len(p.Request.Machines) == 0 {
			return !c.coversJob(&j)
		}
		return !slices.ContainsFunc(c.windows, func(w saltpeter.Window) bool {
			return slices.ContainsFunc(p.Request.Machines, w.CoversMachine)
		})
	})
}

// knownMachines returns the sorted names of the machines that took part in runs. If queryLauncher is true, it adds the
// machines that the launcher knows.
func (s *Summarizer) knownMachines(ctx context.Context, queryLauncher bool) []string {
	ctx, cancel := context.WithTimeout(ctx, fleetTimeout)
	defer cancel()
	known := map[string]bool{}
	if queryLauncher && s.service.Launcher != nil {
		if matched, err := s.service.Launcher.Match(ctx, "glob", []string{"*"}, false); err == nil {
			for i := range matched.Machines {
				known[matched.Machines[i].Machine] = true
			}
		}
	}
	markKnown := func(m *index.Machine) { known[m.Name] = true }
	if err := s.service.index.ForEachMachine(ctx, s.View.Index(), markKnown); err != nil {
		s.service.Log.Debug("failed to list machines from the run history", "err", err)
	}
	return slices.Sorted(maps.Keys(known))
}

// forEachCoveredName calls onMatch for each name in sortedNames that matches a maintenance window.
//
// It returns a warning for each window that matches nothing. If noun is "job", the warning reads "no job is named x".
// There are no warnings if sortedNames is empty.
func (c *maintenanceCoverage) forEachCoveredName(sortedNames []string, noun string, onMatch func(string)) []string {
	warnings := []string{}
	for _, w := range c.windows {
		_, found := slices.BinarySearch(sortedNames, w.Name)
		if found {
			onMatch(w.Name)
		}
		for i := 0; w.Pattern && i < len(sortedNames); i++ {
			if saltpeter.MatchPattern(w.Name, sortedNames[i]) {
				found = true
				onMatch(sortedNames[i])
			}
		}
		if found || len(sortedNames) == 0 || len(warnings) > maxCoveredListed {
			continue
		}
		text := fmt.Sprintf("no %s is named %s", noun, w.Name)
		if w.Pattern {
			text = fmt.Sprintf("no %s matches %s", noun, w.Name)
		} else if suggestion := suggest.FormatDidYouMean(suggest.Similar(w.Name, sortedNames)); suggestion != "" {
			text += "; " + suggestion
		}
		warnings = append(warnings, text)
	}
	return warnings
}

func (c *maintenanceCoverage) coversRun(r *saltpeter.Run) bool {
	if slices.ContainsFunc(c.windows, func(w saltpeter.Window) bool { return w.CoversJob(r.Job, r.Group) }) {
		return true
	}
	for _, name := range c.machines.names[:min(len(c.machines.names), maxMachineLookups)] {
		if t, ok := c.summarizer.View.FindTarget(r.Num, name); ok && !t.State.Final() {
			return true
		}
	}
	return false
}

// preventsRunStart reports whether the maintenance windows will keep r from starting. They can stop only a run that is
// still queued. Windows for individual machines never stop a whole run. The caller must have checked that the windows
// cover r.
func (c *maintenanceCoverage) preventsRunStart(r *saltpeter.Run) bool {
	return c.windows[0].Scope != saltpeter.ScopeMachine && r.StartedMillis == 0 &&
		c.summarizer.View.WaitsFor(r.Num) != ""
}

// coversJob reports whether the maintenance windows apply to the job, or to a machine that it runs on.
func (c *maintenanceCoverage) coversJob(j *saltpeter.JobStatus) bool {
	if c.windows[0].Scope == saltpeter.ScopeMachine {
		return c.machines.isUsedByJob(j)
	}
	return slices.ContainsFunc(c.windows, func(w saltpeter.Window) bool { return w.CoversJob(j.Job.Name, j.Job.Group) })
}
