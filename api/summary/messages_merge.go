package summary

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/failure"
)

// mergeableLineGroup is a group of similar output lines. It can be merged with another group of the same type G.
type mergeableLineGroup[G any] interface {
	similarLines() *failure.Group
	merge(other G)
}

// mergeLinesSplitByHostname merges groups of output lines that are separate only because a machine printed its own
// name.
//
// Suppose that all machines print "cannot reach db1". Each machine's own name is masked before comparing, so db1's line
// lands in a separate group. This function joins the two groups.
func mergeLinesSplitByHostname[G mergeableLineGroup[G]](byKey map[string]G) {
	if len(byKey) < 2 {
		return
	}

	// findGroup is called with a group's line after the machine's name has been unmasked. It looks for another group
	// with that line, and remembers that group as the one to merge into.
	var into G
	findGroup := func(m *failure.ParsedLine) (found bool) {
		into, found = byKey[string(m.Key)]
		return found
	}
	for key, group := range byKey {
		if group.similarLines().ReparseMachineNameAsText(findGroup) {
			delete(byKey, key)
			into.merge(group)
		}
	}
}

func (g *runLineGroup) similarLines() *failure.Group { return &g.lines }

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
	if other.Last > g.Last {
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
	g.Examples = g.Examples[:min(len(g.Examples), maxExamples)]

	g.Runs += other.Runs
	for step, runs := range other.Chart {
		g.Chart[step] += runs
	}
	g.First = min(g.First, other.First)
	g.Last = max(g.Last, other.Last)
	g.lines.Merge(&other.lines)
	g.machines.addAll(&other.machines)
	g.jobs.addAll(&other.jobs)
}
