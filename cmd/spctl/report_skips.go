package main

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// showSkippedSection prints the part of a report that lists the skipped starts. It groups them by job and reason,
// except with -o wide or -o name.
func (c *cli) showSkippedSection(skips []api.JobSkip) {
	if len(skips) == 0 {
		return
	}
	c.stdoutUnlessQuiet("\nDid not run\n")
	if c.format != formatTable {
		c.showSkipsWithJobColumn(skips)
		return
	}

	t := &term.Table{
		Header:          []string{"JOB", "REASON", "TIMES", "FIRST", "LAST", "DETAIL"},
		EndsWithRemarks: true,
		OptionalColumns: []string{"FIRST"},
	}
	for _, g := range groupSkips(skips) {
		job, detail := g.jobs[0], g.Detail
		if len(g.jobs) > 1 {
			total := len(g.jobs)
			job = units.FormatCount(total, "job")
			detail = joinNamesTruncated(g.jobs, total)
		}
		t.AddRow(job, term.Colored(g.Reason, term.Yellow), g.Count, c.formatMinute(g.First), c.formatMinute(g.Last),
			detail)
	}
	c.printTable(t)
}

// reasonRanNowhere is the reason shown in a report when all machines of a run were skipped. The exact cause, such as
// maintenance, is in the skip's Detail field.
const reasonRanNowhere = "skipped"

// skipOfRun describes a run that was skipped on all machines as a skipped start.
func skipOfRun(r *api.Run) api.JobSkip {
	skip := api.Skip{Reason: reasonRanNowhere, Count: 1, First: r.Claimed, Last: r.Claimed, Detail: r.Text}
	return api.JobSkip{Job: r.Job, Group: r.Group, Skip: skip}
}

// skipGroup is one row in a report's table of skipped starts. It sums up starts that were skipped for the same reason.
type skipGroup struct {
	api.Skip
	jobs []string
}

// groupSkips groups skipped starts by job and reason, with the largest group first. If there are too many groups, it
// merges small groups that have the same reason.
func groupSkips(skips []api.JobSkip) []skipGroup {
	groups := make([]skipGroup, len(skips))
	for i := range skips {
		groups[i] = skipGroup{skips[i].Skip, []string{skips[i].Job}}
	}
	groups = mergeSkipGroups(groups, func(g *skipGroup) string {
		if g.Reason == reasonRanNowhere { // the actual cause is in Detail, so group by that too
			return g.Reason + " " + g.jobs[0] + " " + g.Detail
		}
		return g.Reason + " " + g.jobs[0]
	})
	if len(groups) <= maxSkipRows {
		return groups
	}

	// There are too many groups. Keep the largest ones, and merge the others by reason only.
	const kept = maxSkipRows / 2
	mergedAcrossJobs := mergeSkipGroups(groups[kept:], func(g *skipGroup) string { return g.Reason })
	return append(groups[:kept], mergedAcrossJobs...)
}

// mergeSkipGroups merges the groups for which keyOf returns the same key. It returns the largest group first.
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
		for _, job := range g.jobs {
			if !slices.Contains(sum.jobs, job) {
				sum.jobs = append(sum.jobs, job)
			}
		}
		if sum.Detail != g.Detail {
			sum.Detail = ""
		}
	}
	slices.SortStableFunc(merged, func(a, b skipGroup) int { return cmp.Compare(b.Count, a.Count) })
	return merged
}
