package summary

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// Limits on the details that are reported about maintenance windows.
const (
	openEndedHorizon = 24 * time.Hour // how far ahead to count if a window has no end
	maxCountedTicks  = 2000           // ticks of one schedule that are counted exactly
	maxImpactNames   = 200            // machines or jobs listed in an impact
	maxWindowDetails = 200            // maintenance windows and pauses listed
)

// MaintenanceImpact reports the starts that the given maintenance windows would prevent. There must be at least one
// window, and all must have the same scope and period.
func (s *Summarizer) MaintenanceImpact(ctx context.Context, windows []saltpeter.Window) api.Impact {
	start, end := s.Now, s.Now.Add(openEndedHorizon)
	isPlanned := windows[0].FromMillis > s.Now.UnixMilli()
	if isPlanned {
		start = time.UnixMilli(windows[0].FromMillis - 1) // so that a start at the window's first moment counts
		end = time.UnixMilli(windows[0].FromMillis).Add(openEndedHorizon)
	}
	if until := windows[0].UntilMillis; until != 0 {
		end = time.UnixMilli(until)
	}
	cov, warnings := s.newMaintenanceCoverage(ctx, windows)
	machines := slices.Sorted(slices.Values(cov.machines.names))
	out := api.Impact{
		Warnings: warnings, MachineCount: len(machines), Machines: machines[:min(len(machines), maxImpactNames)],
	}
	counts := map[*cronexpr.Schedule]int{}
	next := cov.firstAffectedStartPerJob(func(schedule *cronexpr.Schedule) {
		if _, cached := counts[schedule]; !cached {
			counts[schedule] = countScheduledTimes(schedule, start.Unix(), end.Unix())
		}
		out.Starts += counts[schedule]
	})
	out.Starts += len(cov.affectedPlannedStarts())
	out.Jobs = len(next)
	out.Next = next[:min(len(next), maxImpactNames)]
	if len(next) > 0 {
		out.First = next[0].At
		out.FirstJob = next[0].Job
	}
	for r := range s.View.Unfinished {
		out.Running += boolToInt(!isPlanned && cov.coversRun(r) && !cov.preventsRunStart(r))
	}
	return out
}

// countScheduledTimes counts how often a schedule is due strictly between two Unix times, in seconds. Above
// maxCountedTicks, the result is an extrapolation.
func countScheduledTimes(schedule *cronexpr.Schedule, fromUnix, untilUnix int64) (n int) {
	for at, due := schedule.NextUnix(fromUnix); due && at < untilUnix; at, due = schedule.NextUnix(at) {
		n++
		if n == maxCountedTicks {
			return int(float64(n) * float64(untilUnix-fromUnix) / float64(at-fromUnix))
		}
	}
	return n
}

// Maintenance returns the maintenance windows and pauses, newest first, followed by those that ended recently.
func (s *Summarizer) Maintenance(ctx context.Context) []api.WindowDetail {
	windows := s.View.Windows()
	slices.SortStableFunc(windows, func(a, b saltpeter.Window) int { return cmp.Compare(b.FromMillis, a.FromMillis) })
	// Sort the ended windows last, so that they are the first to be omitted if there are too many.
	ended := func(w saltpeter.Window) int { return boolToInt(w.End() != 0 && w.End() <= s.Now.UnixMilli()) }
	slices.SortStableFunc(windows, func(a, b saltpeter.Window) int { return cmp.Compare(ended(a), ended(b)) })
	out := make([]api.WindowDetail, 0, min(len(windows), maxWindowDetails))
	for _, w := range windows[:min(len(windows), maxWindowDetails)] {
		out = append(out, api.WindowDetail{Window: WindowOf(&w, s.Now)})
	}
	coverages := s.coveragePerMaintenanceWindow(ctx, windows[:len(out)])
	for i := range out {
		out[i].Machines = len(coverages[i].machines.names)
	}
	s.View.Jobs("", func(j saltpeter.JobStatus) bool {
		for i := range out {
			w := &windows[i]
			out[i].Jobs += boolToInt(coverages[i].coversJob(&j))
			if !w.CoversJob(j.Job.Name, j.Job.Group) {
				continue
			}
			if j.Skipped > 0 {
				addSkipsCausedByWindow(&out[i], w, s.View.LastSkips(j.Job.Name, w.FromMillis/1000, 0))
			}
			if !out[i].Active {
				continue
			}
			next, due := cronexpr.CompileCached(&j.Job.Schedule).NextUnix(s.Now.Unix())
			if !due || !w.ActiveAt(next*1000) {
				continue
			}
			if out[i].NextSkipped == 0 || unixSecondsToAPITime(next) < out[i].NextSkipped {
				out[i].NextSkipped = unixSecondsToAPITime(next)
			}
		}
		return true
	})
	for r := range s.View.Unfinished {
		for i := range out {
			out[i].Running += boolToInt(out[i].Active && coverages[i].coversRun(r) && !coverages[i].preventsRunStart(r))
		}
	}
	return out
}

// coveragePerMaintenanceWindow returns, for each maintenance window, the jobs and machines that it covers. It takes
// machine names from the run history only, because asking Salt on every call would be too expensive.
func (s *Summarizer) coveragePerMaintenanceWindow(
	ctx context.Context, windows []saltpeter.Window,
) []*maintenanceCoverage {
	out := make([]*maintenanceCoverage, len(windows))
	var fleet []string
	for i := range windows {
		out[i] = &maintenanceCoverage{summarizer: s, windows: windows[i : i+1], machines: s.newMachineSet()}
		if windows[i].Scope != saltpeter.ScopeMachine {
			continue
		}
		if fleet == nil {
			fleet = s.knownMachines(ctx, false)
		}
		if windows[i].Pattern {
			out[i].forEachCoveredName(fleet, "", out[i].machines.add)
		} else {
			out[i].machines.add(windows[i].Name)
		}
	}
	return out
}

// addSkipsCausedByWindow counts the starts that were skipped because of a maintenance window or pause, and adds the
// count to detail.Skipped.
func addSkipsCausedByWindow(detail *api.WindowDetail, w *saltpeter.Window, skips []saltpeter.Skip) {
	reason := saltpeter.SkipMaintenance
	if w.Pause {
		reason = saltpeter.SkipPaused
	}
	for _, skip := range slices.Backward(skips) {
		if skip.Last*1000 < w.FromMillis {
			return
		}
		if skip.Reason == reason && w.ActiveAt(skip.Last*1000) {
			_, n := countSkippedStartsSince(&skip, w.FromMillis/1000)
			detail.Skipped += int(n)
		}
	}
}
