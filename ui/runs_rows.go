package ui

import (
	"html/template"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// This file has the template helpers for the rows of the Runs page. A row shows either a run, or a message that several
// runs printed.

// RunURL returns the URL of a run that a search found, with the matching machine selected.
func (r *runListData) RunURL(f api.FoundRun) string {
	machine := ""
	if len(f.Lines) > 0 {
		machine = f.Lines[0].Machine
	} else if f.Run.Machine != nil {
		machine = f.Run.Machine.Machine
	}
	return r.OutputURL(f.Run.ID, machine)
}

// OutputURL returns the URL of a machine's output in a run. It leads to the first line that matches the search.
func (r *runListData) OutputURL(run, machine string) string {
	if !r.HasAny("q") {
		return machineOutputURL(run, machine)
	}
	return buildURL(runURL(run), "machine", machine, "find", r.Get("q"), "regexp", r.Get("regexp")) + "#hit"
}

// MachinesText summarizes the results of a run's machines, such as "failed on 2 of 5 machines". It omits the verb
// if that is the run's state, which the row shows too.
func (r *runListData) MachinesText(run api.Run) string {
	ignored := run.Counts["ignored"] // unreachable machines that don't count as failed
	counts := run.FailureCounts()
	switch {
	case run.Machine != nil: // the list is filtered by one machine
		return run.Machine.Machine + ": " + stateLabel(run.Machine.State)
	case run.Counts["total"] == 0:
		return ""
	case counts.Killed > 0:
		return strings.TrimPrefix("killed "+describeFailureCounts(counts), run.State+" ") + unreachableSuffix(ignored)
	case counts.Failed+counts.NotStarted > 0:
		return strings.TrimPrefix("failed "+describeFailureCounts(counts), run.State+" ") + unreachableSuffix(ignored)
	case counts.Skipped > 0:
		tookPart := counts.Total - counts.Skipped - ignored
		share := formatNumber(tookPart) + " of " + formatCount(counts.Total, "machine", "machines")
		return share + skippedSuffix(counts.Skipped) + unreachableSuffix(ignored)
	default:
		return formatCount(run.Counts["total"], "machine", "machines") + unreachableSuffix(ignored)
	}
}

// RunDurationInList formats how long a run took, not counting the time that it waited to start. For an unfinished
// run, it shows the time since the cluster recorded the start.
func (p *page) RunDurationInList(r api.Run) template.HTML {
	return p.RunDuration(&api.RunSummary{ID: r.ID, Started: r.Claimed, Ended: r.Ended})
}

// Highlight converts a line of output to HTML, and highlights up to five matches of the search text.
func (r *runListData) Highlight(line string) template.HTML {
	const maxMatches = 5
	var b strings.Builder
	copied := 0 // number of bytes of line that have been written to b
	if r.highlight != nil {
		for _, match := range r.highlight.FindAll(line, maxMatches) {
			start, end := match[0], match[1]
			if start < end {
				b.WriteString(template.HTMLEscapeString(line[copied:start]))
				b.WriteString("<mark>" + template.HTMLEscapeString(line[start:end]) + "</mark>")
				copied = end
			}
		}
	}
	b.WriteString(template.HTMLEscapeString(line[copied:]))
	return template.HTML(b.String()) //nolint:gosec // escaped above
}

// placeholderPattern matches the placeholders in a message pattern such as "disk # is full on <machine>".
var placeholderPattern = regexp.MustCompile(`#|<machine>`)

// SearchPhrase returns a text that the user can search for to find more runs with the message m. It is the longest part
// without placeholders, such as "is full on" in "disk # is full on <machine>". It returns "" if no part is suitable.
func (r *runListData) SearchPhrase(m api.Message) (longest string) {
	// A message may be the recorded reason why a machine ended, such as a timeout. That text is not in the machine's
	// output, so a search wouldn't find it.
	example := m.Examples[0]
	isSearchResult := r.HasAny("q") // the query parameter with the search text
	isFromOutput := isSearchResult || example.State == "failed" || example.State == "ok"
	if !isFromOutput {
		return ""
	}

	const minLength = 4
	for _, part := range placeholderPattern.Split(m.Pattern, -1) {
		part = strings.TrimSpace(part)
		if len(part) >= minLength && len(part) > len(longest) && strings.Contains(example.Line, part) {
			longest = part
		}
	}
	return longest
}

// joinParameters lists parameters as NAME=VALUE.
func joinParameters(parameters map[string]string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		pairs = append(pairs, name+"="+parameters[name])
	}
	return strings.Join(pairs, " ")
}
