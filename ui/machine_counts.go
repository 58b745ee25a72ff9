package ui

import "github.com/syscollective/saltpeter/api"

// This file has the template helpers that count a run's machines by result, and that put those counts into words.
//
// In an api.RunSummary, Finished counts all machines that have a result, including Failed, Skipped and Ignored. Ignored
// counts the unreachable machines that don't count as failed. Failed includes NotStarted and Killed.

// FailedMachinesText describes how many machines of a run failed, such as "on 2 of 5 machines". The text is meant to
// follow a word such as "failed" or "killed".
func (p *page) FailedMachinesText(r *api.RunSummary) string {
	if r == nil || r.Machines == 0 {
		return ""
	}
	counts := r.FailureCounts()
	isOnAllMachines := max(counts.Failed, counts.Killed) == r.Machines
	switch {
	case !isOnAllMachines:
		return describeFailureCounts(counts)
	case r.Partial: // the run covered only some of the job's machines, so "all" would mislead
		return "on " + formatCount(r.Machines, "machine", "machines")
	case r.Machines == 1:
		return "on its only machine"
	default:
		return "on all " + formatNumber(r.Machines) + " machines"
	}
}

// describeFailedMachines returns a phrase to show after the word "failed". The failed count includes the machines that
// never started. For example, the arguments (4, 3, 5) give "on 1 of 5 machines, 3 not started". A total of 0 or 1 is
// left out of the phrase.
func describeFailedMachines(failed, notStarted, total int) string {
	return describeFailureCounts(api.FailureCounts{Total: total, Failed: failed - notStarted, NotStarted: notStarted})
}

// describeFailureCounts formats counts as a text such as "on 1 of 5 machines, 3 not started".
func describeFailureCounts(counts api.FailureCounts) string {
	formatShare := func(count, total int) string {
		if total <= 1 {
			return formatCount(count, "machine", "machines")
		}
		return formatNumber(count) + " of " + formatNumber(total) + " machines"
	}
	return counts.Text(formatShare, formatNumber[int])
}

// CommandFailureCount returns the number of machines that failed in a run, not counting those that never started the
// command.
func (*page) CommandFailureCount(r *api.RunSummary) int { return r.Failed - r.NotStarted }

// OKCount returns the number of machines that succeeded in the run.
func (p *page) OKCount(r *api.RunSummary) int { return r.Finished - r.Failed - r.Ignored - r.Skipped }

// IgnoredMachinesSuffix returns a text such as ", 2 unreachable" for the unreachable machines that a run doesn't count
// as failed. It returns "" if there are none.
func (p *page) IgnoredMachinesSuffix(r *api.RunSummary) string { return unreachableSuffix(r.Ignored) }

// MachinesNotRunSuffix returns a text such as ", 8 not started, 2 unreachable". Pages append it to the number of
// successful machines, so that users don't assume that all the others failed.
func (p *page) MachinesNotRunSuffix(r *api.RunSummary) string {
	return countSuffix(r.NotStarted, "not started") + skippedSuffix(r.Skipped) + unreachableSuffix(r.Ignored)
}

// ProgressText returns a text such as "1 of 5 done, 2 skipped" for an unfinished run.
func (p *page) ProgressText(r *api.RunSummary) string {
	return formatNumber(r.Finished-r.Skipped) + " of " + formatNumber(r.Machines) + " done" + skippedSuffix(r.Skipped)
}

func skippedSuffix(count int) string { return countSuffix(count, "skipped") }

func unreachableSuffix(count int) string { return countSuffix(count, "unreachable") }

// countSuffix returns a text such as ", 2 skipped", or "" if count is 0.
func countSuffix(count int, label string) string {
	if count == 0 {
		return ""
	}
	return ", " + formatNumber(count) + " " + label
}
