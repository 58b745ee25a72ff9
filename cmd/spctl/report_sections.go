package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// These limits keep a report to about two screens. They don't apply with -o wide.
const (
	maxFailureRows        = 12
	maxFailureRowsPerJob  = 3
	maxRunningRows        = 6
	maxSkipRows           = 6
	maxReportMessageBytes = 130
	maxOmittedJobNames    = 20
)

// showFailedSection prints the part of a report that lists the failed runs.
func (c *cli) showFailedSection(report *periodReport) {
	// report.Failed holds the runs. report.Failures groups them by job and message, which is the normal view.
	if len(report.Failures) > 0 {
		heading := "Failed"
		if report.Starts[api.ClassKilled] > 0 {
			heading = "Failed or killed"
		}
		c.stdoutUnlessQuiet("\n%s\n", heading)
		c.showFailureGroups(report.Failures)
	}

	// List the individual runs with -o wide or -o name, or if there are no groups.
	listsRuns := c.format != formatTable || len(report.Failures) == 0
	if listsRuns && len(report.Failed) > 0 {
		c.stdoutUnlessQuiet("\nFailed runs\n")
		c.printTable(c.runsTable(report.Failed))
	}
}

func (c *cli) showFailureGroups(groups []api.FailedRunGroup) {
	t := &term.Table{
		NameColumn:      term.NoNameColumn,
		Header:          []string{"JOB", "NOW", "RUNS", "FIRST", "LAST", "LAST RESULT", "MESSAGE"},
		EndsWithRemarks: true,
		OptionalColumns: []string{"FIRST"},
	}
	shown := groups
	var omitted []api.FailedRunGroup
	if c.format != formatWide {
		shown, omitted = selectFailureGroupsToShow(groups)
	}
	for i := range shown {
		g := &shown[i]
		t.AddRow(g.Job, jobStateCell(g.JobState), g.Count, c.formatMinute(g.First), c.formatMinute(g.Last),
			formatRunResult(g.Newest.WithStartCounts()), c.describeFailureGroup(g))
	}
	c.printTable(t)
	if len(omitted) > 0 {
		const noPrefix = ""
		line := term.Printable(describeOmittedGroups(shown, omitted))
		c.stdoutUnlessQuiet("%s", term.WrapText(line, noPrefix, noPrefix, c.textWidth()))
	}
}

// selectFailureGroupsToShow chooses which groups of failed runs fit in the report, at one row per group. Every job gets
// one row before any job gets a second. Both results keep the original order.
func selectFailureGroupsToShow(groups []api.FailedRunGroup) (shown, omitted []api.FailedRunGroup) {
	// Each pass gives every job one more row, until the table is full.
	isShown := make([]bool, len(groups))
	count := 0
	for range maxFailureRowsPerJob {
		hasNewRow := map[string]bool{}
		for i := range groups {
			if !isShown[i] && !hasNewRow[groups[i].Job] && count < maxFailureRows {
				hasNewRow[groups[i].Job] = true
				isShown[i] = true
				count++
			}
		}
	}

	for i := range groups {
		if isShown[i] {
			shown = append(shown, groups[i])
		} else {
			omitted = append(omitted, groups[i])
		}
	}
	return shown, omitted
}

// describeOmittedGroups summarizes in one line the failed runs that did not fit in a report's table.
func describeOmittedGroups(shown, omitted []api.FailedRunGroup) string {
	isMentioned := map[string]bool{}
	for i := range shown {
		isMentioned[shown[i].Job] = true
	}

	// Count the omitted runs and their jobs. Collect the jobs that are still failing but have no row in the table.
	runs := 0
	jobs := map[string]bool{}
	var failing []string
	for i := range omitted {
		g := &omitted[i]
		runs += g.Count
		jobs[g.Job] = true
		if g.JobState == api.JobStateFailing && !isMentioned[g.Job] {
			isMentioned[g.Job] = true
			failing = append(failing, g.Job)
		}
	}

	line := fmt.Sprintf("and %s of %s; see -o wide.",
		units.FormatCount(runs, "more failed run"), units.FormatCount(len(jobs), "job"))
	if len(failing) == 0 {
		return line
	}
	return line + " Also still failing: " + units.JoinNames(failing, len(failing), maxOmittedJobNames)
}

func jobStateCell(state string) term.Cell {
	switch state {
	case api.JobStateFailing:
		return term.Colored(state, term.Red)
	case model.RunOK.String():
		return term.Colored(state, term.Green)
	default:
		return term.Colored(state, term.Yellow)
	}
}

