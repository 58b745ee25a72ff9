package ui

import "github.com/syscollective/saltpeter/api"

// A run's page lists the run's machines in sections by outcome, such as "2 failed" and "14 ok". A stacked bar shows the
// share of each outcome. The API has already put machines with the same result into groups, so this file only has to
// sort those groups into sections.

// outcomeSection lists the machines of a run that have the same kind of outcome, such as failed or ok.
type outcomeSection struct {
	Class, Title string
	Groups       []api.MachineGroup
}

// The kinds of outcome by which a run's page groups the machines, in the order in which it lists them.
const (
	outcomeFailed = iota
	outcomeNotStarted
	outcomeKilled
	outcomeRebooting
	outcomeRunning
	outcomeWaiting
	outcomeSkipped
	outcomeOK
	outcomeIgnored // unreachable machines that don't count as failed
	outcomeKindCount
)

// outcomeStyles holds the label of each kind of outcome, and its CSS classes in the list of machines and in the bar.
var outcomeStyles = [outcomeKindCount]struct{ label, sectionClass, barClass string }{
	outcomeFailed:     {"failed", "bad", "bad"},
	outcomeNotStarted: {"not started", "warn", "skip"},
	outcomeKilled:     {"killed", "", "skip"},
	outcomeRebooting:  {"rebooting", "run", "run"},
	outcomeRunning:    {"running", "run", "run"},
	outcomeWaiting:    {"waiting", "wait", "plan"},
	outcomeSkipped:    {"skipped", "wait", "skip"},
	outcomeOK:         {"ok", "ok", "ok"},
	outcomeIgnored:    {"unreachable", "wait", "skip"},
}

// Layout of the bar that shows each outcome's share of a run's machines, in SVG units.
const (
	outcomeBarWidth = 1000
	// minSegmentWidth is the minimum width of one part of the bar, including segmentGap.
	minSegmentWidth = 3
	segmentGap      = 2
)

// groupByOutcome divides the run's machines into r.Sections, with failures first. It also draws r.OutcomeBar.
func (r *runData) groupByOutcome() {
	var groupsByKind [outcomeKindCount][]api.MachineGroup
	var countByKind [outcomeKindCount]int
	for _, g := range r.Detail.Groups {
		kind := r.outcomeKind(g.State)
		if g.Rebooting != "" {
			kind = outcomeRebooting
		}
		groupsByKind[kind] = append(groupsByKind[kind], g)
		countByKind[kind] += g.Count
	}

	bar := svgPaths{}
	x := 0
	total := max(r.Detail.Run.Counts["total"], 1)
	for kind, style := range outcomeStyles {
		count := countByKind[kind]
		if count == 0 {
			continue
		}
		r.Sections = append(r.Sections, outcomeSection{
			Class:  style.sectionClass,
			Title:  formatNumber(count) + " " + style.label,
			Groups: groupsByKind[kind],
		})
		width := max(count*outcomeBarWidth/total, minSegmentWidth)
		// Draw the segment as a horizontal line in SVG path syntax.
		bar.add(style.barClass, "M%d 5H%d", x, x+width-segmentGap)
		x += width
	}
	r.OutcomeBar = bar.render("bad", "skip", "run", "plan", "ok")
}

// outcomeKind returns the kind of outcome of a machine in the given state, such as outcomeFailed.
func (r *runData) outcomeKind(state string) int {
	switch {
	case r.isIgnoredUnreachable(state):
		return outcomeIgnored
	case state == "not-started":
		return outcomeNotStarted
	case state == "killed":
		return outcomeKilled
	case isUnsuccessful(state):
		return outcomeFailed
	case state == "waiting":
		return outcomeWaiting
	case state == "maintenance" || state == "overlap" || state == "unmatched":
		return outcomeSkipped
	case state == "ok":
		return outcomeOK
	default:
		return outcomeRunning
	}
}

// countOutcomes counts the run's failed, killed, ignored and unfinished machines.
func (r *runData) countOutcomes() {
	counts := r.Detail.Run.Counts
	r.Ignored = counts["ignored"] // unreachable machines that don't count as failed
	r.Killed = counts["killed"]
	r.Failed = counts["counted"] - counts["ok"] - r.Killed
	r.Unfinished = counts["waiting"] + counts["launched"] + counts["granted"] + counts["started"]
}

// isIgnoredUnreachable reports whether the run ignores machines in the given state instead of counting them as failed.
// Only the state "unreachable" can be ignored.
func (r *runData) isIgnoredUnreachable(state string) bool {
	return state == "unreachable" && r.Detail.Run.Counts["ignored"] > 0
}
