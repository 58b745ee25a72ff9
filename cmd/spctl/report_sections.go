package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	plaintext "github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/units"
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

// showFailedSection prints a report's failed runs, grouped into one row per job and message. With -o wide, it also
// lists the individual runs. With -o name, or if the node can't group runs, it lists only the individual runs.
func (c *cli) showFailedSection(report *periodReport) {
	if len(report.Failures) > 0 && c.format != formatName {
		c.stdoutUnlessQuiet("\nFailed\n")
		c.showFailureGroups(report.Failures)
	}
	listsRuns := c.format != formatTable || len(report.Failures) == 0
	if listsRuns && len(report.Failed) > 0 {
		c.stdoutUnlessQuiet("\nFailed runs\n")
		c.printTable(c.runsTable(report.Failed))
	}
}

func (c *cli) showFailureGroups(groups []api.FailedRunGroup) {
	t := &table{
		header:         []string{"JOB", "NOW", "RUNS", "FIRST", "LAST", "LAST RESULT", "MESSAGE"},
		wrapLastColumn: true,
		optional:       []string{"FIRST"},
	}
	shown, omitted := groups, []api.FailedRunGroup(nil)
	if c.format != formatWide {
		shown, omitted = selectFailureGroups(groups)
	}
	for i := range shown {
		g := &shown[i]
		t.addRow(g.Job, jobStateCell(g.JobState), g.Count, c.formatMinute(g.First), c.formatMinute(g.Last),
			formatRunResult(&g.Newest), c.describeFailureGroup(g))
	}
	c.printTable(t)
	if len(omitted) > 0 {
		c.stdoutUnlessQuiet("%s", wrapText(printable(describeOmittedGroups(shown, omitted)), "", "", c.textWidth()))
	}
}

