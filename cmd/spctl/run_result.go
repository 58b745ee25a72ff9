package main

import (
	"fmt"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// runResultCell returns a run's result in the color of its state.
func (c *cli) runResultCell(r *api.Run) cell {
	color := red
	switch {
	case r.State == saltpeter.RunOK.String():
		color = green
	case !r.Final():
		color = blue
	}
	return cell{formatRunResult(r), color}
}

// formatRunResult returns a run's state with the number of machines that it applies to, such as "ok on 3" or "failed
// on 1 of 3". The numbers exclude skipped and ignored machines.
func formatRunResult(r *api.Run) string {
	finished, ok := r.Counts["counted"], r.Counts[saltpeter.OK.String()]
	total := finished + countUnfinishedMachines(r)
	switch {
	case total == 0:
		return r.State
	case !r.Final() && total == 1:
		return r.State
	case !r.Final():
		return fmt.Sprintf("%s, %d of %d done", r.State, finished, total)
	case r.State == saltpeter.RunOK.String() && ok == total:
		return fmt.Sprintf("ok on %d", ok)
	case r.State == saltpeter.RunOK.String():
		return fmt.Sprintf("ok on %d of %d", ok, total)
	case r.State == saltpeter.RunKilled.String():
		return formatKilledResult(r)
	case r.State == saltpeter.RunFailed.String():
		return formatFailedResult(r)
	default:
		return r.State
	}
}

func formatKilledResult(r *api.Run) string {
	killed := r.Counts[saltpeter.Killed.String()]
	if killed == 0 {
		return r.State
	}
	return fmt.Sprintf("killed on %d of %d", killed, r.Counts["counted"])
}

// formatFailedResult describes a failed run, such as "failed on 2, 8 not started". Machines on which the command never
// started get their own count. Otherwise a rollout that stopped early would look like a failure of the whole fleet.
func formatFailedResult(r *api.Run) string {
	notStarted := r.Counts[saltpeter.NotStarted.String()]
	tried := r.Counts["counted"] - notStarted
	failed := tried - r.Counts[saltpeter.OK.String()]
	switch {
	case notStarted == 0 && failed == 0:
		return r.State
	case notStarted == 0:
		return fmt.Sprintf("failed on %d of %d", failed, tried)
	case failed == 0:
		return fmt.Sprintf("failed, %d of %d not started", notStarted, r.Counts["counted"])
	case failed == tried:
		return fmt.Sprintf("failed on %d, %d not started", failed, notStarted)
	default:
		return fmt.Sprintf("failed on %d of %d, %d not started", failed, tried, notStarted)
	}
}

func countUnfinishedMachines(r *api.Run) (count int) {
	for _, state := range saltpeter.TargetStates() {
		if !state.Final() {
			count += r.Counts[state.String()]
		}
	}
	return count
}
