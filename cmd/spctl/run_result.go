package main

import (
	"fmt"
	"strconv"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
)

// runResultCell returns a run's result in the color of its state.
func runResultCell(r *api.Run) term.Cell {
	color := term.Red
	switch {
	case isRunOK(r):
		color = term.Green
	case !r.Final():
		color = term.Blue
	}
	return term.Colored(formatRunResult(r), color)
}

func isRunOK(r *api.Run) bool { return r.State == model.RunOK.String() }

// formatRunResult formats a run's state and its machine counts. Examples are "ok on 3", "failed on 1 of 3" and
// "ok on 1 of 3, 2 skipped".
func formatRunResult(r *api.Run) string {
	// r.Counts holds the number of machines in each state. Its key "counted" sums up the finished machines that decide
	// the result. It excludes skipped machines, and unreachable ones that the job ignores.
	succeeded := r.Counts[model.OK.String()]
	finished := r.Counts["counted"]
	unfinished := countUnfinishedMachines(r)
	if finished+unfinished == 0 {
		return r.State
	}

	failureCounts := r.FailureCounts()
	allMachines := failureCounts.Total
	skipped := failureCounts.Skipped
	notIgnored := finished + unfinished + skipped
	skippedSuffix := ""
	if skipped > 0 {
		skippedSuffix = fmt.Sprintf(", %d skipped", skipped)
	}

	switch {
	case len(r.Rebooting) > 0:
		return fmt.Sprintf("%s, %d of %d done, %d rebooting", r.State, finished, notIgnored, len(r.Rebooting))
	case !r.Final() && notIgnored == 1: // "0 of 1 done" would add nothing
		return r.State
	case !r.Final():
		return fmt.Sprintf("%s, %d of %d done", r.State, finished, notIgnored) + skippedSuffix
	case isRunOK(r) && succeeded == notIgnored:
		return fmt.Sprintf("ok on %d", succeeded)
	case isRunOK(r):
		return "ok on " + formatCountOfTotal(succeeded, allMachines) + skippedSuffix
	case r.State == model.RunKilled.String() || r.State == model.RunFailed.String():
		details := failureCounts.Text(formatCountOfTotal, strconv.Itoa) // such as "on 1 of 6, 4 not started"
		return term.JoinNonEmpty(" ", r.State, details)
	default:
		return r.State
	}
}

func formatCountOfTotal(count, total int) string { return fmt.Sprintf("%d of %d", count, total) }

// formatRunDuration formats how long a finished run took, not counting the time that it waited to start. For an
// unfinished run, it formats the time elapsed so far.
func (c *cli) formatRunDuration(r *api.Run) string {
	if r.Ended == 0 {
		return c.formatElapsed(r.Claimed, r.Ended) // from the run's creation until now
	}
	return formatDuration(r.Times().Duration())
}

// waitBeforeStartText returns a text such as "waited 3m02s to start", or "" if the run started without delay.
func waitBeforeStartText(r *api.Run) string {
	wait := r.Times().Wait()
	if wait == 0 {
		return ""
	}
	return "waited " + formatDuration(wait) + " to start"
}

func countUnfinishedMachines(r *api.Run) (count int) {
	for _, state := range model.TargetStates() {
		if !state.Final() {
			count += r.Counts[state.String()]
		}
	}
	return count
}
