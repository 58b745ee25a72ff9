package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) clusterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Show or create the cluster, and change its members",
		Args:  c.rejectUnknownCommand,
		RunE:  c.clientRunE(c.runClusterStatus),
	}
	var force, forceInit bool
	remove := &cobra.Command{
		Use: "remove NODE", Short: "Remove a node from the cluster, by name or id", Args: exactArgs("NODE"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			resp, err := cl.RemoveMember(ctx, args[0], force)
			return c.showRemovedMember(resp, err)
		}),
	}
	leave := &cobra.Command{
		Use: "leave", Short: "Remove the node at the first address from the cluster", Args: exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			resp, err := cl.LeaveCluster(ctx, force)
			return c.showRemovedMember(resp, err)
		}),
	}
	for _, sub := range []*cobra.Command{remove, leave} {
		sub.Flags().BoolVar(&force, "force", false,
			"even if the cluster can't lose another node afterwards; a majority always remains")
	}
	c.completeFirstArg(remove, (*cli).nodeNames)
	initCmd := &cobra.Command{
		Use:   "init",
		Short: "Create a cluster on the node at the first address; run it once, on one node",
		Args:  exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			return c.createCluster(ctx, cl, forceInit)
		}),
	}
	initCmd.Flags().BoolVar(&forceInit, "force", false,
		"even if a node in --join doesn't answer or is in a cluster; two clusters would start the same jobs")
	cmd.AddCommand(&cobra.Command{
		Use:   "status",
		Short: "Show the state of the members; the exit code is 1 while something is wrong",
		Args:  exactArgs(),
		RunE:  c.clientRunE(c.runClusterStatus),
	}, &cobra.Command{
		Use: "members", Short: "List the members", Args: exactArgs(), RunE: c.clientRunE(c.listClusterMembers),
	}, &cobra.Command{
		Use:   "health",
		Short: "Check all members; the exit code is 1 if a check fails",
		Args:  exactArgs(),
		RunE:  c.clientRunE(c.checkClusterHealth),
	}, initCmd, &cobra.Command{
		Use:   "moved",
		Short: "Confirm that the node at the first address has moved and that no copy of its data directory is running",
		Args:  exactArgs(),
		RunE:  c.clientRunE(c.confirmNodeMoved),
	}, c.completeFirstArg(&cobra.Command{
		Use:   "transfer-leader [NODE]",
		Short: "Transfer leadership to a node, or to any node that can take it",
		Args:  argsInRange(0, "NODE"),
		RunE:  c.clientRunE(c.transferLeader),
	}, (*cli).nodeNames), remove, leave, c.recoverCommand())
	return cmd
}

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

// showSaltMasterCount prints how many Salt masters are working. It prints nothing if the cluster does not use Salt, or
// if the status request fails.
func (c *cli) showSaltMasterCount(ctx context.Context, cl *client.Client) {
	status, err := cl.Status(ctx)
	if err != nil || status.Value.Launcher.Kind != saltpeter.LauncherSalt {
		return
	}
	masters := status.Value.Launcher.Masters
	working := 0
	for i := range masters {
		if masters[i].Problem == "" {
			working++
		}
	}
	color := plain
	if working < max(len(masters), 1) {
		color = yellow
	}
	c.stdout("%s\n",
		c.colorize(color, fmt.Sprintf("Salt      %d of %s ok", working, units.FormatCount(len(masters), "master"))))
}

