package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/units"
)

// isTargetingProblem reports whether the job's targets may be the reason why a run got no machines.
func isTargetingProblem(r *api.Run) bool {
	if r.EndReason != "" || r.Counts[saltpeter.InMaintenance.String()] > 0 {
		return false
	}
	return r.State == saltpeter.RunNoTargets.String() || r.State == saltpeter.RunLaunchFailed.String()
}

// runSummaryLine summarizes a run in one line.
func (c *cli) runSummaryLine(r *api.Run) string {
	line := fmt.Sprintf("run %s of %s: %s", r.ID, c.formatTime(r.Claimed), formatRunResult(r))
	if r.Ended != 0 {
		line += " after " + c.formatRunDuration(r)
	}
	if r.Text != "" {
		line += " (" + r.Text + ")"
	}
	line = joinNonEmpty("; with ", line, formatParameters(r.Parameters))
	if r.KilledBy != "" && !r.KilledAfterEnd {
		line += "; killed by " + r.KilledBy
	}
	return joinNonEmpty("; ", line, runWaitText(r), catchUpParentLine(r), c.retryLine(r))
}

// moreLinesSuffix returns a suffix such as " (and 3 more lines)", or "". When several Salt states fail, only one line
// of the output is shown. The suffix counts the lines about the other states.
func moreLinesSuffix(group *api.MachineGroup) string {
	if group.MoreLines == 0 {
		return ""
	}
	count := units.FormatCount(group.MoreLines, "more line")
	if group.MoreLinesAtLeast {
		count = "at least " + count
	}
	return " (and " + count + ")"
}

// describeRun returns lines that describe a run's result, and say what to do next.
func (c *cli) describeRun(detail *api.RunDetail) []string {
	lines, canRerun := c.describeRunResult(detail)
	if canRerun {
		lines = append(lines, rerunAdvice(detail)...)
	}
	return lines
}

// describeRunResult returns lines that describe a run's result and how to investigate it. It also reports whether the
// run can be repeated on its failed machines.
func (c *cli) describeRunResult(detail *api.RunDetail) (lines []string, canRerun bool) {
	r := &detail.Run
	lines = []string{c.runSummaryLine(r)}
	hasOutput := false
	silentMachine := ""
	waitedTooLong := r.EndReason == saltpeter.ReasonTooLate.String()
	if detail.WaitsFor != "" {
		lines = append(lines, "it waits for "+detail.WaitsFor)
	}
	for i := range detail.Groups {
		group := &detail.Groups[i]
		if group.State == saltpeter.OK.String() {
			continue
		}
		names := joinNamesTruncated(group.Machines, group.Count)
		state := group.State
		if group.State == saltpeter.Failed.String() {
			state += " with " + api.ExitCodeText(group.Code, group.Signal)
		}
		text := fmt.Sprintf("  %s on %s: %s", state, units.FormatCount(group.Count, "machine"), names)
		lines = append(lines, joinNonEmpty(" — ", text, group.Line)+moreLinesSuffix(group))
		if s, ok := saltpeter.ParseTargetState(group.State); ok && s.Final() && !s.IsSkipped() {
			canRerun = canRerun || group.EndReason != saltpeter.ReasonNotMatched.String()
			waitedTooLong = waitedTooLong || group.EndReason == saltpeter.ReasonTooLate.String()
			if s != saltpeter.Unreachable && s != saltpeter.NotStarted {
				hasOutput = true
			} else if group.EndReason == "" {
				silentMachine = cmp.Or(silentMachine, group.Machines[0])
			}
		}
	}
	if advice := jobChangeAdvice(r); advice != "" {
		lines = append(lines, advice)
	}
	if waitedTooLong {
		lines = append(lines,
			"see what it waited for: spctl resources; "+commandHint("runs", r.Job)+"; or raise start_within")
	} else if isTargetingProblem(r) && detail.Job {
		lines = append(lines,
			"check what the targets match now: spctl config check --online; "+commandHint("jobs targets", r.Job))
	}
	if hasOutput {
		lines = append(lines, "see their output: "+commandHint("logs", r.ID, "--failed"))
	}
	if r.CatchUpStatus != nil && r.CatchUpStatus.RunCount > 0 {
		lines = append(lines, "see the catch-up runs for machines that were back: "+catchUpRunsLine(r.CatchUpStatus))
	} else if silentMachine != "" && !areFailedMachinesInMaintenance(detail) {
		lines = append(lines, "find out why "+silentMachine+" did not run it: "+commandHint("doctor", silentMachine))
	}
	if r.Retry != nil && r.Retry.Next != "" {
		return append(lines, "see how the retry went: "+commandHint("runs show", r.Retry.Next)), false
	}
	return lines, canRerun && detail.Job && r.Final()
}

// rerunAdvice returns advice on repeating a finished run on its failed machines. If a rerun is unnecessary or
// impossible, the advice says why.
func rerunAdvice(detail *api.RunDetail) (lines []string) {
	r := &detail.Run
	check := cmp.Or(detail.Rerun, &api.RerunCheck{}) // older nodes omit it
	if check.Warning != "" {
		lines = append(lines, check.Warning)
	}
	switch {
	case check.Machines > 0 && check.Succeeded == check.Machines:
		return lines
	case check.JobInMaintenance:
		return append(lines, "it can't be run again while the job is in maintenance; see: spctl maintenance")
	case areFailedMachinesInMaintenance(detail):
		return append(lines, "a new run would skip those machines, which are in maintenance; see: spctl maintenance")
	case check.TargetsChanged && check.JobFailing:
		return append(lines, "its targets have changed since; "+fullRunAdvice(r.Job))
	case check.Warning != "" && check.JobFailing:
		return append(lines, rerunFailingMachinesAdvice(r.Job))
	case check.Warning != "":
		return lines // --failed-of would repeat the newer runs' work
	}
	advice := "run it again on those machines: "
	if r.Retry != nil && r.Retry.At != 0 {
		advice = "or run it again now, instead of the retry: "
	}
	return append(lines, advice+commandHint("start", r.Job, "--failed-of", r.ID, "--follow"))
}

func areFailedMachinesInMaintenance(detail *api.RunDetail) bool {
	return detail.Rerun != nil && detail.Rerun.InMaintenance == detail.Rerun.Machines
}

func fullRunAdvice(job string) string {
	return "a full run that succeeds clears the old failures: " + commandHint("start", job, "--follow")
}

// findUnmatchedMachines returns the elements of machines that a run left out because they didn't match the job's
// targets.
func findUnmatchedMachines(detail *api.RunDetail, machines []string) []string {
	var unmatched []string
	if r := &detail.Run; isTargetingProblem(r) && r.State == saltpeter.RunNoTargets.String() && r.Counts["total"] == 0 {
		unmatched = r.Subset
	}
	for i := range detail.Groups {
		g := &detail.Groups[i]
		if g.State == saltpeter.Unmatched.String() || g.EndReason == saltpeter.ReasonNotMatched.String() {
			unmatched = slices.Concat(unmatched, g.Machines)
		}
	}
	isMatched := func(name string) bool { return !slices.Contains(unmatched, name) }
	return slices.DeleteFunc(slices.Clone(machines), isMatched)
}

func rerunFailingMachinesAdvice(job string) string {
	return "run it again where it still fails: " + commandHint("start", job, "--failed", "--follow")
}
