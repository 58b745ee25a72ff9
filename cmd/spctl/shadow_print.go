package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/shadow"
	"github.com/syscollective/saltpeter/internal/units"
)

// showShadowComparison prints the result of "spctl shadow report". It shows how many runs were due and how many the old
// scheduler started, and lists the missed, late and duplicate runs.
func (c *cli) showShadowComparison(comparison *shadowComparison) {
	counts := map[string]int{} // by kind of problem
	skipped := 0
	for i := range comparison.Jobs {
		skipped += comparison.Jobs[i].Skipped
		for _, f := range comparison.Jobs[i].Findings {
			counts[f.What] += f.Times
		}
	}

	line := fmt.Sprintf("%s of %s were due. The other scheduler made %d",
		units.FormatCount(comparison.due, "start"), units.FormatCount(len(comparison.Jobs), "job"), comparison.made)
	if skipped > 0 {
		line += fmt.Sprintf(" and skipped %d because the previous run was still running", skipped)
	}
	c.stdoutUnlessQuiet("%s.\n%d missed, %d late, %d duplicated\n",
		line, counts[shadow.Missed], counts[shadow.Late], counts[shadow.Duplicate])
	c.showShadowFindings(comparison)

	warn := func(color, format string, args ...any) {
		c.stderrUnlessQuiet("%s\n", c.colorize(color, "! "+fmt.Sprintf(format, args...)))
	}
	if n := counts[shadow.StartedByBoth]; n > 0 {
		warn(red, "both schedulers made %s: remove the files of the groups you took over from the other scheduler",
			units.FormatCount(n, "start"))
	}
	if comparison.After > 0 {
		warn(yellow,
			"the other scheduler's records end at %s, with %s due since: it has stopped, or this is an old copy",
			c.formatTime(comparison.Last), units.FormatCount(comparison.After, "start"))
	}
	if len(comparison.Unknown) > 0 {
		warn(yellow, "the other scheduler also starts jobs that this cluster doesn't have: %s",
			printable(strings.Join(comparison.Unknown, ", ")))
	}
}

// showShadowFindings prints the problems that a shadow report found, such as missed or late starts: one table with
// counts per job, and one with the newest problems.
func (c *cli) showShadowFindings(comparison *shadowComparison) {
	jobs := &table{header: []string{"JOB", "DUE", "MADE", "SKIPPED", "MISSED", "LATE", "AT MOST", "TWICE"}}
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
		missed := j.result.CountProblem(shadow.Missed)
		late := j.result.CountProblem(shadow.Late)
		duplicated := j.result.CountProblem(shadow.Duplicate)
		jobs.addRow(j.Job, j.Due, j.Made, j.Skipped, missed, late, maxDelay, duplicated)
	}
	if len(all) == 0 {
		return
	}

	c.stdoutUnlessQuiet("\n")
	c.printTable(jobs)
	c.showNewestFindings(all)
}

// maxFindingsShown is how many problems, such as missed or late starts, spctl shadow report lists as text.
const maxFindingsShown = 50

// showNewestFindings prints a table of up to maxFindingsShown problems, newest first. It sorts the given slice in
// place.
func (c *cli) showNewestFindings(all []shadow.Finding) {
	slices.SortStableFunc(all, func(a, b shadow.Finding) int { return b.Last.Compare(a.Last) })
	findings := &table{header: []string{"JOB", "WHAT", "TIMES", "FIRST", "LAST"}}
	for _, f := range all[:min(len(all), maxFindingsShown)] {
		description := f.What
		if f.Late > 0 {
			description += " by up to " + formatRoughDuration(time.Duration(f.Late*float64(time.Second)))
		}
		findings.addRow(f.Job, description, fmt.Sprint(f.Times), c.formatShortTime(api.TimeOf(f.First)),
			c.formatShortTime(api.TimeOf(f.Last)))
	}

	c.stdoutUnlessQuiet("\n")
	c.printTable(findings)
	if older := len(all) - maxFindingsShown; older > 0 {
		c.stderrUnlessQuiet("and %d older ones: -o json lists all\n", older)
	}
}

// shadowStatusLine returns the status line for shadow mode, in which another scheduler starts the jobs. The line lists
// any job groups that this cluster already starts itself.
func shadowStatusLine(s *api.Shadow) string {
	if len(s.TakenOver) == 0 {
		return "shadow: another scheduler starts the jobs; to compare: spctl shadow report"
	}
	return "shadow: another scheduler starts the jobs, except for the groups " + strings.Join(s.TakenOver, ", ")
}
