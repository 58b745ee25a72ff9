package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) clusterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Show or create the cluster, and change its members",
		Args:  rejectUnknownCommand,
		RunE:  c.clientRunE(c.runClusterStatus),
	}
	status := &cobra.Command{
		Use:   "status",
		Short: "Show the state of the members; the exit code is 1 while something is wrong",
		Args:  exactArgs(),
		RunE:  c.clientRunE(c.runClusterStatus),
	}
	members := &cobra.Command{
		Use:   "members",
		Short: "List the members",
		Args:  exactArgs(),
		RunE:  c.clientRunE(c.listClusterMembers),
	}
	health := &cobra.Command{
		Use:   "health",
		Short: "Check all members; the exit code is 1 if a check fails",
		Args:  exactArgs(),
		RunE:  c.clientRunE(c.checkClusterHealth),
	}
	moved := &cobra.Command{
		Use:   "moved",
		Short: "Confirm that the node at the first address has moved and that no copy of its data directory is running",
		Args:  exactArgs(),
		RunE:  c.clientRunE(c.confirmNodeMoved),
	}
	transfer := &cobra.Command{
		Use:   "transfer-leader [NODE]",
		Short: "Transfer leadership to a node, or to any node that can take it",
		Args:  argsInRange(0, "NODE"),
		RunE:  c.clientRunE(c.transferLeader),
	}
	c.completeFirstArg(transfer, nodeNames)

	cmd.AddCommand(status, members, health, c.clusterWaitCommand(), c.clusterInitCommand(), moved, transfer)
	cmd.AddCommand(c.clusterRemoveCommand(), c.clusterLeaveCommand(), c.recoverCommand(), c.clusterCACommand())
	return cmd
}

func (c *cli) clusterInitCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create a cluster on the node at the first address; run it once, on one node",
		Args:  exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			return c.createCluster(ctx, cl, force)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false,
		"even if a node in --join doesn't answer or is in a cluster; two clusters would start the same jobs")
	return cmd
}

// forceRemovalUsage is the help text of the --force flag of "spctl cluster remove" and "spctl cluster leave".
const forceRemovalUsage = "even if the cluster can't lose another node afterwards; a majority always remains"

func (c *cli) clusterRemoveCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from the cluster, by name or id",
		Args:  exactArgs("NODE"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			resp, err := cl.RemoveMember(ctx, args[0], force)
			return c.showRemovedMember(resp, err)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, forceRemovalUsage)
	return c.completeFirstArg(cmd, nodeNames)
}

func (c *cli) clusterLeaveCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Remove the node at the first address from the cluster",
		Args:  exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			resp, err := cl.LeaveCluster(ctx, force)
			return c.showRemovedMember(resp, err)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, forceRemovalUsage)
	return cmd
}

func (c *cli) listClusterMembers(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	if c.wantsJSONOrYAML() {
		return c.printValue(api.Page[api.ClusterMember]{Items: resp.Value.Members})
	}
	t := &term.Table{Header: []string{"NODE", "ID", "ADDRESS", "VOTER", "LEADER"}}
	for i := range resp.Value.Members {
		m := &resp.Value.Members[i]
		t.AddRow(m.Name, m.ID, m.Address, yesNo(m.Voter), yesNo(m.Leader))
	}
	c.printTable(t)
	return nil
}

// createCluster creates a cluster on the node at the first address in --addr, and waits until that node is the leader.
// With forceInit, it does so even if the node's peers don't answer or already belong to a cluster.
func (c *cli) createCluster(ctx context.Context, cl *client.Client, forceInit bool) error {
	initCluster := cl.InitCluster
	if forceInit {
		initCluster = cl.ForceInitCluster // creates the cluster beside any that the peers belong to
	}
	resp, err := initCluster(ctx)
	if err != nil {
		return err
	}
	created := &resp.Value

	// The node reinitializes itself before it becomes the leader, which takes a moment.
	firstNode := cl.ForFirstAddr()
	for {
		current, err := firstNode.Cluster(ctx)
		if err == nil && isNewClusterReady(&current.Value, created) {
			break
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return model.Errorf(model.CodeTimeout, "cluster %s is created, but %s is not its leader yet",
				created.ID, created.Node).WithHint("see: spctl cluster status, and the node's log")
		}
	}

	return printResponse(c, resp, nil, func(*api.ClusterBegun) {
		c.stdout("cluster %s created on %s\nto add a node, give it the same key file and start it with: --join %s\n",
			created.ID, term.Printable(created.Node), created.Address)
	})
}

