package main

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/units"
)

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

// reasonRanNowhere is the reason that a report shows when a run skipped all its machines. The exact cause is in the
// run's text: machine maintenance, overlap, a pause or the job's removal.
const reasonRanNowhere = "skipped"

// skipGroup holds skipped starts that have the same reason.
type skipGroup struct {
	api.Skip
	jobs []string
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

	// There are too many groups. Keep the largest ones, and merge the others by reason only.
	const kept = maxSkipRows / 2
	mergedAcrossJobs := mergeSkipGroups(groups[kept:], func(g *skipGroup) string { return g.Reason })
	return append(groups[:kept], mergedAcrossJobs...)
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