func (c *cli) showCluster(cluster *api.Cluster) {
	health := c.colorize(green, "HEALTHY")
	if !cluster.Healthy {
		health = c.colorize(red, "NOT HEALTHY")
	}
	leaderText := "none"
	if cluster.Leader != "" {
		leaderText = cluster.Leader
		if cluster.LedMillis != nil {
			leaderText += " for " + formatRoughDuration(time.Duration(*cluster.LedMillis)*time.Millisecond)
		}
		leaderText += fmt.Sprintf(", term %d", cluster.Term)
		if cluster.Schedules != nil && cluster.Schedules.LagMillis != nil {
			leaderText += " · firing lag p99 " + formatMillis(*cluster.Schedules.LagMillis, " ")
		}
	}
	c.stdout("Cluster   %s (%s) · %s · can lose %s\nLeader    %s\n", shortClusterID(cluster.ID),
		units.FormatCount(cluster.Voters, "voter"), health, units.FormatCount(cluster.CanLose, "node"),
		printable(leaderText))
	if len(cluster.Members) > 0 {
		t := &table{
			tight: true,
			header: []string{
				"NODE", "ROLE", "VOTE", "ADDRESS", "VERSION", "APPLIED", "LAG", "SEEN", "CLOCK", "DISK", "WRAPPERS",
			},
		}
		leader := findLeader(cluster)
		for i := range cluster.Members {
			t.addRow(memberRow(&cluster.Members[i], leader)...)
		}
		c.printTable(t)
	}
	c.printWarnings(clusterWarnings(cluster)...)
	if cluster.Schedules != nil {
		c.stdout("%s\n", printable(c.scheduleSummaryLine(cluster.Schedules)))
	}
}

// shortClusterID returns a cluster's UUID up to the first hyphen, which is enough to tell clusters apart.
func shortClusterID(id string) string {
	first, _, _ := strings.Cut(id, "-")
	return printable(cmp.Or(first, "none"))
}

