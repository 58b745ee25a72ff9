package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/shadow"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// In shadow mode, another scheduler starts the jobs, and this cluster only records when they were due. "spctl shadow
// report" compares the two. A finding is a problem with a job's starts, such as a missed, late or duplicate one. One
// finding can cover several consecutive starts.

// showShadowComparison prints the result of "spctl shadow report": the totals, the findings and any warnings.
func (c *cli) showShadowComparison(comparison *shadowComparison) {
	startsByProblem := map[string]int{}
	skipped := 0
	for i := range comparison.Jobs {
		skipped += comparison.Jobs[i].Skipped
		for _, f := range comparison.Jobs[i].Findings {
			startsByProblem[f.Kind] += f.Count
		}
	}

	line := fmt.Sprintf("%s of %s were due. The other scheduler made %d",
		units.FormatCount(comparison.due, "start"), units.FormatCount(len(comparison.Jobs), "job"), comparison.made)
	if skipped > 0 {
		line += fmt.Sprintf(" and skipped %d because the previous run was still running", skipped)
	}
	c.stdoutUnlessQuiet("%s.\n%d missed, %d late, %d duplicated\n",
		line, startsByProblem[shadow.Missed], startsByProblem[shadow.Late], startsByProblem[shadow.Duplicate])
	c.showShadowFindings(comparison)
	c.showShadowWarnings(comparison, startsByProblem[shadow.StartedByBoth])
}

// showShadowWarnings prints the warnings of a shadow report. startedByBoth counts the starts that both schedulers made.
func (c *cli) showShadowWarnings(comparison *shadowComparison, startedByBoth int) {
	warn := func(color, format string, args ...any) {
		c.stderrUnlessQuiet("%s\n", c.colorize(color, "! "+fmt.Sprintf(format, args...)))
	}
	if startedByBoth > 0 {
		warn(term.Red, "both schedulers made %s: remove the files of the groups you took over from the other scheduler",
			units.FormatCount(startedByBoth, "start"))
	}
	lastRecordAt, dueAfterLastRecord := comparison.Last, comparison.After
	if dueAfterLastRecord > 0 {
		warn(term.Yellow,
			"the other scheduler's records end at %s, with %s due since: it has stopped, or this is an old copy",
			c.formatTime(lastRecordAt), units.FormatCount(dueAfterLastRecord, "start"))
	}
	if len(comparison.Unknown) > 0 {
		warn(term.Yellow, "the other scheduler also starts jobs that this cluster doesn't have: %s",
			term.Printable(strings.Join(comparison.Unknown, ", ")))
	}
}

// showShadowFindings prints two tables: the counts for each job that has findings, and the newest findings.
func (c *cli) showShadowFindings(comparison *shadowComparison) {
	jobs := &term.Table{Header: []string{"JOB", "DUE", "MADE", "SKIPPED", "MISSED", "LATE", "AT MOST", "TWICE"}}
	var all []shadow.Finding
	for i := range comparison.Jobs {
		j := &comparison.Jobs[i]
		if len(j.Findings) == 0 {
			continue
		}
		all = append(all, j.Findings...)
		maxDelay := "-"
		if d := j.result.MaxDelay(); d > 0 {
			maxDelay = formatRoughDuration(d)
		}
		missed := j.result.CountKind(shadow.Missed)
		late := j.result.CountKind(shadow.Late)
		duplicated := j.result.CountKind(shadow.Duplicate)
		jobs.AddRow(j.Job, j.Due, j.Made, j.Skipped, missed, late, maxDelay, duplicated)
	}
	if len(all) == 0 {
		return
	}

	c.stdoutUnlessQuiet("\n")
	c.printTable(jobs)
	c.showNewestFindings(all)
}

// maxFindingsShown limits the number of findings in the text output of "spctl shadow report".
const maxFindingsShown = 50

// showNewestFindings prints a table of up to maxFindingsShown findings, newest first. It sorts the given slice in
// place.
func (c *cli) showNewestFindings(all []shadow.Finding) {
	slices.SortStableFunc(all, func(a, b shadow.Finding) int { return b.Last.Compare(a.Last) })
	findings := &term.Table{Header: []string{"JOB", "WHAT", "TIMES", "FIRST", "LAST"}, NameColumn: term.NoNameColumn}
	for _, f := range all[:min(len(all), maxFindingsShown)] {
		description := f.Kind
		if maxDelaySeconds := f.MaxDelaySeconds; maxDelaySeconds > 0 {
			description += " by up to " + formatRoughDuration(time.Duration(maxDelaySeconds*float64(time.Second)))
		}
		findings.AddRow(f.Job, description, fmt.Sprint(f.Count), c.formatShortTime(api.TimeOf(f.First)),
			c.formatShortTime(api.TimeOf(f.Last)))
	}

	c.stdoutUnlessQuiet("\n")
	c.printTable(findings)
	if older := len(all) - maxFindingsShown; older > 0 {
		c.stderrUnlessQuiet("and %d older ones: -o json lists all\n", older)
	}
}

// shadowStatusLine returns the status line for shadow mode. It lists any job groups that this cluster already starts
// itself.
func shadowStatusLine(s *api.Shadow) string {
	if len(s.TakenOver) == 0 {
		return "shadow: another scheduler starts the jobs; to compare: spctl shadow report"
	}
	return "shadow: another scheduler starts the jobs, except for the groups " + strings.Join(s.TakenOver, ", ")
}
