package api

import "github.com/syscollective/saltpeter/internal/model"

// FailureCounts counts the machines on which a run did not succeed. Each machine is in at most one of Failed,
// NotStarted, Killed and Skipped.
type FailureCounts struct {
	Total      int // all machines of the run, including the skipped and the successful ones
	Failed     int
	NotStarted int
	// Killed is set only if the whole run was killed. A machine that was killed individually counts as failed.
	Killed int
	// Skipped counts the machines that took no part in the run, for example because of maintenance.
	Skipped int
}

// FailureCounts counts the machines on which the run did not succeed.
func (r *Run) FailureCounts() FailureCounts {
	summary := RunSummary{State: r.State}
	summary.setCounts(r.Counts)
	return summary.FailureCounts()
}

// setCounts sets r's numbers of machines from counts, which is like [Run.Counts].
func (r *RunSummary) setCounts(counts map[string]int) {
	r.Machines = counts["total"]
	// "counted" is the number of machines that decide the result. Those that did not succeed count as failed.
	r.Failed = counts["counted"] - counts[model.OK.String()]
	r.NotStarted = counts[model.NotStarted.String()]
	r.Killed = counts[model.Killed.String()]
	r.Ignored = counts["ignored"]
	r.Skipped = 0
	for _, state := range model.TargetStates() {
		if state.IsSkipped() {
			r.Skipped += counts[state.String()]
		}
	}
	r.Finished = counts["counted"] + r.Ignored + r.Skipped
}

// FailureCounts counts the machines on which the run did not succeed.
func (r *RunSummary) FailureCounts() FailureCounts {
	// r.Failed includes the machines that did not start or were killed. Subtract those that get their own count.
	counts := FailureCounts{
		Total:      r.Machines,
		Failed:     r.Failed - r.NotStarted,
		NotStarted: r.NotStarted,
		Skipped:    r.Skipped,
	}
	if r.State == model.RunKilled.String() {
		counts.Killed = r.Killed
		counts.Failed -= r.Killed
	}
	return counts
}

// Text formats the counts as a phrase such as "on 1 of 6, 4 not started". The caller puts "failed" or "killed" in front
// of the phrase. Text returns "" if c.Failed, c.Killed and c.NotStarted are all 0.
//
// formatShare formats the first count ("1 of 6"), and formatNumber formats the others.
func (c FailureCounts) Text(formatShare func(count, total int) string, formatNumber func(int) string) string {
	suffix := func(count int, label string) string {
		if count == 0 {
			return ""
		}
		return ", " + formatNumber(count) + " " + label
	}

	// Show the machines that didn't run the command separately, so that users don't take them for failed or successful.
	skipped := suffix(c.Skipped, "skipped")
	notRun := suffix(c.NotStarted, "not started") + skipped

	switch {
	case c.Killed > 0:
		return "on " + formatShare(c.Killed, c.Total) + suffix(c.Failed, "failed") + notRun
	case c.Failed > 0:
		return "on " + formatShare(c.Failed, c.Total) + notRun
	case c.NotStarted > 0:
		return "with " + formatShare(c.NotStarted, c.Total) + " not started" + skipped
	default:
		return ""
	}
}
