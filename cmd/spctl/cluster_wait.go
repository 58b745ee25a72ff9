package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	clusterWaitTimeout  = 5 * time.Minute
	clusterWaitInterval = 500 * time.Millisecond
	// clusterSettleTime is how long the goal must hold, because a node may exit again just after its start.
	clusterSettleTime = 3 * time.Second
)

// clusterGoal is what "spctl cluster wait" waits for.
type clusterGoal struct {
	voters  uint
	canStop string
}

func (c *cli) clusterWaitCommand() *cobra.Command {
	var goal clusterGoal
	var toStop []string
	cmd := &cobra.Command{
		Use:   "wait",
		Short: "Wait until the members have been healthy for three seconds; after --timeout (5m), name the obstacle",
		Args:  exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			goal.canStop = firstArgOr(toStop, "")
			if len(toStop) > 1 || slices.Contains(toStop, "") {
				return usageErrorf("--can-stop needs the name of one node")
			}
			fetch, err := c.newClusterFetcher()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), cmp.Or(c.timeout, clusterWaitTimeout))
			defer cancel()
			resp, err := goal.await(ctx, fetch)
			return printResponse(c, resp, err, func(cluster *api.Cluster) {
				if goal.canStop != "" {
					c.stdoutUnlessQuiet("the cluster can do without %s\n", term.Printable(goal.canStop))
				} else {
					c.stdoutUnlessQuiet("the cluster is healthy, with %s\n", units.FormatCount(cluster.Voters, "voter"))
				}
			})
		},
	}
	cmd.Flags().UintVar(&goal.voters, "voters", 0, "also wait for at least `N` voters")
	cmd.Flags().StringArrayVar(&toStop, "can-stop", nil,
		"wait only until the voters other than `NODE` are a healthy majority; this reserves nothing")
	return cmd
}

type clusterFetcher func(context.Context) (client.Answer[api.Cluster], error)

// newClusterFetcher returns a function that switches to this host's socket if that appears later. A node that is still
// starting has none, and its port would ask for a token.
func (c *cli) newClusterFetcher() (clusterFetcher, error) {
	addr := c.nodeAddrs()
	cl, err := c.apiClient()
	return func(ctx context.Context) (client.Answer[api.Cluster], error) {
		resp, err := cl.Cluster(ctx)
		current := c.nodeAddrs()
		if err == nil || current == addr || !strings.HasPrefix(current, "unix:") {
			return resp, err
		}
		addr = current
		cl.Close()
		c.client = nil
		onSocket, err := c.apiClient()
		if err != nil {
			return resp, err
		}
		cl = onSocket
		return cl.Cluster(ctx)
	}, err
}

// await polls the cluster's status until the goal has held for clusterSettleTime, and returns the last status.
func (g clusterGoal) await(ctx context.Context, fetch clusterFetcher) (resp client.Answer[api.Cluster], err error) {
	var heldSince time.Time
	var obstacle string
	for isWaiting := true; isWaiting; isWaiting = sleep.For(ctx, clusterWaitInterval) {
		requestCtx, cancel := context.WithTimeout(ctx, defaultTimeout)
		resp, err = fetch(requestCtx)
		cancel()
		switch {
		case err == nil:
			if err := g.checkPossible(&resp.Value); err != nil {
				return resp, err
			}
			obstacle = strings.Join(g.findObstacles(&resp.Value), "; ")
		case exitCodes[model.CodeOf(err)] == exitForbidden:
			return resp, err
		case ctx.Err() == nil || obstacle == "":
			obstacle = "no answer from a node: " + err.Error()
		}

		if obstacle != "" {
			heldSince = time.Time{}
			continue
		}
		heldSince = cmp.Or(heldSince, time.Now())
		if time.Since(heldSince) >= clusterSettleTime {
			return resp, nil
		}
		obstacle = "the cluster is healthy, but the time ran out before that had held for three seconds"
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return resp, ctx.Err()
	}
	return resp, model.Errorf(model.CodeTimeout, "gave up waiting: %s", obstacle).
		WithHint("see spctl cluster health, and journalctl -u saltpeter")
}

func (g clusterGoal) isToStop(m api.ClusterMember) bool {
	return g.canStop != "" && (m.Name == g.canStop || m.ID == g.canStop)
}

// checkPossible returns an error if waiting can't help.
func (g clusterGoal) checkPossible(cluster *api.Cluster) error {
	// A node that has just started may not know the members or their names yet.
	isUnnamed := func(m api.ClusterMember) bool { return m.Name == m.ID }
	isUnknown := len(cluster.Members) == 0 || slices.ContainsFunc(cluster.Members, isUnnamed)
	switch {
	case g.canStop == "" || isUnknown || cluster.Voters < int(g.voters):
		return nil
	case !slices.ContainsFunc(cluster.Members, g.isToStop):
		return model.Errorf(model.CodeNotFound, "there is no member %q", g.canStop).
			WithHint("see: spctl cluster members")
	case cluster.Voters < 3:
		return model.Errorf(model.CodeConflict, "a cluster with %s can't do without a node",
			units.FormatCount(cluster.Voters, "voter")).
			WithHint("if you stop it anyway, no job starts until it is back")
	default:
		return nil
	}
}

func (g clusterGoal) findObstacles(cluster *api.Cluster) []string {
	obstacles := slices.Clone(cluster.Faults)
	if cluster.NotMemberReason != "" || cluster.Leader == "" {
		obstacles = append(obstacles, cmp.Or(cluster.NotMemberReason, "no leader is known"))
	}
	if cluster.Voters < int(g.voters) {
		obstacles = append(obstacles, fmt.Sprintf("the cluster has %d of %d voters", cluster.Voters, g.voters))
	}

	var ofMembers []string
	healthy := 0
	toStop := slices.IndexFunc(cluster.Members, g.isToStop)
	for _, m := range cluster.Members {
		if toStop >= 0 && m.FaultyLinkTo == cluster.Members[toStop].Name {
			m.UnfitReason = "" // that link won't be needed
		}
		switch hasReported := m.Wrappers != nil; {
		case g.isToStop(m):
		case m.UnhealthyReason() == "" && hasReported:
			healthy++
		default:
			ofMembers = append(ofMembers, m.Name+": "+cmp.Or(m.UnhealthyReason(), "has not reported on its health"))
		}
	}

	isReady := cluster.Healthy
	if g.canStop != "" {
		isReady = healthy > cluster.Voters/2 && toStop >= 0
	}
	switch {
	case isReady:
		return obstacles
	case len(obstacles)+len(ofMembers) == 0:
		return []string{"a member is still catching up"} // an empty list would mean ready
	default:
		return append(obstacles, ofMembers...)
	}
}
