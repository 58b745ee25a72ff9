package summary

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// mergeableLineGroup is a group of similar output lines. It can be merged with another group of the same type G.
// A runLineGroup has lines from one run, and an outputLineGroup has lines from all the runs of a search.
type mergeableLineGroup[G any] interface {
	similarLines() *failure.Group
	merge(other G)
}

// mergeLinesSplitByHostname merges groups of output lines that are separate only because a machine printed its own
// name. byKey holds each group under the ParsedLine.Key of its lines.
//
// Suppose that all machines print "cannot reach db1". Each machine's own name is masked before comparing, so db1's line
// lands in a separate group. This function joins the two groups.
func mergeLinesSplitByHostname[G mergeableLineGroup[G]](byKey map[string]G) {
	if len(byKey) < 2 {
		return
	}

	// ReparseMachineNameAsText unmasks the machine's name in a group's line, and offers each possible result to
	// findDestination. If that finds a group with the same line, the reparsed group changes so that it can be merged.
	var destination G // set by findDestination
	findDestination := func(unmasked *failure.ParsedLine) (found bool) {
		destination, found = byKey[string(unmasked.Key)]
		return found
	}
	for key, group := range byKey {
		foundDestination := group.similarLines().ReparseMachineNameAsText(findDestination)
		if foundDestination {
			delete(byKey, key)
			destination.merge(group)
		}
	}
}

func (g *runLineGroup) similarLines() *failure.Group { return &g.lines }

// merge adds another group's lines to g.
func (g *runLineGroup) merge(other *runLineGroup) {
	if other.lastLine.Time > g.lastLine.Time {
		g.lastLine = other.lastLine
	}
	g.firstTime = min(g.firstTime, other.firstTime)
	g.lines.Merge(&other.lines)
	g.machines.addAll(&other.machines)
}

func (g *outputLineGroup) similarLines() *failure.Group { return &g.lines }

// merge adds another group's lines to g. The two groups must have no run in common.
func (g *outputLineGroup) merge(other *outputLineGroup) {
	// Combine the job names without duplicates. The names of the more recent group come first.
	names := slices.Concat(g.JobNames, other.JobNames)
	otherIsMoreRecent := other.Last > g.Last
	if otherIsMoreRecent {
		names = slices.Concat(other.JobNames, g.JobNames)
	}
	g.JobNames = nil
	for _, name := range names {
		if len(g.JobNames) < maxJobNames && !slices.Contains(g.JobNames, name) {
			g.JobNames = append(g.JobNames, name)
		}
	}

	// Keep the newest examples.
	g.Examples = append(g.Examples, other.Examples...)
	slices.SortStableFunc(g.Examples, func(a, b api.FoundLine) int { return cmp.Compare(b.Time, a.Time) })
	g.Examples = firstN(g.Examples, maxExamples)

	g.Runs += other.Runs
	for step, runs := range other.Chart { // the number of runs in each time step
		g.Chart[step] += runs
	}
	g.First = min(g.First, other.First)
	g.Last = max(g.Last, other.Last)
	g.lines.Merge(&other.lines)
	g.machines.addAll(&other.machines)
	g.jobs.addAll(&other.jobs)
}
