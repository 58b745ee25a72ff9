package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the state of the node, the cluster and the configuration",
		Long: "Show the state of the node, the cluster and the configuration. The exit code is 1 while something is " +
			"broken, the files have errors, no leader is known or no Salt master works. One node being down doesn't " +
			"count: use spctl cluster health for that.",
		Args: exactArgs(),
		RunE: c.clientRunE(c.runStatusCommand),
	}
}

func (c *cli) runStatusCommand(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.Status(ctx)
	err = printResponse(c, resp, err, func(s *api.Status) { c.showStatus(s, findFailingJobs(ctx, cl, s)) })

	// Health decides the exit code only if err is nil.
	s := &resp.Value
	certOK := s.Certificate == nil || s.Certificate.Level != api.LevelFail
	healthy := len(s.Faults) == 0 && s.Cluster.Leader != "" && s.Config.Valid && s.Launcher.Problem == "" && certOK
	return errorOrExitCode(err, healthy, exitFailed)
}

// failingJobsTimeout limits how long spctl status waits for the failing jobs. They are optional.
const failingJobsTimeout = 2 * time.Second

// findFailingJobs returns the failing jobs, or nil if they are unknown.
func findFailingJobs(ctx context.Context, cl *client.Client, s *api.Status) []api.JobSummary {
	if s.Stale || s.NotMemberReason != "" { // the node has no leader, or has not joined a cluster yet
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, failingJobsTimeout)
	defer cancel()
	const anyGroup = ""
	jobs, _ := fetchFailingJobs(ctx, cl, anyGroup)
	return jobs
}

func (c *cli) showStatus(s *api.Status, failingJobs []api.JobSummary) {
	line := func(name, format string, args ...any) {
		c.printBesideLabel(c.colorize(term.Faint, fmt.Sprintf("%-11s", name)),
			term.Printable(fmt.Sprintf(format, args...)))
	}

	uptime := "-"
	if s.Node.Started != 0 {
		uptime = formatRoughDuration(s.Time.Time().Sub(s.Node.Started.Time()))
	}
	line("Node", "%s · %s · up %s · version %s", s.Node.Name, s.Node.Role, uptime, s.Version)

	leader := "no leader"
	if s.Cluster.Leader != "" {
		leader = "leader " + s.Cluster.Leader
	}
	nodes := max(len(s.Cluster.Members), 1) // the responding node counts even if it lists no members
	line("Cluster", "%s · %s · term %d", units.FormatCount(nodes, "node"), leader, s.Cluster.Term)

	jobs := fmt.Sprintf("%d · %d paused", s.Jobs.Total, s.Jobs.Paused)
	if len(failingJobs) > 0 {
		jobs += fmt.Sprintf(" · %d failing; see: spctl jobs --failing", len(failingJobs))
	}
	line("Jobs", "%s", jobs)

	line("Runs", "%d in progress · last: %s", s.Runs.Unfinished, c.lastRunLine(s.Runs.Last))
	line("Config", "%s", c.configLine(&s.Config))
	if s.Launcher.Kind != "" {
		line("Launcher", "%s", term.JoinNonEmpty(" · ", s.Launcher.Kind, s.Launcher.Problem))
	}
	for _, m := range s.Launcher.Masters {
		line("Salt master", "%s", saltMasterLine(&m))
	}
	for i := range s.Readers {
		line("Documents", "%s", c.feedReaderLagLine(&s.Readers[i]))
	}

	if len(s.Cluster.Members) > 1 {
		c.showMembers(s)
	}
	c.showStatusWarnings(s, failingJobs)
}

func (c *cli) lastRunLine(r *api.Run) string {
	if r == nil {
		return "none"
	}
	return fmt.Sprintf("%s %s %s", r.ID, r.State, c.relativeTime(r.Claimed))
}

func (c *cli) configLine(info *api.ConfigInfo) string {
	if info.Revision == 0 {
		return "none is active yet"
	}
	if info.Source == api.SourcePushed {
		return fmt.Sprintf("revision %d · since %s · pushed by %s; files are ignored until: spctl config source files",
			info.Revision, c.relativeTime(info.Since), info.Actor)
	}
	return fmt.Sprintf("revision %d · since %s · from %s", info.Revision, c.relativeTime(info.Since), info.Actor)
}

func (c *cli) showMembers(s *api.Status) {
	t := &term.Table{
		Header:          []string{"NODE", "ROLE", "VOTER", "ADDRESS", "VERSION"},
		OptionalColumns: []string{"VERSION", "VOTER"},
	}
	for i := range s.Cluster.Members {
		m := &s.Cluster.Members[i]
		t.AddRow(m.Name, observedRoleCell(s, m), yesNo(m.Voter), m.Address, m.Version)
	}
	c.printTable(t)
}

// observedRoleCell returns a table cell with a cluster member's role, or an empty cell if the role is unknown. It shows
// what the responding node believes; the member itself is not asked.
func observedRoleCell(s *api.Status, m *api.Member) term.Cell {
	switch {
	case m.ID == s.Node.ID:
		return term.Colored(s.Node.Role, term.Plain)
	case m.Leader:
		return term.Colored("leader", term.Plain)
	case m.GossipState == "alive":
		return term.Colored("follower", term.Plain)
	case m.GossipState == "gone":
		return term.Colored("unreachable", term.Red)
	}
	return term.Cell{}
}

// saltMasterLine describes the state of a Salt master in one line.
func saltMasterLine(m *api.SaltMaster) string {
	if m.Problem != "" {
		return m.Problem
	}
	text := m.Name + " ok"
	if m.Version != "" {
		text += fmt.Sprintf(" (Salt %s, ping %d ms, %s)",
			m.Version, m.PingMillis, units.FormatCount(m.Minions, "minion"))
	}
	if m.Waiting > 0 {
		text += fmt.Sprintf(" · %s waiting", units.FormatCount(m.Waiting, "call"))
	}
	return term.JoinNonEmpty(" · ", text, m.Notes)
}
