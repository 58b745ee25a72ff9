package main

import (
	"fmt"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// describeRun returns lines that describe a run's result, and say where to look for more.
func (c *cli) describeRun(detail *api.RunDetail) (lines []string) {
	r := &detail.Run
	lines = []string{c.runSummaryLine(r)}
	if detail.WaitsFor != "" {
		lines = append(lines, "it waits for "+detail.WaitsFor)
	}
	for i := range detail.Groups {
		if group := &detail.Groups[i]; group.State != model.OK.String() {
			lines = append(lines, machineGroupLine(group))
		}
	}
	if len(detail.Left) > 0 {
		lines = append(lines, "left the job with this run: "+c.joinNamesUnlessWide(detail.Left, maxNamesListed)+
			"; see: "+commandHint("jobs targets", r.Job))
	}
	if len(detail.Joined) > 0 {
		lines = append(lines, "joined the job with this run: "+c.joinNamesUnlessWide(detail.Joined, maxNamesListed))
	}

	// Suggest how to investigate.
	failures := summarizeMachineFailures(detail.Groups)
	jobExists := detail.JobExists
	if advice := jobChangeAdvice(r); advice != "" {
		lines = append(lines, advice)
	}
	if failures.waitedTooLong || r.EndReason == model.ReasonTooLate.String() {
		lines = append(lines,
			"see what it waited for: spctl status; spctl resources; "+commandHint("runs", r.Job)+
				"; or raise start_within")
	} else if isTargetingProblem(r) && jobExists {
		lines = append(lines,
			"check what the targets match now: spctl config check --online; "+commandHint("jobs targets", r.Job))
	}
	if failures.hasOutput {
		lines = append(lines, "see their output: "+commandHint("logs", r.ID, "--failed"))
	}
	hasCatchUpRuns := r.CatchUpStatus != nil && r.CatchUpStatus.RunCount > 0
	if hasCatchUpRuns {
		lines = append(lines, "see the catch-up runs for machines that were back: "+catchUpRunsLine(r.CatchUpStatus))
	} else if machine := failures.machineToDiagnose; machine != "" && !areFailedMachinesInMaintenance(detail) {
		lines = append(lines, "find out why "+machine+" did not run it: "+commandHint("doctor", machine))
	}
	if r.Retry != nil && r.Retry.Next != "" { // Next is the ID of the retry
		lines = append(lines, "see how the retry went: "+commandHint("runs show", r.Retry.Next))
	}
	return lines
}

// runSummaryLine summarizes a run in one line.
func (c *cli) runSummaryLine(r *api.Run) string {
	createdAt := r.Claimed
	line := fmt.Sprintf("run %s of %s: %s", r.ID, c.formatTime(createdAt), formatRunResult(r))
	if r.Ended != 0 {
		line += " after " + c.formatRunDuration(r)
	}
	if explanation := r.Text; explanation != "" {
		line += " (" + explanation + ")"
	}
	line = term.JoinNonEmpty("; with ", line, formatParameters(r.Parameters))
	// A kill after the run's end has stopped no command. It only canceled a retry or a catch-up run.
	if r.KilledBy != "" && !r.KilledAfterEnd {
		line += "; killed by " + r.KilledBy
	}
	return term.JoinNonEmpty("; ", line, waitBeforeStartText(r), missedRunLine(r), c.retryStatusLine(r))
}

// machineFailures summarizes the failed machines of a run. It determines which advice spctl why gives.
type machineFailures struct {
	// canRerun is true if a machine failed for a reason other than not matching the job's targets.
	canRerun bool
	// waitedTooLong is true if a machine waited longer than the job's start_within limit.
	waitedTooLong bool
	// hasOutput is true if a failed machine may have run the command, and so may have output.
	hasOutput bool
	// machineToDiagnose names a machine that never started the command, for no known reason. It may be empty.
	machineToDiagnose string
}

func summarizeMachineFailures(groups []api.MachineGroup) (failures machineFailures) {
	for i := range groups {
		group := &groups[i]
		state, known := model.ParseTargetState(group.State)
		if !known || !state.IsUnsuccessful() {
			continue
		}

		if group.EndReason != model.ReasonNotMatched.String() {
			failures.canRerun = true
		}
		if group.EndReason == model.ReasonTooLate.String() {
			failures.waitedTooLong = true
		}
		neverStarted := state == model.Unreachable || state == model.NotStarted
		if !neverStarted {
			failures.hasOutput = true
		} else if group.EndReason == "" && failures.machineToDiagnose == "" {
			failures.machineToDiagnose = group.Machines[0]
		}
	}
	return failures
}

// machineGroupLine describes a group of machines that have the same result, with their message if they share one.
func machineGroupLine(group *api.MachineGroup) string {
	state := group.State
	if group.HasExitCode() {
		state += " with " + api.ExitCodeText(group.Code, group.Signal)
	} else if group.Rebooting != "" {
		state = "rebooting (" + group.Rebooting + ")"
	}
	names := joinNamesTruncated(group.Machines, group.Count)
	text := fmt.Sprintf("  %s on %s: %s", state, units.FormatCount(group.Count, "machine"), names)
	sharedMessage := group.Line
	return term.JoinNonEmpty(" — ", text, sharedMessage) + moreLinesSuffix(group)
}

// moreLinesSuffix returns a suffix such as " (and 3 more lines)", or "" if the group's message leaves out no lines. The
// omitted lines describe other Salt states.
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

// isTargetingProblem reports whether a run reached no machine, and the job's target expression may be the cause.
func isTargetingProblem(r *api.Run) bool {
	// EndReason is set only in special cases, such as a run that was canceled or was too late.
	skippedCount := r.Counts[model.InMaintenance.String()] + r.Counts[model.Overlapping.String()]
	hasOtherCause := r.EndReason != "" || skippedCount > 0
	if hasOtherCause {
		return false
	}
	return r.State == model.RunNoTargets.String() || r.State == model.RunLaunchFailed.String()
}
