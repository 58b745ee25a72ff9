package main

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

// nextRunCell returns a table cell that says when a job is due next, or why it has no next scheduled time.
// j.Next is the next scheduled start, and j.NextPlanned is the next manual one. Each is 0 if there is none.
func (c *cli) nextRunCell(j *api.Job) term.Cell {
	paused := isPaused(j)
	resumesBeforeNext := paused && j.Paused.Until != 0 && j.Paused.Until <= j.Next
	switch {
	case isNextStartManual(j):
		return term.Colored(c.relativeTime(j.NextPlanned)+" (planned)", term.Plain)
	case resumesBeforeNext:
		return term.Colored(c.relativeTime(j.Next)+" (paused now)", term.Yellow)
	case paused:
		return term.Colored("paused", term.Yellow)
	case startsOnlyAfterOtherJobs(j):
		return term.Colored(j.Schedule.Words, term.Plain) // the schedule in English
	case j.NeverDue: // the schedule has no future times
		return term.Colored("never", term.Yellow)
	default:
		return term.Colored(c.relativeTime(j.Next), term.Plain)
	}
}

// jobNextStartLine says when the job starts next, and whether a pause or maintenance affects it.
func (c *cli) jobNextStartLine(j *api.Job) string {
	line := c.nextRunCell(j).Text
	if isPaused(j) {
		if line != "paused" { // the line shows a start that the pause doesn't prevent, such as a planned one
			line += "; paused"
		}
		line += " " + c.maintenanceDetails(j.Paused)
	}
	return term.JoinNonEmpty("; ", line, describeMachineMaintenance(j))
}

// isPaused reports whether a pause of the job is active now.
func isPaused(j *api.Job) bool { return j.Paused != nil && j.Paused.Active }

// startsOnlyAfterOtherJobs reports whether a job has no scheduled times, but starts after other jobs.
func startsOnlyAfterOtherJobs(j *api.Job) bool {
	return j.NeverDue && (j.After != "" || j.AfterFailure != "" || len(j.AfterAll) > 0)
}

// isNextStartManual reports whether the job's next start comes from "spctl start --at" rather than from its schedule.
func isNextStartManual(j *api.Job) bool {
	return j.NextPlanned != 0 && (j.Next == 0 || j.NextPlanned < j.Next)
}

// describeMachineMaintenance says how the job's next start is affected by machines that are in maintenance. It returns
// "" if the start is not affected.
func describeMachineMaintenance(j *api.Job) string {
	start := nextStartInMaintenance(j)
	switch {
	case start == nil:
		return ""
	case start.At == 0: // the job has no scheduled time
		return "a start right now " + start.MaintenanceText()
	default:
		return "the next start " + start.MaintenanceText()
	}
}

// nextStartInMaintenance returns the job's next scheduled start if some of the job's machines will be in maintenance at
// that time. Otherwise it returns nil.
func nextStartInMaintenance(j *api.Job) *api.Planned {
	if isNextStartManual(j) {
		return nil // a manual start has its own warnings
	}
	return j.StartInMaintenance(j.Next)
}
