package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// The status could have thousands of warnings, so the long lists are shortened.
const (
	// maxMachineWindowsShown is the maximum number of per-machine maintenance windows that "spctl status" prints.
	maxMachineWindowsShown = 5
	// maxProblemsShown is the maximum number of configuration problems that "spctl status" prints.
	maxProblemsShown = 20
)

// statusWarnings collects the lines at the end of spctl status. A line's color shows how serious it is: red for an
// error, yellow for a warning, and plain for a note.
type statusWarnings struct{ lines []term.Cell }

func (w *statusWarnings) add(color string, texts ...string) {
	for _, text := range texts {
		w.lines = append(w.lines, term.Colored(text, color))
	}
}

func (w *statusWarnings) addf(color, format string, args ...any) {
	w.add(color, fmt.Sprintf(format, args...))
}

// showStatusWarnings prints everything in the status that needs an operator's attention.
func (c *cli) showStatusWarnings(s *api.Status, failingJobs []api.JobSummary) {
	var w statusWarnings

	// A node that is still joining knows no leader, although the cluster may have one. Don't warn in that case.
	isJoining := s.NotMemberReason != ""
	if s.Stale && !isJoining {
		w.add(term.Red, c.staleResponseWarning())
	}
	w.add(term.Red, s.Faults...)
	w.addCertificateProblem(s.Certificate)
	if isJoining {
		w.add(term.Yellow, s.NotMemberReason)
	}

	if s.Overload != "" {
		w.add(term.Yellow, s.Overload)
	}
	var overdue []string
	for i := range failingJobs {
		overdue = append(overdue, overdueLines(failingJobs[i].Name, failingJobs[i].Problems)...)
	}
	w.add(term.Yellow, shortenProblemLines(overdue)...)

	w.addDeliveryProblems(s)
	if s.Shadow != nil {
		w.add(term.Plain, shadowStatusLine(s.Shadow))
	}
	isAuthOff := s.Banner != ""
	c.authWarned = isAuthOff // the banner says so, which makes spctl's own warning redundant
	if isAuthOff {
		w.add(term.Yellow, s.Banner)
	}
	w.add(term.Yellow, c.maintenanceLines(s.Maintenance)...)
	w.addMemberProblems(s)
	w.addConfigProblems(s.Config.Problems)

	w.add(term.Yellow, s.Retention...)
	if n := s.Runs.DroppedEarly; n > 0 {
		w.addf(term.Yellow, "%s deleted earlier than history_age and history_runs allow: raise history_targets",
			units.FormatCount(int(n), "run"))
	}
	if !s.Config.Valid {
		w.add(term.Red, "the files have errors: the last good configuration stays active; see: spctl config check")
	}
	w.addFailedChecks(s)

	for i, line := range w.lines {
		if i+1 < len(w.lines) {
			line.Text = c.withoutRepeatedAdvice(line.Text, w.lines[i+1].Text)
		}
		symbol := "! "
		if line.Color == term.Plain {
			symbol = "→ "
		}
		c.stdout("%s\n", c.colorize(line.Color, symbol+term.Printable(line.Text)))
	}
}

// addFailedChecks adds the health checks that fail, except those for which the status has more recent facts.
func (w *statusWarnings) addFailedChecks(s *api.Status) {
	for _, check := range s.FailedChecks {
		isShown := slices.ContainsFunc(w.lines, func(line term.Cell) bool {
			return strings.Contains(line.Text, check.Text)
		})
		if !isShown && !slices.Contains([]string{"member", "notify", "salt"}, check.Check) {
			w.addf(term.Red, "%s; see: spctl cluster health", check.Line())
		}
	}
}

func (w *statusWarnings) addCertificateProblem(cert *api.Certificate) {
	if cert == nil || cert.Level == "" {
		return
	}
	w.addf(levelColors[cert.Level], "API: %s (%s)", cert.Problem, api.CertificateHint)
}

