package summary

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

const (
	// openEndedHorizon is how far to look ahead when counting the runs that a maintenance window will block. It applies
	// only to windows with no end time.
	openEndedHorizon = 24 * time.Hour
	// maxCountedTicks limits how many of a schedule's due times are counted one by one. If there are more, the total is
	// estimated.
	maxCountedTicks = 2000
	// maxImpactNames limits how many machines, and how many jobs, an [api.Impact] lists.
	maxImpactNames = 200
)

// MaintenanceImpact reports the starts that the given maintenance windows would prevent. There must be at least one
// window, and all must have the same scope and period.
func (s *Summarizer) MaintenanceImpact(ctx context.Context, windows []model.Window) api.Impact {
	// Choose the period in which to count starts. Both of its ends are exclusive.
	start, end := s.Now, s.Now.Add(openEndedHorizon)
	beginsLater := windows[0].FromMillis > s.Now.UnixMilli()
	if beginsLater {
		start = time.UnixMilli(windows[0].FromMillis - 1) // so that a start at the window's first moment counts
		end = time.UnixMilli(windows[0].FromMillis).Add(openEndedHorizon)
	}
	if until := windows[0].UntilMillis; until != 0 {
		end = time.UnixMilli(until)
	}

	// cov tells which jobs, machines and runs the windows cover. Each warning is about a name that matches nothing.
	cov, warnings := s.newMaintenanceCoverage(ctx, windows)
	machines := slices.Sorted(slices.Values(cov.machines.names))
	out := api.Impact{
		Warnings: warnings, MachineCount: len(machines), Machines: firstN(machines, maxImpactNames),
	}

	// Find the affected jobs, and count their blocked starts. The callback is called once for each job that would miss
	// a scheduled start. Many jobs share a schedule, so each schedule is evaluated only once.
	startsBySchedule := map[*cronexpr.Schedule]int{}
	scheduledStarts := 0
	firstStarts := cov.firstAffectedStartPerJob(func(schedule *cronexpr.Schedule) {
		if _, cached := startsBySchedule[schedule]; !cached {
			startsBySchedule[schedule] = countScheduledTimes(schedule, start.Unix(), end.Unix())
		}
		scheduledStarts += startsBySchedule[schedule]
	})
	plannedStarts := len(cov.affectedPlannedStarts()) // one-time starts that users have planned
	out.Starts = scheduledStarts + plannedStarts

	// firstStarts has one entry for each affected job, earliest first.
	out.Jobs = len(firstStarts)
	out.Next = firstN(firstStarts, maxImpactNames)
	if len(firstStarts) > 0 {
		out.First = firstStarts[0].At
		out.FirstJob = firstStarts[0].Job
	}

	// Count the runs that will still be going on when the windows begin. That is only known if they begin now.
	for r := range s.View.UnfinishedRuns {
		if !beginsLater && cov.allowsRunToContinue(r) {
			out.Running++
			if s.stopsRollout(r, windows) {
				out.Stopping = append(out.Stopping, r.ID)
			}
		}
	}
	return out
}

// countScheduledTimes counts how often a schedule is due after fromUnix and before untilUnix, both in Unix seconds. If
// the count reaches maxCountedTicks, the rest is estimated.
func countScheduledTimes(schedule *cronexpr.Schedule, fromUnix, untilUnix int64) (n int) {
	at, due := schedule.NextUnix(fromUnix)
	for due && at < untilUnix {
		n++
		if n == maxCountedTicks {
			// Assume the same rate for the rest of the period.
			return int(float64(n) * float64(untilUnix-fromUnix) / float64(at-fromUnix))
		}
		at, due = schedule.NextUnix(at)
	}
	return n
}
