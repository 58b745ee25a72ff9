package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) runClusterStatus(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.Cluster(ctx)
	err = printResponse(c, resp, err, func(cluster *api.Cluster) {
		c.showCluster(cluster)
		if cluster.Leader != "" {
			c.showSaltMasterCount(ctx, cl)
		}
	})
	return errorOrExitCode(err, resp.Value.Healthy, exitFailed)
}

func (c *cli) showCluster(cluster *api.Cluster) {
	health := c.colorize(term.Green, "HEALTHY")
	if !cluster.Healthy {
		health = c.colorize(term.Red, "NOT HEALTHY")
	}
	voters := units.FormatCount(cluster.Voters, "voter")
	canLose := units.FormatCount(cluster.CanLose, "node")
	if n := len(cluster.FailedChecks); n > 0 && cluster.Healthy {
		canLose += " · " + c.colorize(term.Yellow, units.FormatCount(n, "failed check"))
	}
	c.printBesideLabel("Cluster  ", fmt.Sprintf("%s (%s) · %s · can lose %s",
		term.Printable(cmp.Or(cluster.Name, shortClusterID(cluster.ID))), voters, health, canLose))
	c.printBesideLabel("Leader   ", term.Printable(describeClusterLeader(cluster)))

	if len(cluster.Members) > 0 {
		c.printTable(clusterMemberTable(cluster))
	}
	c.printWarnings(clusterWarnings(cluster)...)
	if cluster.Schedules != nil {
		c.printBesideLabel("Schedules", term.Printable(c.scheduleSummaryLine(cluster.Schedules)))
	}
}

// showSaltMasterCount prints how many Salt masters are working. It prints nothing if the cluster does not use Salt, or
// if the status request fails.
func (c *cli) showSaltMasterCount(ctx context.Context, cl *client.Client) {
	status, err := cl.Status(ctx)
	if err != nil || status.Value.Launcher.Kind != model.LauncherSalt {
		return
	}

	masters := status.Value.Launcher.Masters
	working := 0
	for i := range masters {
		if masters[i].Problem == "" {
			working++
		}
	}

	color := term.Plain
	if working == 0 || working < len(masters) {
		color = term.Yellow
	}
	line := fmt.Sprintf("Salt      %d of %s ok", working, units.FormatCount(len(masters), "master"))
	c.stdout("%s\n", c.colorize(color, line))
}

// describeClusterLeader names the leader, and says how long it has led and how late it starts jobs. It returns "none"
// if the cluster has no leader.
func describeClusterLeader(cluster *api.Cluster) string {
	if cluster.Leader == "" {
		return "none"
	}
	text := cluster.Leader
	if cluster.LeaderTenureMillis != nil {
		text += " for " + formatRoughDuration(time.Duration(*cluster.LeaderTenureMillis)*time.Millisecond)
	}
	text += fmt.Sprintf(", term %d", cluster.Term)
	if cluster.Schedules != nil && cluster.Schedules.LagMillis != nil {
		text += " · firing lag p99 " + formatMillis(*cluster.Schedules.LagMillis, " ")
	}
	return text
}

// shortClusterID returns a cluster's UUID up to the first hyphen, which is enough to tell clusters apart.
func shortClusterID(id string) string {
	first, _, _ := strings.Cut(id, "-")
	return term.Printable(cmp.Or(first, "none"))
}

func clusterMemberTable(cluster *api.Cluster) *term.Table {
	t := &term.Table{
		Tight:      true,
		NameColumn: term.NoNameColumn, // the first column also marks the answering node
		Header: []string{
			"NODE", "ROLE", "VOTE", "ADDRESS", "VERSION", "APPLIED", "LAG", "SEEN", "CLOCK", "DISK", "WRAPPERS",
		},
		OptionalColumns: []string{"APPLIED", "WRAPPERS", "VERSION", "CLOCK", "DISK", "VOTE"},
	}
	leader := findLeader(cluster)
	for i := range cluster.Members {
		t.Names = append(t.Names, cluster.Members[i].Name)
		t.AddRow(memberRow(&cluster.Members[i], leader)...)
	}
	return t
}

// memberRow returns the cells of m's row in the table of spctl cluster status. leader may be nil.
func memberRow(m, leader *api.ClusterMember) []any {
	name := m.Name
	if m.Self { // m is the node that responded
		name += "*"
	}
	version := term.Cell{Text: m.Version}
	if versionDiffers(m, leader) {
		version = term.Colored(m.Version+" !", term.Yellow)
	}
	lastContact := "-"
	if m.ContactMillis != nil {
		lastContact = formatMillis(*m.ContactMillis, "")
	}
	clock := term.Cell{Text: formatClockOffset(m.ClockOffsetMillis)}
	if isClockSkewed(m) {
		clock = term.Colored(clock.Text+" !", term.Yellow)
	}

	return []any{
		name,
		roleCell(m),
		yesNo(m.Voter),
		m.Address,
		version,
		formatOptional(m.Applied, "%d"),
		formatOptional(m.Lag, "%d"),
		lastContact,
		clock,
		formatOptional(m.DiskUsed, "%d%%"),
		formatOptional(m.Wrappers, "%d"),
	}
}

func roleCell(m *api.ClusterMember) term.Cell {
	switch m.State {
	case "leader":
		return term.Colored(m.State, term.Green)
	case "follower":
		return term.Colored(m.State, term.Plain)
	default:
		return term.Colored(m.State, term.Red)
	}
}