// addDeliveryProblems warns about events, notifications and heartbeats that the cluster could not deliver.
func (w *statusWarnings) addDeliveryProblems(s *api.Status) {
	for i := range s.Readers {
		w.add(term.Yellow, feedReaderWarnings(&s.Readers[i])...)
	}
	for i := range s.Channels {
		ch := &s.Channels[i]
		w.addf(term.Yellow, "notifications to %s are failing: %s; see: spctl notify", ch.Name, ch.Problem)
	}
	for i := range s.ChannelsThatGaveUp { // the channels that recently gave up on a notification
		w.add(term.Yellow, undeliveredNotificationsLine(&s.ChannelsThatGaveUp[i]))
	}
	for _, h := range s.Heartbeats {
		w.add(term.Yellow, heartbeatFailureLine(h))
	}
}

// addMemberProblems warns about nodes that are down or stuck, or whose files differ from the active configuration.
func (w *statusWarnings) addMemberProblems(s *api.Status) {
	for i := range s.Cluster.Members {
		m := &s.Cluster.Members[i]
		if m.GossipState == "gone" {
			w.addf(term.Yellow, "%s is down; see: spctl cluster health", m.Name)
		} else if m.UnfitReason != "" {
			w.addf(term.Yellow, "%s %s; see: spctl cluster health", m.Name, m.UnfitReason)
		}

		differs := m.ConfigDigest != "" && s.Config.Digest != "" && m.ConfigDigest != s.Config.Digest
		// The responding node reports its own files in s.Config.Problems.
		if differs && s.Config.Source != api.SourcePushed && m.ID != s.Node.ID {
			w.addf(term.Yellow, "%s: its configuration files differ from the active ones", m.Name)
		}
	}
}

func (w *statusWarnings) addConfigProblems(problems []model.Diagnostic) {
	for i, p := range problems {
		if i == maxProblemsShown {
			rest := units.FormatCount(len(problems)-i, "more problem")
			w.addf(term.Yellow, "%s with the files; see: spctl config check", rest)
			break
		}
		color := term.Yellow
		switch p.Level {
		case "error":
			color = term.Red
		case "note":
			color = term.Plain
		}
		w.addf(color, "%s", p)
	}
}

// maintenanceLines returns one line per maintenance window. If more than maxMachineWindowsShown windows apply to
// individual machines, the extra ones are replaced by a final line with their count.
func (c *cli) maintenanceLines(windows []api.Window) []string {
	var lines []string
	machineWindows := 0
	for i := range windows {
		if windows[i].Scope == "machine" {
			machineWindows++
			if machineWindows > maxMachineWindowsShown {
				continue
			}
		}
		lines = append(lines, c.maintenanceLine(&windows[i]))
	}
	if omitted := machineWindows - maxMachineWindowsShown; omitted > 0 {
		rest := units.FormatCount(omitted, "more machine")
		lines = append(lines, fmt.Sprintf("maintenance of %s: see spctl maintenance", rest))
	}
	return lines
}

// maintenanceLine describes a maintenance window or pause in one line.
func (c *cli) maintenanceLine(w *api.Window) string {
	scope := "everything"
	if w.Scope != "all" {
		scope = w.Scope + " " + w.Name
	}
	if w.Pause {
		return "pause of " + scope + " " + c.maintenanceDetails(w)
	}
	return "maintenance of " + scope + " " + c.maintenanceDetails(w)
}

// maintenanceDetails describes how long a maintenance window or pause lasts, who started it, and why.
func (c *cli) maintenanceDetails(w *api.Window) string {
	var line string
	switch {
	case w.File:
		line = "from the configuration files"
	case w.From.Time().After(c.now()):
		line = c.maintenancePeriodText(w) + " by " + w.Actor
	case w.Until != 0:
		line = fmt.Sprintf("until %s (%s) by %s", c.formatTime(w.Until), c.relativeTime(w.Until), w.Actor)
	default:
		line = fmt.Sprintf("since %s with no end time, by %s", c.relativeTime(w.From), w.Actor)
	}
	if w.Reason != "" {
		line += fmt.Sprintf(" — %q", w.Reason)
	}
	return line
}