// memberRow returns a member's row in the cluster table. A "*" marks the node that responded. A "!" marks a version
// that differs from the leader's, or a clock offset above the limit.
func memberRow(m, leader *api.ClusterMember) []any {
	name := m.Name
	version := cell{text: m.Version}
	clock := cell{text: formatClockOffset(m.ClockMillis)}
	lastContact := "-"
	if m.ContactMillis != nil {
		lastContact = formatMillis(*m.ContactMillis, "")
	}
	if m.Self {
		name += "*"
	}
	if versionDiffers(m, leader) {
		version = cell{m.Version + " !", yellow}
	}
	if isClockSkewed(m) {
		clock = cell{clock.text + " !", yellow}
	}
	return []any{
		name, roleCell(m), yesNo(m.Voter), m.Address, version, formatOptional(m.Applied, "%d"),
		formatOptional(m.Lag, "%d"), lastContact, clock,
		formatOptional(m.DiskUsed, "%d%%"), formatOptional(m.Wrappers, "%d"),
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

func isClockSkewed(m *api.ClusterMember) bool {
	return m.ClockMillis != nil && clockOffset(m).Abs() > api.ClockShown
}

// clockOffset returns how far a member's clock is ahead. m.ClockMillis must not be nil.
func clockOffset(m *api.ClusterMember) time.Duration {
	return time.Duration(*m.ClockMillis) * time.Millisecond
}

// formatClockOffset formats a clock offset given in milliseconds. Offsets of a second or more are shown in seconds.
func formatClockOffset(ms *int64) string {
	if ms != nil && max(*ms, -*ms) >= 1000 {
		return fmt.Sprintf("%+.1fs", float64(*ms)/1000)
	}
	return formatOptional(ms, "%+dms")
}

// formatMillis formats milliseconds in a readable unit, such as "1m" for 69014. For durations under a minute, sep is
// put between the number and the unit.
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

// scheduleSummaryLine returns one line with the number of jobs, when the next job is due, and the numbers of running
// and missed runs.
func (c *cli) scheduleSummaryLine(s *api.Schedules) string {
	line := "Schedules " + units.FormatCount(s.Jobs, "job")
	if s.Next != nil {
		dueIn := "now"
		if d := s.Next.Time().Sub(c.now()); d > 0 {
			dueIn = "in " + formatRoughDuration(d)
		}
		line += fmt.Sprintf(", next %s (%s)", dueIn, s.NextJob)
	}
	return line + fmt.Sprintf(" · running %d · missed 24h %d", s.Running, s.Missed)
}

func roleCell(m *api.ClusterMember) cell {
	switch m.State {
	case "leader":
		return cell{m.State, green}
	case "follower":
		return cell{m.State, plain}
	default:
		return cell{m.State, red}
	}
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// clusterWarnings returns the problems of the cluster and its members that need an operator's attention.
func clusterWarnings(cluster *api.Cluster) []string {
	var warnings []string
	if cluster.Forming != "" {
		warnings = append(warnings, cluster.Forming)
	}
	warnings = append(warnings, cluster.Faults...)
	leader := findLeader(cluster)
	for i := range cluster.Members {
		m := &cluster.Members[i]
		var problems []string
		switch {
		case m.Problem != "":
			problems = append(problems, m.Problem)
		case m.State == "unreachable":
			problems = append(problems, "does not answer"+gossipStatusSuffix(m))
		case !m.Voter:
			problems = append(problems, "is catching up and does not vote yet")
		case m.Lag != nil && *m.Lag > api.HealthyLag:
			problems = append(problems, fmt.Sprintf("is catching up (%d entries behind)", *m.Lag))
		}
		if versionDiffers(m, leader) {
			problems = append(problems, "version differs from the leader's")
		}
		if m.ConfigDigest != "" && cluster.ConfigDigest != "" && m.ConfigDigest != cluster.ConfigDigest &&
			cluster.ConfigSource != api.SourcePushed {
			problems = append(problems, "configuration files differ from the active ones")
		}
		if isClockSkewed(m) {
			direction := "ahead"
			if *m.ClockMillis < 0 {
				direction = "behind"
			}
			problems = append(problems,
				fmt.Sprintf("clock is %s %s (limit %s)", clockOffset(m).Abs(), direction, api.ClockShown))
		}
		if len(problems) > 0 {
			warnings = append(warnings, m.Name+": "+strings.Join(problems, "; ")+" — run: spctl cluster health")
		}
	}
	return warnings
}

// gossipStatusSuffix returns what the gossip protocol knows about an unreachable member, to be appended to a warning.
// It returns "" if nothing is known.
func gossipStatusSuffix(m *api.ClusterMember) string {
	switch {
	case m.Seen == "":
		return ""
	case m.Seen == "alive" && m.SeenAddress != m.Address:
		return " at " + m.Address + "; gossip sees it at " + m.SeenAddress
	default:
		return " (gossip: " + m.Seen + ")"
	}
}

func (c *cli) listClusterMembers(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	if c.wantsJSONOrYAML() {
		return c.printValue(api.Page[api.ClusterMember]{Items: resp.Value.Members})
	}
	t := &table{header: []string{"NODE", "ID", "ADDRESS", "VOTER", "LEADER"}}
	for i := range resp.Value.Members {
		m := &resp.Value.Members[i]
		t.addRow(m.Name, m.ID, m.Address, yesNo(m.Voter), yesNo(m.Leader))
	}
	c.printTable(t)
	return nil
}

// createCluster creates a cluster and waits until the contacted node is its leader. That takes a moment, because the
// node reinitializes itself first.
func (c *cli) createCluster(ctx context.Context, cl *client.Client, forceInit bool) error {
	initCluster := cl.InitCluster
	if forceInit {
		initCluster = cl.InitClusterBeside
	}
	resp, err := initCluster(ctx)
	if err != nil {
		return err
	}
	created, firstNode := resp.Value, cl.First()
	// If the node was running alone before, its cluster does not list its address at first.
	hasAddress := func(m api.ClusterMember) bool { return m.Address == created.Address }
	for {
		current, err := firstNode.Cluster(ctx)
		if err == nil && current.Value.ID == created.ID && current.Value.Forming == "" && current.Value.Leader != "" &&
			slices.ContainsFunc(current.Value.Members, hasAddress) {
			break
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return saltpeter.Errorf(saltpeter.CodeTimeout, "cluster %s is created, but %s is not its leader yet",
				created.ID, created.Node).WithHint("see: spctl cluster status, and the node's log")
		}
	}
	return printResponse(c, resp, nil, func(*api.ClusterBegun) {
		c.stdout("cluster %s created on %s\nto add a node, give it the same key file and start it with: --join %s\n",
			created.ID, printable(created.Node), created.Address)
	})
}

// confirmNodeMoved tells a node that it has moved to a new address and is not a copy of another node. Only an operator
// can tell the two cases apart.
func (c *cli) confirmNodeMoved(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.ConfirmMove(ctx)
	return printResponse(c, resp, err, func(m *api.Member) { c.stdout("%s is at %s\n", printable(m.Name), m.Address) })
}

func (c *cli) transferLeader(ctx context.Context, cl *client.Client, args []string) error {
	// Text output compares with the state before the transfer. If this request fails, the impact is not reported.
	var before client.Answer[api.Cluster]
	if !c.wantsJSONOrYAML() {
		before, _ = cl.Cluster(ctx)
	}
	resp, err := cl.TransferLeader(ctx, firstArgOr(args, ""))
	return printResponse(c, resp, err, func(t *api.Transferred) {
		if t.From == t.To {
			c.stdout("%s is already the leader (term %d)\n", printable(t.To), t.Term)
		} else {
			c.stdout("leadership %s → %s in %d ms (term %d)%s\n",
				printable(t.From), printable(t.To), t.Millis, t.Term, c.describeTransferImpact(ctx, cl,
					&before.Value, t.To))
		}
	})
}

// transferImpactTimeout limits how long describeTransferImpact waits for the new leader.
const transferImpactTimeout = 3 * time.Second

// describeTransferImpact describes the effect of a leadership transfer. It counts the scheduled starts missed since
// oldState was fetched, and the machine connections that stayed open.
//
// It waits up to transferImpactTimeout for the new leader to resume scheduling, and returns "" if that does not happen.
func (c *cli) describeTransferImpact(
	ctx context.Context, cl *client.Client, oldState *api.Cluster, newLeader string,
) string {
	if oldState.Schedules == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, transferImpactTimeout)
	defer cancel()
	for more := true; more; more = sleep.For(ctx, 50*time.Millisecond) {
		requestedAt := c.now()
		resp, err := cl.Cluster(ctx)
		current := &resp.Value
		if err == nil && current.Leader == newLeader && isNextStartAfter(current.Schedules, requestedAt) {
			wrappers := 0
			for i := range current.Members {
				if w := current.Members[i].Wrappers; w != nil {
					wrappers += *w
				}
			}
			// Missed covers the last 24 hours, so it can also drop as old ticks expire.
			missed := max(int(current.Schedules.Missed)-int(oldState.Schedules.Missed), 0)
			return fmt.Sprintf("; %s missed, %s untouched",
				units.FormatCount(missed, "start"), units.FormatCount(wrappers, "wrapper connection"))
		}
	}
	return ""
}

// isNextStartAfter reports whether the next scheduled start is after t. It is also true if there are no jobs to
// schedule.
func isNextStartAfter(s *api.Schedules, t time.Time) bool {
	if s == nil {
		return false
	}
	if s.Jobs == 0 {
		return true
	}
	return s.Next != nil && s.Next.Time().After(t)
}

func (c *cli) showRemovedMember(resp client.Answer[api.Removed], err error) error {
	return printResponse(c, resp, err, func(r *api.Removed) {
		c.stdout("%s is removed; %s left\n", printable(r.Name), units.FormatCount(r.Voters, "voter"))
	})
}

func (c *cli) checkClusterHealth(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.Health(ctx)
	err = printResponse(c, resp, err, func(h *api.Health) { c.showHealthChecks(h, "NODE", " — ") })
	return errorOrExitCode(err, resp.Value.Healthy, exitFailed)
}
