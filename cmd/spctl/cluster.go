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
		Args:  c.noCommand,
		RunE:  c.asking(c.clusterStatus),
	}
	var force, beside bool
	remove := &cobra.Command{
		Use: "remove NODE", Short: "Remove a node from the cluster, by name or id", Args: exactly("NODE"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
			got, err := cl.RemoveMember(ctx, args[0], force)
			return c.gone(got, err)
		}),
	}
	leave := &cobra.Command{
		Use: "leave", Short: "Remove the node at the first address from the cluster", Args: exactly(),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, _ []string) error {
			got, err := cl.LeaveCluster(ctx, force)
			return c.gone(got, err)
		}),
	}
	for _, sub := range []*cobra.Command{remove, leave} {
		sub.Flags().BoolVar(&force, "force", false, "even if the cluster can't lose another node afterwards; a majority always remains")
	}
	c.completing(remove, (*cli).nodeNames)
	begin := &cobra.Command{
		Use: "init", Short: "Create a cluster on the node at the first address; run it once, on one node", Args: exactly(),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, _ []string) error { return c.clusterInit(ctx, cl, beside) }),
	}
	begin.Flags().BoolVar(&beside, "force", false, "even if a node in --join doesn't answer or is in a cluster; two clusters would start the same jobs")
	cmd.AddCommand(&cobra.Command{
		Use: "status", Short: "Show the state of the members; the exit code is 1 while something is wrong", Args: exactly(), RunE: c.asking(c.clusterStatus),
	}, &cobra.Command{
		Use: "members", Short: "List the members", Args: exactly(), RunE: c.asking(c.clusterMembers),
	}, &cobra.Command{
		Use: "health", Short: "Check all members; the exit code is 1 if a check fails", Args: exactly(), RunE: c.asking(c.clusterHealth),
	}, begin, &cobra.Command{
		Use: "moved", Short: "Confirm that the node at the first address has moved and that no copy of its data directory is running", Args: exactly(), RunE: c.asking(c.clusterMoved),
	}, c.completing(&cobra.Command{
		Use: "transfer-leader [NODE]", Short: "Transfer leadership to a node, or to any node that can take it", Args: between(0, "NODE"), RunE: c.asking(c.transferLeader),
	}, (*cli).nodeNames), remove, leave, c.recoverCommand())
	return cmd
}

func (c *cli) clusterStatus(ctx context.Context, cl *client.Client, _ []string) error {
	answer, err := cl.Cluster(ctx)
	err = answered(c, answer, err, func(is *api.Cluster) {
		if c.showCluster(is); is.Leader != "" {
			c.countMasters(ctx, cl)
		}
	})
	return judged(err, answer.Value.Healthy, exitFailed)
}

// countMasters tells how many Salt masters work, where Salt is the launcher. It is only a remark: without a status there is none.
func (c *cli) countMasters(ctx context.Context, cl *client.Client) {
	status, err := cl.Status(ctx)
	if err != nil || status.Value.Launcher.Kind != saltpeter.LauncherSalt {
		return
	}
	masters, ok := status.Value.Launcher.Masters, 0
	for i := range masters {
		if masters[i].Problem == "" {
			ok++
		}
	}
	color := plain
	if ok < max(len(masters), 1) {
		color = yellow
	}
	c.stdout("%s\n", c.paint(color, fmt.Sprintf("Salt      %d of %s ok", ok, units.Count(len(masters), "master"))))
}

func (c *cli) showCluster(cl *api.Cluster) {
	health := c.paint(green, "HEALTHY")
	if !cl.Healthy {
		health = c.paint(red, "NOT HEALTHY")
	}
	leader := "none"
	if cl.Leader != "" {
		leader = cl.Leader
		if cl.LedMillis != nil {
			leader += " for " + round(time.Duration(*cl.LedMillis)*time.Millisecond)
		}
		leader += fmt.Sprintf(", term %d", cl.Term)
		if cl.Schedules != nil && cl.Schedules.LagMillis != nil {
			leader += " · firing lag p99 " + short(*cl.Schedules.LagMillis, " ")
		}
	}
	c.stdout("Cluster   %s (%s) · %s · can lose %s\nLeader    %s\n", shortID(cl.ID), units.Count(cl.Voters, "voter"), health, units.Count(cl.CanLose, "node"), printable(leader))
	if len(cl.Members) > 0 {
		t := &table{tight: true, head: []string{"NODE", "ROLE", "VOTE", "ADDRESS", "VERSION", "APPLIED", "LAG", "HEARD", "CLOCK", "DISK", "WRAPPERS"}}
		lead := leaderOf(cl)
		for i := range cl.Members {
			t.row(memberRow(&cl.Members[i], lead)...)
		}
		c.show(t)
	}
	c.heed(remarks(cl)...)
	if cl.Schedules != nil {
		c.stdout("%s\n", printable(c.scheduleLine(cl.Schedules)))
	}
}

