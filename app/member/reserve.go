package member

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/internal/backlog"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// Every page says whether the cluster can lose a node, and can't wait for the other nodes' answers. So each node asks
// them in the background. It asks more often while something is wrong, so that a repair is soon visible.
const (
	healthyWatchInterval   = 10 * time.Second
	unhealthyWatchInterval = 2 * time.Second
)

// WatchReserve keeps the results of [ClusterAdmin.Stuck] and [ClusterAdmin.Backlog] up to date, until ctx ends.
func (o *ClusterAdmin) WatchReserve(ctx context.Context) error {
	var quietUntil time.Time
	for sleep.For(ctx, unhealthyWatchInterval) {
		hasBacklog := len(o.Backlog()) > 0 || (o.OwnBacklog != nil && len(o.OwnBacklog()) > 0)
		if time.Now().Before(quietUntil) && !hasBacklog {
			continue
		}
		status, _ := o.queryMembers(ctx)
		for i := range status.Members {
			m := &status.Members[i]
			if m.State == "unreachable" && m.Seen != "gone" {
				m.Stuck = "does not answer this node"
			}
			o.stuck.Store(m.ID, m.Stuck)
		}

		quietUntil = time.Time{}
		if status.Healthy {
			quietUntil = time.Now().Add(healthyWatchInterval)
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

// Backlog returns the work that waited on all members when they were last asked. The caller must not modify it.
func (o *ClusterAdmin) Backlog() backlog.ByJob {
	last, _ := o.backlog.Load().(backlog.ByJob)
	return last
}