// selectFailureGroups splits groups of failed runs into those that get a row in the report and those that don't fit. It
// keeps their order. Every job gets a row before any job gets a second one.
func selectFailureGroups(groups []api.FailedRunGroup) (shown, omitted []api.FailedRunGroup) {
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

// describeOmittedGroups returns a line that counts the failed runs that did not fit in a report's table. The line also
// names the jobs that are still failing but don't appear in the table at all.
func describeOmittedGroups(shown, omitted []api.FailedRunGroup) string {
	isMentioned := map[string]bool{}
	for i := range shown {
		isMentioned[shown[i].Job] = true
	}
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
	return line + " Also still failing: " + joinNamesUpTo(failing, len(failing), maxOmittedJobNames)
}

func jobStateCell(state string) cell {
	switch state {
	case api.JobStateFailing:
		return cell{state, red}
	case saltpeter.RunOK.String():
		return cell{state, green}
	default:
		return cell{state, yellow}
	}
}

// describeFailureGroup returns the message of a group of failed runs, in the form "machine: result: message". The
// result, such as "lost", is omitted for an ordinary failure with a nonzero exit code.
func (c *cli) describeFailureGroup(g *api.FailedRunGroup) string {
	if g.Unread {
		return "(older runs; too many to read their messages)"
	}
	message := g.Line
	if c.format != formatWide {
		message = plaintext.SingleLine(message, maxReportMessageBytes)
	}
	switch {
	case g.State == saltpeter.Failed.String():
		message = api.FailureText(g.State, g.Code, message)
	case g.State != g.Newest.State:
		message = joinNonEmpty(": ", g.State, message)
	}
	message = joinNonEmpty(": ", g.Machine, message)
	if g.Newest.Cause == saltpeter.CauseExec {
		message += " (last: " + g.Newest.ID + ")"
	}
	if g.OtherMessages > 0 {
		message += " (and " + units.FormatCount(g.OtherMessages, "other message") + ")"
	}
	if g.MachineRecovered {
		message += "; no longer failing on " + g.Machine
	}
	if names := g.JobFailsElsewhere; len(names) > 0 {
		message = joinNonEmpty("; also ", message, "still failing on "+joinFirstNames(names))
	}
	return message
}

// showRunningSection prints the runs that have not ended. If there are too many, it keeps the oldest, which are the
// most likely to hang.
func (c *cli) showRunningSection(runs []api.Run) {
	if len(runs) == 0 {
		return
	}
	omitted := 0
	if c.format == formatTable {
		omitted = max(len(runs)-maxRunningRows, 0)
	}
	c.stdoutUnlessQuiet("\nStill running\n")
	c.printTable(c.runsTable(runs[omitted:]))
	if omitted > 0 {
		c.stdoutUnlessQuiet("and %s; see -o wide\n", units.FormatCount(omitted, "newer run"))
	}
}

// reasonRanNowhere is the reason that a report shows when a run skipped all its machines. The exact cause is in the
// run's text: machine maintenance, overlap, a pause or the job's removal.
const reasonRanNowhere = "skipped"

// skipGroup holds skipped starts that have the same reason.
type skipGroup struct {
	api.Skip
	jobs []string
}

// showSkippedSection prints a report's skipped starts, with one row per job and reason. With -o wide or -o name, each
// series of consecutive skipped starts gets its own row.
func (c *cli) showSkippedSection(skips []api.JobSkip) {
	if len(skips) == 0 {
		return
	}
	c.stdoutUnlessQuiet("\nDid not run\n")
	if c.format != formatTable {
		c.showAllSkips(skips)
		return
	}
	t := &table{header: []string{"JOB", "REASON", "TIMES", "FIRST", "LAST", "DETAIL"}, wrapLastColumn: true}
	for _, g := range groupSkips(skips) {
		job, detail := g.jobs[0], g.Detail
		if len(g.jobs) > 1 {
			job = units.FormatCount(len(g.jobs), "job")
			detail = joinNamesTruncated(g.jobs, len(g.jobs))
		}
		t.addRow(job, cell{g.Reason, yellow}, g.Count, c.formatMinute(g.First), c.formatMinute(g.Last), detail)
	}
	c.printTable(t)
}

// groupSkips groups skipped starts by job and reason, with the largest group first. If that gives more than maxSkipRows
// groups, the smaller groups that share a reason are merged across jobs.
func groupSkips(skips []api.JobSkip) []skipGroup {
	groups := make([]skipGroup, len(skips))
	for i := range skips {
		groups[i] = skipGroup{skips[i].Skip, []string{skips[i].Job}}
	}
	groups = mergeSkipGroups(groups, func(g *skipGroup) string {
		if g.Reason == reasonRanNowhere { // only the detail has the cause
			return g.Reason + " " + g.jobs[0] + " " + g.Detail
		}
		return g.Reason + " " + g.jobs[0]
	})
	if len(groups) <= maxSkipRows {
		return groups
	}
	const kept = maxSkipRows / 2
	return append(groups[:kept], mergeSkipGroups(groups[kept:], func(g *skipGroup) string { return g.Reason })...)
}

// mergeSkipGroups merges the groups that have the same key, and sorts the result with the largest first. If merged
// groups differ in their Detail field, the field is cleared.
func mergeSkipGroups(groups []skipGroup, keyOf func(*skipGroup) string) (merged []skipGroup) {
	indexByKey := map[string]int{}
	for _, g := range groups {
		i, found := indexByKey[keyOf(&g)]
		if !found {
			indexByKey[keyOf(&g)] = len(merged)
			merged = append(merged, g)
			continue
		}
		sum := &merged[i]
		sum.Count += g.Count
		sum.First = min(sum.First, g.First)
		sum.Last = max(sum.Last, g.Last)
		sum.jobs = slices.Compact(append(sum.jobs, g.jobs...))
		if sum.Detail != g.Detail {
			sum.Detail = ""
		}
	}
	slices.SortStableFunc(merged, func(a, b skipGroup) int { return cmp.Compare(b.Count, a.Count) })
	return merged
}
