package member

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/internal/sleep"
)

// Every page says whether the cluster can lose a node, and can't wait for the other nodes' answers. So each node asks
// them in the background. It asks more often while something is wrong, so that a repair is soon visible.
const (
	healthyWatchInterval   = 10 * time.Second
	unhealthyWatchInterval = 2 * time.Second
)

// WatchReserve keeps the results of [ClusterAdmin.Stuck] up to date, until ctx ends.
func (o *ClusterAdmin) WatchReserve(ctx context.Context) error {
	for interval := unhealthyWatchInterval; sleep.For(ctx, interval); {
		status, _ := o.queryMembers(ctx)
		for i := range status.Members {
			m := &status.Members[i]
			if m.State == "unreachable" && m.Seen != "gone" {
				m.Stuck = "does not answer this node"
			}
			o.stuck.Store(m.ID, m.Stuck)
		}

		interval = unhealthyWatchInterval
		if status.Healthy {
			interval = healthyWatchInterval
		}
	}
	return nil
}

// Stuck returns why the member with the given ID could not replace a lost one when it was last asked, or "".
func (o *ClusterAdmin) Stuck(id string) string {
	value, _ := o.stuck.Load(id)
	reason, _ := value.(string)
	return reason
}
