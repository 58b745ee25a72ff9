package summary

import (
	"cmp"
	"context"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxWindowDetails limits how many maintenance windows and pauses [Summarizer.Maintenance] returns.
const maxWindowDetails = 200

// listedWindow describes one maintenance window or pause. [Summarizer.Maintenance] uses it while building its list.
type listedWindow struct {
	window   *model.Window
	coverage *maintenanceCoverage // the jobs, runs and machines that the window affects
	detail   *api.WindowDetail    // the window's element of the result
}

// Maintenance returns the current and planned maintenance windows and pauses, followed by those that ended recently.
// Within each part, the newest comes first.
func (s *Summarizer) Maintenance(ctx context.Context) []api.WindowDetail {
	windows := s.windowsToList()
	details := make([]api.WindowDetail, len(windows))
	listed := make([]listedWindow, len(windows))
	for i, coverage := range s.coveragePerMaintenanceWindow(ctx, windows) {
		details[i] = api.WindowDetail{Window: WindowOf(&windows[i], s.Now), Machines: len(coverage.machines.names)}
		listed[i] = listedWindow{window: &windows[i], coverage: coverage, detail: &details[i]}
	}

	// Count the jobs that each window affects, and the starts that it skips.
	for j := range jobsIn(s.View) {
		for _, l := range listed {
			// A window for machines affects the jobs that run there, but doesn't skip their starts.
			affectsJob := l.coverage.coversJob(&j)
			if affectsJob {
				l.detail.Jobs++
			}
			skipsStarts := l.window.CoversJob(j.Job.Name, j.Job.Group)
			if skipsStarts {
				s.addSkipsCausedByWindow(l.detail, l.window, &j)
				s.updateNextSkippedStart(l.detail, l.window, &j)
			}
		}
	}

	// Count the runs that are still going on inside each active window.
	for r := range s.View.UnfinishedRuns {
		for _, l := range listed {
			if l.detail.Active && l.coverage.allowsRunToContinue(r) {
				l.detail.Running++
			}
		}
	}
	return details
}

// windowsToList returns up to maxWindowDetails maintenance windows and pauses, in display order.
func (s *Summarizer) windowsToList() (windows []model.Window) {
	hasEnded := func(w *model.Window) bool { return w.End() != 0 && w.End() <= s.Now.UnixMilli() }

	// Sort the ended windows last, so that they are the first to be omitted if there are too many.
	all := s.View.Windows()
	sorted := make([]*model.Window, len(all)) // pointers are much faster to sort
	for i := range all {
		sorted[i] = &all[i]
	}
	slices.SortStableFunc(sorted, func(a, b *model.Window) int {
		switch {
		case hasEnded(a) == hasEnded(b):
			return cmp.Compare(b.FromMillis, a.FromMillis)
		case hasEnded(a):
			return 1
		default:
			return -1
		}
	})
	for _, w := range firstN(sorted, maxWindowDetails) {
		windows = append(windows, *w)
	}
	return windows
}

// coveragePerMaintenanceWindow returns, for each maintenance window, the jobs and machines that it covers.
func (s *Summarizer) coveragePerMaintenanceWindow(
	ctx context.Context, windows []model.Window,
) []*maintenanceCoverage {
	out := make([]*maintenanceCoverage, len(windows))
	var fleet []string // all known machines; loaded for the first window that needs them
	for i := range windows {
		out[i] = &maintenanceCoverage{summarizer: s, windows: windows[i : i+1], machines: s.newMachineSet()}
		if windows[i].Scope != model.ScopeMachine {
			continue
		}
		if fleet == nil {
			// Use only the names in the run history. Asking Salt on every call would be too expensive.
			fleet = s.MachineNames(ctx)
		}
		if windows[i].IsPattern { // the name contains wildcards
			forEachNameInWindow(&windows[i], fleet, out[i].machines.add)
		} else {
			out[i].machines.add(windows[i].Name)
		}
	}
	return out
}

// addSkipsCausedByWindow counts how often the job was skipped because of the given maintenance window or pause. It adds
// the count to detail.Skipped.
func (s *Summarizer) addSkipsCausedByWindow(detail *api.WindowDetail, w *model.Window, j *model.JobStatus) {
	if j.Skipped == 0 {
		return
	}
	reason := model.SkipMaintenance
	if w.Pause {
		reason = model.SkipPaused
	}

	// Each record covers a series of skipped starts, and has its times in Unix seconds. Visit the newest first.
	const minRecords = 0 // no records from before the window are needed
	fromUnix := w.FromMillis / 1000
	for _, skip := range slices.Backward(s.View.LastSkips(j.Job.Name, fromUnix, minRecords)) {
		lastMillis := skip.Last * 1000
		if lastMillis < w.FromMillis {
			return
		}
		if skip.Reason == reason && w.ActiveAt(lastMillis) {
			_, count := countSkippedStartsSince(&skip, fromUnix)
			detail.Skipped += int(count)
		}
	}
}

// updateNextSkippedStart checks whether the active maintenance window w will block j's next scheduled run. If so, it
// stores that run's time in detail.NextSkipped, unless the field already holds an earlier time.
func (s *Summarizer) updateNextSkippedStart(detail *api.WindowDetail, w *model.Window, j *model.JobStatus) {
	if !detail.Active {
		return
	}
	nextUnix, hasNext := scheduleOf(j.Job).NextUnix(s.Now.Unix())
	if !hasNext || !w.ActiveAt(nextUnix*1000) {
		return
	}
	detail.NextSkipped = minNonzero(detail.NextSkipped, unixSecondsToAPITime(nextUnix))
}
