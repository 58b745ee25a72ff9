package server

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Members is what the API asks about the cluster's members. Errors that people may see are *saltpeter.Error.
type Members interface {
	// Cluster tells how every member is, as far as they answer at once.
	Cluster(ctx context.Context) (api.Cluster, error)
	// Health looks for everything that somebody should do something about.
	Health(ctx context.Context) (api.Health, error)
	// Init makes this node the first of a cluster; the node begins again after the answer. It is refused where there may be another cluster,
	// unless force is set.
	Init(ctx context.Context, by saltpeter.Actor, force bool) (api.ClusterBegun, error)
	// Moved says that no other node runs with this node's data directory, whose address is another one than it was.
	Moved(ctx context.Context, by saltpeter.Actor) (api.Member, error)
	// Remove takes a member out, named by name or id; Leave takes this node out.
	Remove(ctx context.Context, by saltpeter.Actor, node string, force bool) (api.Removed, error)
	Leave(ctx context.Context, by saltpeter.Actor, force bool) (api.Removed, error)
	// Transfer hands leadership to a member, or to the one that is the furthest if none is named.
	Transfer(ctx context.Context, by saltpeter.Actor, node string) (api.Transferred, error)
}

func (c *call) removeMember() error {
	force := c.flag("force")
	if c.invalid != nil {
		return c.invalid
	}
	return c.tell(c.s.cfg.Cluster.Remove(c.r.Context(), c.by, c.r.PathValue("node"), force))
}