// shortID gives as much of a cluster's UUID as tells clusters apart.
func shortID(id string) string {
	first, _, _ := strings.Cut(id, "-")
	return printable(cmp.Or(first, "none"))
}

// memberRow shows a member; * is the node that answers, ! what differs from the leader or is beyond its limit.
func memberRow(m, lead *api.ClusterMember) []any {
	name, version, clock, heard := m.Name, cell{text: m.Version}, cell{text: clockText(m.ClockMillis)}, "-"
	if m.ContactMillis != nil {
		heard = short(*m.ContactMillis, "")
	}
	if m.Self {
		name += "*"
	}
	if otherVersion(m, lead) {
		version = cell{m.Version + " !", yellow}
	}
	if clockOff(m) {
		clock = cell{clock.text + " !", yellow}
	}
	return []any{name, role(m), yes(m.Voter), m.Address, version, known(m.Applied, "%d"), known(m.Lag, "%d"), heard, clock,
		known(m.DiskUsed, "%d%%"), known(m.Wrappers, "%d")}
}

func leaderOf(cl *api.Cluster) *api.ClusterMember {
	for i := range cl.Members {
		if cl.Members[i].Leader {
			return &cl.Members[i]
		}
	}
	return nil
}

func otherVersion(m, lead *api.ClusterMember) bool {
	return lead != nil && m.Version != "" && m.Version != lead.Version
}

func clockOff(m *api.ClusterMember) bool {
	return m.ClockMillis != nil && clockOffset(m).Abs() > api.ClockShown
}

// clockOffset gives how far a member's clock is ahead, where that is known.
func clockOffset(m *api.ClusterMember) time.Duration {
	return time.Duration(*m.ClockMillis) * time.Millisecond
}

// clockText shows an offset in ms, from a second on in seconds.
func clockText(ms *int64) string {
	if ms != nil && max(*ms, -*ms) >= 1000 {
		return fmt.Sprintf("%+.1fs", float64(*ms)/1000)
	}
	return known(ms, "%+dms")
}

// short shows a time in the unit that it is read in, behind a gap: nobody sees at a glance that 69014 ms are a minute.
func short(ms int64, gap string) string {
	switch d := time.Duration(ms) * time.Millisecond; {
	case d < time.Second:
		return fmt.Sprintf("%d%sms", ms, gap)
	case d < time.Minute:
		return fmt.Sprintf("%.1f%ss", d.Seconds(), gap)
	default:
		return round(d)
	}
}

// known shows a number that may not be known.
func known[N int | int64 | uint64](n *N, format string) string {
	if n == nil {
		return "-"
	}
	return fmt.Sprintf(format, *n)
}

// scheduleLine tells in one line how the cluster's jobs are.
func (c *cli) scheduleLine(s *api.Schedules) string {
	line := "Schedules " + units.Count(s.Jobs, "job")
	if s.Next != nil {
		in := "now"
		if d := s.Next.Time().Sub(c.now()); d > 0 {
			in = "in " + round(d)
		}
		line += fmt.Sprintf(", next %s (%s)", in, s.NextJob)
	}
	return line + fmt.Sprintf(" · running %d · missed 24h %d", s.Running, s.Missed)
}

func role(m *api.ClusterMember) cell {
	switch m.State {
	case "leader":
		return cell{m.State, green}
	case "follower":
		return cell{m.State, plain}
	default:
		return cell{m.State, red}
	}
}

func yes(is bool) string {
	if is {
		return "yes"
	}
	return "no"
}

// remarks tells what somebody should look at.
func remarks(cl *api.Cluster) []string {
	var out []string
	if cl.Forming != "" {
		out = append(out, cl.Forming)
	}
	out = append(out, cl.Faults...)
	leader := leaderOf(cl)
	for i := range cl.Members {
		m := &cl.Members[i]
		var why []string
		switch {
		case m.Problem != "":
			why = append(why, m.Problem)
		case m.State == "unreachable":
			why = append(why, "does not answer"+gossiped(m))
		case !m.Voter:
			why = append(why, "is catching up and does not vote yet")
		case m.Lag != nil && *m.Lag > api.HealthyLag:
			why = append(why, fmt.Sprintf("is catching up (%d entries behind)", *m.Lag))
		}
		if otherVersion(m, leader) {
			why = append(why, "version differs from the leader's")
		}
		if m.ConfigDigest != "" && cl.ConfigDigest != "" && m.ConfigDigest != cl.ConfigDigest && cl.ConfigSource != api.SourcePushed {
			why = append(why, "configuration files differ from the active ones")
		}
		if clockOff(m) {
			way := "ahead"
			if *m.ClockMillis < 0 {
				way = "behind"
			}
			why = append(why, fmt.Sprintf("clock is %s %s (limit %s)", clockOffset(m).Abs(), way, api.ClockShown))
		}
		if len(why) > 0 {
			out = append(out, m.Name+": "+strings.Join(why, "; ")+" — run: spctl cluster health")
		}
	}
	return out
}

