package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the state of the node, the cluster and the configuration",
		Long: "Show the state of the node, the cluster and the configuration. " +
			"The exit code is 1 while something is broken, the files have errors, no leader is known or no Salt master works. " +
			"One node being down doesn't count: use spctl cluster health for that.",
		Args: exactly(),
		RunE: c.asking(c.status),
	}
}

func (c *cli) status(ctx context.Context, cl *client.Client, _ []string) error {
	answer, err := cl.Status(ctx)
	err = answered(c, answer, err, c.showStatus)
	s := &answer.Value
	good := len(s.Faults) == 0 && s.Cluster.Leader != "" && s.Config.Valid && s.Launcher.Problem == "" && (s.Certificate == nil || s.Certificate.Level != api.LevelFail)
	return judged(err, good, exitFailed)
}

func (c *cli) showStatus(s *api.Status) {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%s %s\n", c.paint(faint, fmt.Sprintf("%-11s", name)), printable(fmt.Sprintf(format, args...)))
	}
	up := "-"
	if s.Node.Started != 0 {
		up = round(s.Time.Time().Sub(s.Node.Started.Time()))
	}
	line("Node", "%s · %s · up %s · version %s", s.Node.Name, s.Node.Role, up, s.Version)
	leader := "no leader"
	if s.Cluster.Leader != "" {
		leader = "leader " + s.Cluster.Leader
	}
	line("Cluster", "%s · %s · term %d", units.Count(max(len(s.Cluster.Members), 1), "node"), leader, s.Cluster.Term)
	line("Jobs", "%d · %d paused", s.Jobs.Total, s.Jobs.Paused)
	line("Runs", "%d in progress · last: %s", s.Runs.Unfinished, c.lastRun(s.Runs.Last))
	line("Config", "%s", c.configLine(&s.Config))
	if s.Launcher.Kind != "" {
		line("Launcher", "%s", joined(" · ", s.Launcher.Kind, s.Launcher.Problem))
	}
	for _, m := range s.Launcher.Masters {
		line("Salt master", "%s", masterLine(&m))
	}
	for i := range s.Readers {
		line("Documents", "%s", c.readerLine(&s.Readers[i]))
	}
	c.stdout("%s", b.String())
	if len(s.Cluster.Members) > 1 {
		c.showMembers(s)
	}
	c.showWarnings(s)
}

func (c *cli) lastRun(r *api.Run) string {
	if r == nil {
		return "none"
	}
	return fmt.Sprintf("%s %s %s", r.ID, r.State, c.when(r.Claimed))
}

func (c *cli) configLine(i *api.ConfigInfo) string {
	if i.Revision == 0 {
		return "none is active yet"
	}
	if i.Source == api.SourcePushed {
		return fmt.Sprintf("revision %d · since %s · pushed by %s; files are ignored until: spctl config source files", i.Revision, c.when(i.Since), i.Actor)
	}
	return fmt.Sprintf("revision %d · since %s · from %s", i.Revision, c.when(i.Since), i.Actor)
}

func (c *cli) showMembers(s *api.Status) {
	t := &table{head: []string{"NODE", "ROLE", "VOTER", "ADDRESS", "VERSION"}}
	for i := range s.Cluster.Members {
		m := &s.Cluster.Members[i]
		t.row(m.Name, seenRole(s, m), yes(m.Voter), m.Address, m.Version)
	}
	c.show(t)
}

// seenRole gives what a member is as far as the node knows without asking it; of one that it has not heard of that is nothing.
func seenRole(s *api.Status, m *api.Member) cell {
	switch {
	case m.ID == s.Node.ID:
		return cell{s.Node.Role, plain}
	case m.Leader:
		return cell{"leader", plain}
	case m.Seen == "alive":
		return cell{"follower", plain}
	case m.Seen == "gone":
		return cell{"unreachable", red}
	}
	return cell{}
}

// There may be thousands of each.
const (
	maxMachines = 5  // under maintenance that are named
	maxProblems = 20 // of the configuration files that are shown
)