// scheduleSummaryLine returns one line with the number of jobs, when the next job is due, and the numbers of running
// and missed runs.
func (c *cli) scheduleSummaryLine(s *api.Schedules) string {
	line := units.FormatCount(s.Jobs, "job")
	if s.Next != nil {
		dueIn := "now"
		if d := s.Next.Time().Sub(c.now()); d > 0 {
			dueIn = "in " + formatRoughDuration(d)
		}
		line += fmt.Sprintf(", next %s (%s)", dueIn, s.NextJob)
	}
	return line + fmt.Sprintf(" · running %d · missed 24h %d", s.Running, s.Missed)
}

// clusterWarnings returns the problems of the cluster and its members that need an operator's attention.
func clusterWarnings(cluster *api.Cluster) []string {
	var warnings []string
	if cluster.NotMemberReason != "" { // the reason why the responding node is not a working member yet
		warnings = append(warnings, cluster.NotMemberReason)
	}
	warnings = append(warnings, cluster.Faults...)

	leader := findLeader(cluster)
	for i := range cluster.Members {
		m := &cluster.Members[i]
		if problems := describeMemberProblems(cluster, m, leader); len(problems) > 0 {
			warnings = append(warnings, m.Name+": "+strings.Join(problems, "; ")+" — run: spctl cluster health")
		}
	}
	for _, check := range cluster.FailedChecks {
		isShown := func(line string) bool {
			hasNewerFacts := check.Check == "member" && strings.HasPrefix(line, check.Node+": ")
			return hasNewerFacts || strings.Contains(line, check.Text)
		}
		if !slices.ContainsFunc(warnings, isShown) {
			warnings = append(warnings, check.Line()+" — run: spctl cluster health")
		}
	}
	return warnings
}

// describeMemberProblems returns a phrase for each problem of the member m. leader may be nil.
func describeMemberProblems(cluster *api.Cluster, m, leader *api.ClusterMember) (problems []string) {
	if m.Diverged && m.UnfitReason != "" {
		problems = append(problems, m.UnfitReason)
	}
	if obstacle := m.UnhealthyReason(); m.State == "unreachable" && m.Problem == "" {
		problems = append(problems, obstacle+gossipStatusSuffix(m))
	} else if obstacle != "" {
		problems = append(problems, obstacle)
	}
	if versionDiffers(m, leader) {
		problems = append(problems, "version differs from the leader's")
	}

	// A member's own files don't matter if the configuration was pushed through the API.
	usesFiles := cluster.ConfigSource != api.SourcePushed
	digestsKnown := m.ConfigDigest != "" && cluster.ConfigDigest != ""
	if usesFiles && digestsKnown && m.ConfigDigest != cluster.ConfigDigest {
		problems = append(problems, "configuration files differ from the active ones")
	}

	if isClockSkewed(m) {
		direction := "ahead"
		if *m.ClockOffsetMillis < 0 {
			direction = "behind"
		}
		offset := clockOffset(m).Abs()
		problems = append(problems, fmt.Sprintf("clock is %s %s (limit %s)", offset, direction, api.ClockOffsetWarning))
	}
	return problems
}

// gossipStatusSuffix returns text to append to the warning that a member does not answer, such as " (gossip: gone)".
// The text says what other nodes have seen of the member through the gossip protocol. It is "" if they know nothing.
func gossipStatusSuffix(m *api.ClusterMember) string {
	switch {
	case m.GossipState == "":
		return ""
	case m.GossipState == "alive" && m.GossipAddress != m.Address:
		return " at " + m.Address + "; gossip sees it at " + m.GossipAddress
	default:
		return " (gossip: " + m.GossipState + ")"
	}
}

func findLeader(cluster *api.Cluster) *api.ClusterMember {
	for i := range cluster.Members {
		if cluster.Members[i].Leader {
			return &cluster.Members[i]
		}
	}
	return nil
}

func versionDiffers(m, leader *api.ClusterMember) bool {
	return leader != nil && m.Version != "" && m.Version != leader.Version
}

// isClockSkewed reports whether a member's clock is off by more than api.ClockOffsetWarning, the threshold for a
// warning.
func isClockSkewed(m *api.ClusterMember) bool {
	return m.ClockOffsetMillis != nil && clockOffset(m).Abs() > api.ClockOffsetWarning
}

// clockOffset returns how far a member's clock is ahead, or a negative duration if it is behind. m.ClockMillis must not
// be nil.
func clockOffset(m *api.ClusterMember) time.Duration {
	return time.Duration(*m.ClockOffsetMillis) * time.Millisecond
}

// formatClockOffset formats a clock offset given in milliseconds. Offsets of a second or more are shown in seconds.
func formatClockOffset(ms *int64) string {
	if ms != nil && (*ms >= 1000 || *ms <= -1000) {
		return fmt.Sprintf("%+.1fs", float64(*ms)/1000)
	}
	return formatOptional(ms, "%+dms")
}

// formatMillis formats a number of milliseconds in a readable unit, such as "250ms", "1.5s" or "1m". For durations
// under a minute, it puts sep between the number and the unit.
func formatMillis(ms int64, sep string) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d%sms", ms, sep)
	case d < time.Minute:
		return fmt.Sprintf("%.1f%ss", d.Seconds(), sep)
	default:
		return formatRoughDuration(d)
	}
}

// formatOptional formats *n with format, or returns "-" if n is nil.
func formatOptional[N int | int64 | uint64](n *N, format string) string {
	if n == nil {
		return "-"
	}
	return fmt.Sprintf(format, *n)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
