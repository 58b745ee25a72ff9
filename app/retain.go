package app

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/internal/retention"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// retainer proposes rounds of retention during one leadership.
type retainer struct {
	app    *App
	lead   *commit.Leadership
	disk   fsm.DiskLimit
	logged []saltpeter.Alert
}

// retain proposes rounds as long as they have something to do.
func (r *retainer) retain(ctx context.Context) error {
	a, next := r.app, r.plan(ctx)
	defer r.logWarnings()
	for {
		v := a.state.View()
		next.Round = v.NextRetain()
		isFeedTooLarge := next.Feed != 0 && a.state.Feed().Usage().Total > next.Feed
		if !v.RetainDue(a.wall().UnixMilli(), &next) && !isFeedTooLarge {
			return nil
		}
		got, err := r.lead.Propose(ctx, cluster.Low, &next)
		if err != nil || !got.(fsm.Retained).More {
			return err
		}
	}
}

// plan returns the next round, with the limits that follow from the nodes' disks.
func (r *retainer) plan(ctx context.Context) fsm.Retain {
	a := r.app
	next := fsm.Retain{Doubt: len(a.clockFaults()) > 0}
	if !a.state.View().Follows(fsm.CodeRules3) {
		return next
	}
	hosts := make(map[string]health.Host)
	for id, host := range a.reports.Hosts(ctx, a.node.Members()) {
		hosts[a.roster.NameOf(id)] = host
	}
	v := a.state.View()
	disks := retention.Disks{
		Hosts: hosts, Settings: *v.Settings(), Raise: v.OutputByDisk(), Stored: v.OutputBytes(),
		Now: a.wall(), Doubt: next.Doubt,
	}
	disks.Settings.OutputTotal, disks.Settings.FeedTotal = v.ActiveTotals()
	r.disk = disks.Limit(r.disk)
	next.Output = r.disk.Bytes
	_, next.Feed, _ = health.SmallestDisk(hosts, &disks.Settings, false)
	if v.Follows(fsm.CodeRules5) {
		next.Disk = r.disk
	}
	return next
}

// logWarnings logs each cause of deletion once.
func (r *retainer) logWarnings() {
	warnings := r.app.retentionWarnings()
	for _, w := range warnings {
		if !slices.ContainsFunc(r.logged, func(old saltpeter.Alert) bool { return old.Name == w.Name }) {
			r.app.log.Warn("history is deleted early", "why", w.Text)
		}
	}
	r.logged = warnings
}

func (a *App) retentionWarnings() []saltpeter.Alert { return a.deletions.Warnings(a.state.View()) }
