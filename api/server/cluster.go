package server

import (
	"context"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// Members lets the API inspect and change cluster membership. Its methods return a *model.Error for any error that
// may be shown to users.
type Members interface {
	// Cluster returns the status of every member. It does not wait long for members that don't respond.
	Cluster(ctx context.Context) (api.Cluster, error)
	// Health runs the health checks and returns the problems that need an operator's attention.
	Health(ctx context.Context) (api.Health, error)
	// Init makes this node the first member of a new cluster. The node restarts after responding. Unless force is set,
	// Init fails if another cluster may already exist.
	Init(ctx context.Context, by model.Actor, force bool) (api.ClusterBegun, error)
	// ConfirmMove records an admin's confirmation that this node has moved to a new address, and that no other node is
	// running on a copy of its data directory.
	ConfirmMove(ctx context.Context, by model.Actor) (api.Member, error)
	// Remove removes the member with the given name or ID from the cluster. With force, it proceeds even if the
	// remaining cluster can't tolerate a failure, or if output on an unreachable member is lost.
	Remove(ctx context.Context, by model.Actor, node string, force bool) (api.Removed, error)
	// Leave is like Remove, but removes this node.
	Leave(ctx context.Context, by model.Actor, force bool) (api.Removed, error)
	// TransferLeader transfers leadership to the named member, or to the most up-to-date member if node is empty.
	TransferLeader(ctx context.Context, by model.Actor, node string) (api.Transferred, error)
}

func (c *apiCall) removeMember() error {
	force := c.boolParam("force")
	if c.paramErr != nil {
		return c.paramErr
	}
	return c.respondOrError(c.srv.cfg.Cluster.Remove(c.ctx(), c.actor, c.r.PathValue("node"), force))
}

func (c *apiCall) clusterHealth(ctx context.Context) (api.Health, error) {
	if err := summary.AwaitNodesTurn(ctx); err != nil {
		return api.Health{}, err
	}
	return c.srv.cfg.Cluster.Health(ctx)
}

// clusterStatus returns the status of every member. The leader reports its next tick even if a pause or maintenance
// will skip it, so the next start is taken from the replicated state.
func (c *apiCall) clusterStatus(ctx context.Context) (api.Cluster, error) {
	if err := summary.AwaitNodesTurn(ctx); err != nil {
		return api.Cluster{}, err
	}
	cluster, err := c.srv.cfg.Cluster.Cluster(ctx)
	if !c.isAdmin() {
		c.srv.digests.encryptInCluster(&cluster)
	}
	if err != nil || cluster.Schedules == nil || cluster.Schedules.Next == nil {
		return cluster, err
	}
	if view, err := c.node.Read(ctx, staleRead); err == nil {
		cluster.Schedules.NextJob, cluster.Schedules.Next = c.summarizerFor(view).NextScheduledStart()
	}
	return cluster, nil
}