// isNewClusterReady reports whether the cluster that was just created is working, judging by its current status.
func isNewClusterReady(current *api.Cluster, created *api.ClusterBegun) bool {
	stillForming := current.NotMemberReason != "" // Forming says why the node is not a working member
	if current.ID != created.ID || stillForming || current.Leader == "" {
		return false
	}
	// If the node was running alone before, its cluster does not list its address at first.
	return slices.ContainsFunc(current.Members, func(m api.ClusterMember) bool { return m.Address == created.Address })
}

// confirmNodeMoved runs spctl cluster moved. A node whose address has changed can't tell whether it was moved or is a
// copy of a node that is still running. This command tells it that it was moved.
func (c *cli) confirmNodeMoved(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.ConfirmMove(ctx)
	return printResponse(c, resp, err, func(m *api.Member) {
		c.stdout("%s is at %s\n", term.Printable(m.Name), m.Address)
	})
}

func (c *cli) transferLeader(ctx context.Context, cl *client.Client, args []string) error {
	// Text output describes the transfer's impact, by comparing with the status from before. If this request fails,
	// the description is left out.
	var before client.Answer[api.Cluster]
	if !c.wantsJSONOrYAML() {
		before, _ = cl.Cluster(ctx)
	}

	resp, err := cl.TransferLeader(ctx, firstArgOr(args, ""))
	return printResponse(c, resp, err, func(t *api.Transferred) {
		if t.From == t.To {
			c.stdout("%s is already the leader (term %d)\n", term.Printable(t.To), t.Term)
			return
		}
		impact := c.describeTransferImpact(ctx, cl, &before.Value, t.To)
		c.stdout("leadership %s → %s in %d ms (term %d)%s\n",
			term.Printable(t.From), term.Printable(t.To), t.Millis, t.Term, impact)
	})
}

// transferImpactTimeout limits how long spctl waits for a new leader to resume scheduling, in order to report the
// impact of a leadership transfer.
const transferImpactTimeout = 3 * time.Second

// describeTransferImpact describes the effect of a leadership transfer, as in "; 0 starts missed, 12 wrapper
// connections untouched". before is the cluster's status before the transfer. It returns "" if the effect is unknown.
func (c *cli) describeTransferImpact(
	ctx context.Context, cl *client.Client, before *api.Cluster, newLeader string,
) string {
	if before.Schedules == nil {
		return ""
	}
	after := c.waitUntilLeaderSchedules(ctx, cl, newLeader)
	if after == nil {
		return ""
	}

	// Missed counts the last 24 hours, so it can also decrease.
	missed := max(int(after.Schedules.Missed)-int(before.Schedules.Missed), 0)
	wrappers := 0
	for i := range after.Members {
		if count := after.Members[i].Wrappers; count != nil {
			wrappers += *count
		}
	}
	return fmt.Sprintf("; %s missed, %s untouched",
		units.FormatCount(missed, "start"), units.FormatCount(wrappers, "wrapper connection"))
}

// waitUntilLeaderSchedules waits until the named node is the leader and has no overdue jobs left to start. It returns
// the cluster's status at that point, or nil after transferImpactTimeout.
func (c *cli) waitUntilLeaderSchedules(ctx context.Context, cl *client.Client, leader string) *api.Cluster {
	ctx, cancel := context.WithTimeout(ctx, transferImpactTimeout)
	defer cancel()
	for {
		requestedAt := c.now()
		resp, err := cl.Cluster(ctx)
		current := &resp.Value
		if err == nil && current.Leader == leader && isNextStartAfter(current.Schedules, requestedAt) {
			return current
		}
		if !sleep.For(ctx, 50*time.Millisecond) {
			return nil
		}
	}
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
		c.stdout("%s is removed; %s left\n", term.Printable(r.Name), units.FormatCount(r.Voters, "voter"))
	})
}

func (c *cli) checkClusterHealth(ctx context.Context, cl *client.Client, _ []string) error {
	resp, err := cl.Health(ctx)
	err = printResponse(c, resp, err, func(h *api.Health) { c.showHealthChecks(h, "NODE", " — ") })
	return errorOrExitCode(err, resp.Value.Healthy, exitFailed)
}