// gossiped tells what gossip says of a member that does not answer.
func gossiped(m *api.ClusterMember) string {
	switch {
	case m.Seen == "":
		return ""
	case m.Seen == "alive" && m.SeenAddress != m.Address:
		return " at " + m.Address + "; gossip sees it at " + m.SeenAddress
	default:
		return " (gossip: " + m.Seen + ")"
	}
}

func (c *cli) clusterMembers(ctx context.Context, cl *client.Client, _ []string) error {
	answer, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	if c.json() {
		return c.printValue(api.Page[api.ClusterMember]{Items: answer.Value.Members})
	}
	t := &table{head: []string{"NODE", "ID", "ADDRESS", "VOTER", "LEADER"}}
	for i := range answer.Value.Members {
		m := &answer.Value.Members[i]
		t.row(m.Name, m.ID, m.Address, yes(m.Voter), yes(m.Leader))
	}
	c.show(t)
	return nil
}

// clusterInit waits until the node leads what it has begun: it begins again in between.
func (c *cli) clusterInit(ctx context.Context, cl *client.Client, beside bool) error {
	begin := cl.InitCluster
	if beside {
		begin = cl.InitClusterBeside
	}
	answer, err := begin(ctx)
	if err != nil {
		return err
	}
	begun, first := answer.Value, cl.First()
	// The cluster of a node that was alone has no address of it at first.
	reachable := func(m api.ClusterMember) bool { return m.Address == begun.Address }
	for {
		now, err := first.Cluster(ctx)
		if err == nil && now.Value.ID == begun.ID && now.Value.Forming == "" && now.Value.Leader != "" && slices.ContainsFunc(now.Value.Members, reachable) {
			break
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return saltpeter.Errorf(saltpeter.CodeTimeout, "cluster %s is created, but %s is not its leader yet", begun.ID, begun.Node).WithHint("see: spctl cluster status, and the node's log")
		}
	}
	return answered(c, answer, nil, func(*api.ClusterBegun) {
		c.stdout("cluster %s created on %s\nto add a node, give it the same key file and start it with: --join %s\n", begun.ID, printable(begun.Node), begun.Address)
	})
}

// clusterMoved settles what only a person can know: whether a node has moved, or is a copy.
func (c *cli) clusterMoved(ctx context.Context, cl *client.Client, _ []string) error {
	answer, err := cl.ConfirmMove(ctx)
	return answered(c, answer, err, func(m *api.Member) { c.stdout("%s is at %s\n", printable(m.Name), m.Address) })
}

func (c *cli) transferLeader(ctx context.Context, cl *client.Client, args []string) error {
	var before client.Answer[api.Cluster] // for people; without it nothing is said of the price
	if !c.json() {
		before, _ = cl.Cluster(ctx)
	}
	answer, err := cl.TransferLeader(ctx, optional(args, ""))
	return answered(c, answer, err, func(t *api.Transferred) {
		if t.From == t.To {
			c.stdout("%s is already the leader (term %d)\n", printable(t.To), t.Term)
		} else {
			c.stdout("leadership %s → %s in %d ms (term %d)%s\n", printable(t.From), printable(t.To), t.Millis, t.Term, c.priceOf(ctx, cl, &before.Value, t.To))
		}
	})
}

// priceWait bounds how long a transfer is watched for what it has cost.
const priceWait = 3 * time.Second

// priceOf says what a transfer has cost: ticks that were recorded as missed since before, and connections of wrappers, which stay
// where they are. It is empty if the next leader hasn't planned beyond the present in time.
func (c *cli) priceOf(ctx context.Context, cl *client.Client, before *api.Cluster, leader string) string {
	if before.Schedules == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, priceWait)
	defer cancel()
	for more := true; more; more = sleep.For(ctx, 50*time.Millisecond) {
		asked := c.now()
		answer, err := cl.Cluster(ctx)
		if now := &answer.Value; err == nil && now.Leader == leader && now.Schedules != nil &&
			(now.Schedules.Jobs == 0 || now.Schedules.Next != nil && now.Schedules.Next.Time().After(asked)) {
			wrappers := 0
			for i := range now.Members {
				if w := now.Members[i].Wrappers; w != nil {
					wrappers += *w
				}
			}
			// Those of yesterday leave the count meanwhile.
			missed := max(int(now.Schedules.Missed)-int(before.Schedules.Missed), 0)
			return fmt.Sprintf("; %s missed, %s untouched", units.Count(missed, "start"), units.Count(wrappers, "wrapper connection"))
		}
	}
	return ""
}

func (c *cli) gone(answer client.Answer[api.Removed], err error) error {
	return answered(c, answer, err, func(r *api.Removed) {
		c.stdout("%s is removed; %s left\n", printable(r.Name), units.Count(r.Voters, "voter"))
	})
}

func (c *cli) clusterHealth(ctx context.Context, cl *client.Client, _ []string) error {
	answer, err := cl.Health(ctx)
	err = answered(c, answer, err, func(h *api.Health) { c.showChecks(h, "NODE", " — ") })
	return judged(err, answer.Value.Healthy, exitFailed)
}