// describeFailureGroup returns the error message that a group of failed runs has in common, with details such as the
// machine's name.
func (c *cli) describeFailureGroup(g *api.FailedRunGroup) string {
	if g.Unread { // the node did not read the output of these runs
		return "(older runs; too many to read their messages)"
	}

	// Build "machine: result: message". g.State is the result, such as "lost". Leave it out if the table already shows
	// it as the state of the newest run.
	message := g.Line
	if c.format != formatWide {
		message = plain.ElideMiddle(message, maxReportMessageBytes)
	}
	switch {
	case g.State == model.Failed.String() && g.Code != 0: // without a code, the run failed as a whole
		message = api.FailureText(g.State, g.Code, message)
	case g.State != g.Newest.State && !strings.HasPrefix(message, g.State):
		message = term.JoinNonEmpty(": ", g.State, message)
	}
	message = term.JoinNonEmpty(": ", g.Machine, message)

	// Append the remarks.
	if g.Newest.Cause == model.CauseExec { // a one-off command has no job by which to find the run
		message += " (last: " + g.Newest.ID + ")"
	}
	if g.OtherMessages > 0 {
		message += " (and " + units.FormatCount(g.OtherMessages, "other message") + ")"
	}
	if g.MachineRecovered {
		message += "; no longer failing on " + g.Machine
	}
	if names := g.JobFailsElsewhere; len(names) > 0 {
		message = term.JoinNonEmpty("; also ", message, "still failing on "+joinFirstNames(names))
	}
	if g.JobKnown != nil {
		message = term.JoinNonEmpty("; ", message, "marked as known "+c.describeKnownFailure(g.JobKnown))
	}
	return message
}

// showProblemsSection prints the open problems that the section of failed runs doesn't show.
func (c *cli) showProblemsSection(report *periodReport) {
	var lines []string
	for _, job := range slices.Sorted(maps.Keys(report.Problems)) {
		hasFailedRuns := slices.ContainsFunc(report.Failures, func(g api.FailedRunGroup) bool { return g.Job == job })
		for _, p := range report.Problems[job] {
			if p.Kind != api.JobProblemFailed || !hasFailedRuns {
				lines = append(lines, problemLine(job, p))
			}
		}
	}
	if len(lines) == 0 {
		return
	}
	if c.format != formatWide {
		lines = shortenProblemLines(lines)
	}

	c.stdoutUnlessQuiet("\nOther open problems\n")
	for _, line := range lines {
		c.stdout("%s\n", term.Printable(line))
	}
}

// showHeldBackSection prints the jobs that wait for a job that has failed.
func (c *cli) showHeldBackSection(holdsBack map[string][]string) {
	var lines []string
	for _, job := range slices.Sorted(maps.Keys(holdsBack)) {
		lines = append(lines, term.Printable(describeWaitingJobs(holdsBack[job], job)))
	}
	if c.format != formatWide {
		lines = shortenProblemLines(lines)
	}
	if len(lines) > 0 {
		c.stdoutUnlessQuiet("\nHeld back by a failure\n%s\n", strings.Join(lines, "\n"))
	}
}

// showDepartures prints one line about the machines that have left jobs.
func (c *cli) showDepartures(jobsByMachine map[string][]string) {
	var parts []string
	for _, machine := range slices.Sorted(maps.Keys(jobsByMachine)) {
		parts = append(parts, machine+" ("+c.joinNamesUnlessWide(jobsByMachine[machine], 2)+")")
	}
	if len(parts) > 0 {
		c.stdoutUnlessQuiet("\nMachines that left jobs: %s\n",
			term.Printable(c.joinNamesUnlessWide(parts, maxNamesListed)))
	}
}

// showRunningSection prints the starts that have not ended. If there are too many, it keeps the oldest, which are
// the most likely to hang.
func (c *cli) showRunningSection(report *periodReport) {
	runs := report.Running
	if len(runs) == 0 {
		return
	}
	omitted := 0
	if c.format == formatTable {
		omitted = max(len(runs)-maxRunningRows, 0) // the newest runs come first
	}
	heading := "Still running"
	if report.Starts[api.ClassRetrying] > 0 {
		heading = "Still running, or waiting for a retry"
	}
	c.stdoutUnlessQuiet("\n%s\n", heading)
	c.printTable(c.runsTable(runs[omitted:]))
	if omitted > 0 {
		c.stdoutUnlessQuiet("and %s; see -o wide\n", units.FormatCount(omitted, "newer run"))
	}
}