// showWarnings says what somebody should look at.
func (c *cli) showWarnings(s *api.Status) {
	var lines []cell
	add := func(color, format string, args ...any) {
		lines = append(lines, cell{fmt.Sprintf(format, args...), color})
	}
	if s.Stale && s.Forming == "" { // else the cluster may well have a leader, and go on without this node
		add(red, "%s", c.byItself())
	}
	addAll := func(color string, texts []string) {
		for _, text := range texts {
			add(color, "%s", text)
		}
	}
	addAll(red, s.Faults)
	if cert := s.Certificate; cert != nil && cert.Level != "" {
		add(map[string]string{api.LevelWarn: yellow, api.LevelFail: red}[cert.Level], "API: %s (%s)", cert.Problem, api.CertificateHint)
	}
	if s.Forming != "" {
		add(yellow, "%s", s.Forming)
	}
	for i := range s.Readers {
		addAll(yellow, readerWarnings(&s.Readers[i]))
	}
	for i := range s.Channels {
		add(yellow, "notifications to %s are failing: %s; see: spctl notify", s.Channels[i].Name, s.Channels[i].Problem)
	}
	for i := range s.NotTold {
		add(yellow, "%s", refusedLine(&s.NotTold[i]))
	}
	for _, h := range s.Heartbeats {
		add(yellow, "%s", heartbeatLine(h))
	}
	if s.Shadow != nil {
		add(plain, "%s", shadowLine(s.Shadow))
	}
	if c.warned = s.Banner != ""; c.warned {
		add(yellow, "%s", s.Banner)
	}
	addAll(yellow, c.windowLines(s.Maintenance))
	var waiting []string // with other files than what was pushed
	for i := range s.Cluster.Members {
		m := &s.Cluster.Members[i]
		switch differs := m.ConfigDigest != "" && s.Config.Digest != "" && m.ConfigDigest != s.Config.Digest; {
		case !differs:
		case s.Config.Source == api.SourcePushed:
			waiting = append(waiting, m.Name)
		case m.ID != s.Node.ID:
			add(yellow, "%s: its configuration files differ from the active ones", m.Name)
		}
	}
	if len(waiting) > 0 {
		add(plain, "%s: files differ from the pushed configuration", strings.Join(waiting, ", "))
	}
	for i, p := range s.Config.Problems {
		if i == maxProblems {
			add(yellow, "%s with the files; see: spctl config check", units.Count(len(s.Config.Problems)-i, "more problem"))
			break
		}
		color := yellow
		switch p.Level {
		case "error":
			color = red
		case "note":
			color = plain
		}
		add(color, "%s", p)
	}
	addAll(yellow, s.Retention)
	if n := s.Runs.DroppedEarly; n > 0 {
		add(yellow, "%s deleted earlier than history_age and history_runs allow: raise history_targets",
			units.Count(int(n), "run"))
	}
	if !s.Config.Valid {
		add(red, "the files have errors: the last good configuration stays active; see: spctl config check")
	}
	for _, l := range lines {
		mark := "! "
		if l.color == plain { // a next step, no fault
			mark = "→ "
		}
		c.stdout("%s\n", c.paint(l.color, mark+printable(l.text)))
	}
}

// windowLines tells maintenances, a line each.
func (c *cli) windowLines(windows []api.Window) []string {
	var lines []string
	machines := 0
	for i := range windows {
		if windows[i].Scope == "machine" {
			machines++
		}
		if machines <= maxMachines || windows[i].Scope != "machine" {
			lines = append(lines, c.windowLine(&windows[i]))
		}
	}
	if machines > maxMachines {
		lines = append(lines, fmt.Sprintf("maintenance of %s more: spctl maintenance", units.Count(machines-maxMachines, "machine")))
	}
	return lines
}

// windowLine tells a maintenance in one line.
func (c *cli) windowLine(w *api.Window) string {
	what := "everything"
	if w.Scope != "all" {
		what = w.Scope + " " + w.Name
	}
	return "maintenance of " + what + " " + c.background(w)
}

// background tells of a maintenance or pause how long it lasts, who began it, and why.
func (c *cli) background(w *api.Window) string {
	var line string
	switch {
	case w.File:
		line = "from the configuration files"
	case w.Until != 0:
		line = fmt.Sprintf("until %s (%s) by %s", c.stamp(w.Until), c.when(w.Until), w.Actor)
	default:
		line = fmt.Sprintf("since %s until it is lifted, by %s", c.when(w.From), w.Actor)
	}
	if w.Reason != "" {
		line += fmt.Sprintf(" — %q", w.Reason)
	}
	return line
}

// masterLine says how a Salt master is.
func masterLine(m *api.SaltMaster) string {
	if m.Problem != "" {
		return m.Problem
	}
	text := m.Name + " ok"
	if m.Version != "" {
		text += fmt.Sprintf(" (Salt %s, ping %d ms, %s)", m.Version, m.PingMillis, units.Count(m.Minions, "minion"))
	}
	if m.Waiting > 0 {
		text += fmt.Sprintf(" · %s waiting", units.Count(m.Waiting, "call"))
	}
	return joined(" · ", text, m.Notes)
}
