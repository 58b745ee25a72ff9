package member

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Every page says whether the cluster can lose a node, and can't wait for the other nodes' answers. So each node asks
// them in the background. It asks more often while something is wrong, so that a repair is soon visible.
const (
	healthyWatchInterval   = 10 * time.Second
	unhealthyWatchInterval = 2 * time.Second
)

// WatchHealth keeps the results of the methods below up to date, until ctx ends.
func (o *ClusterAdmin) WatchHealth(ctx context.Context) error {
	var quietUntil time.Time
	for sleep.For(ctx, unhealthyWatchInterval) {
		hasBacklog := len(o.Backlog()) > 0 || (o.OwnBacklog != nil && len(o.OwnBacklog()) > 0)
		if time.Now().Before(quietUntil) && !hasBacklog {
			continue
		}
		status, hosts := o.queryMembers(ctx)
		result := o.check(ctx, status, hosts)
		o.checked.Store(o.lastCheck().next(result, time.Now()))
		for i := range status.Members {
			m := &status.Members[i]
			if m.State == "unreachable" && m.GossipState != "gone" {
				m.UnfitReason = "does not answer this node"
			}
			o.stuck.Store(m.ID, m.UnfitReason)
		}

		quietUntil = time.Time{}
		if status.Healthy && result.Healthy {
			quietUntil = time.Now().Add(healthyWatchInterval)
		}
	}
	return nil
}

// UnfitReason returns why the member with the given ID could not replace a lost one when it was last asked, or "".
func (o *ClusterAdmin) UnfitReason(id string) string {
	value, _ := o.stuck.Load(id)
	reason, _ := value.(string)
	return reason
}

// Backlog returns the work that waited on all members when they were last asked. The caller must not modify it.
func (o *ClusterAdmin) Backlog() backlog.ByJob {
	last, _ := o.backlog.Load().(backlog.ByJob)
	return last
}

// maxGapInProblem is how long a problem can go undetected, as during an election, and still count as the same.
const maxGapInProblem = 15 * time.Second

// checkResult is the outcome of one round of health checks. It is immutable.
type checkResult struct {
	failed []api.Check
	seen   map[alertKey]sighting
}

type alertKey struct {
	kind model.AlertKind
	name string
}

type sighting struct{ first, last time.Time }

func (r checkResult) next(result api.Health, now time.Time) checkResult {
	seen := map[alertKey]sighting{}
	for key, s := range r.seen {
		if now.Sub(s.last) <= maxGapInProblem {
			seen[key] = s
		}
	}
	for _, alert := range health.AlertsOf(result.Checks) {
		for _, cause := range health.CausesOf(alert) {
			key := alertKey{cause.Kind, cause.Name}
			seen[key] = sighting{cmp.Or(r.seen[key].first, now), now}
		}
	}
	return checkResult{failedChecks(result), seen}
}

// failedChecks leaves out that there is no leader, because each view knows that from a more recent source.
func failedChecks(result api.Health) []api.Check {
	return slices.DeleteFunc(slices.Clone(result.Checks), func(c api.Check) bool {
		return c.Level != api.LevelFail || c.Check == "leader"
	})
}

func (o *ClusterAdmin) lastCheck() checkResult {
	last, _ := o.checked.Load().(checkResult)
	return last
}

// FailedChecks returns the health checks that failed when they were last made. The caller must not modify them.
func (o *ClusterAdmin) FailedChecks() []api.Check { return o.lastCheck().failed }

// CauseSince returns since when this node has seen the cause of an alert, or the zero time if it doesn't see it.
func (o *ClusterAdmin) CauseSince(alert model.Alert) time.Time {
	return o.lastCheck().seen[alertKey{alert.Kind, alert.Name}].first
}
