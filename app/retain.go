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

// historyPruner proposes the commands that delete old history, during one term as leader.
type historyPruner struct {
	app            *App
	leadership     *commit.Leadership
	diskLimit      fsm.DiskLimit
	loggedWarnings []saltpeter.Alert
}

// deleteExpiredHistory proposes retention commands until there is nothing left to delete.
func (r *historyPruner) deleteExpiredHistory(ctx context.Context) error {
	a, next := r.app, r.planRetentionCommand(ctx)
	defer r.logNewWarnings()
	for {
		view := a.state.View()
		next.Round = view.NextRetentionNumber()
		isFeedTooLarge := next.Feed != 0 && a.state.Feed().Usage().Total > next.Feed
		if !view.RetentionDue(a.wallClock().UnixMilli(), &next) && !isFeedTooLarge {
			return nil
		}
		result, err := r.leadership.Propose(ctx, cluster.Low, &next)
		if err != nil || !result.(fsm.Retained).More {
			return err
		}
	}
}

// planRetentionCommand returns the next command for deleting old history, with size limits derived from the nodes'
// disks.
func (r *historyPruner) planRetentionCommand(ctx context.Context) fsm.Retain {
	a := r.app
	next := fsm.Retain{Doubt: len(a.clockFaults()) > 0}
	if !a.state.View().RulesActive(fsm.CodeRules3) {
		return next
	}
	hosts := make(map[string]health.HostReport)
	for id, host := range a.healthReports.QueryHostReports(ctx, a.node.Members()) {
		hosts[a.roster.NameOf(id)] = host
	}
	view := a.state.View()
	disks := retention.OutputLimitCalculator{
		Hosts:         hosts,
		Settings:      *view.Settings(),
		CanRaiseTotal: view.OutputLimitFollowsDiskSize(),
		StoredBytes:   view.OutputBytes(),
		Now:           a.wallClock(),
		ClockSuspect:  next.Doubt,
	}
	disks.Settings.OutputTotal, disks.Settings.FeedTotal = view.OutputAndFeedLimits()
	r.diskLimit = disks.NextOutputLimit(r.diskLimit)
	next.Output = r.diskLimit.Bytes
	_, next.Feed, _ = health.StorageLimits(hosts, &disks.Settings, false)
	if view.RulesActive(fsm.CodeRules5) {
		next.Disk = r.diskLimit
	}
	return next
}

// logNewWarnings logs each retention warning once, when it first appears.
func (r *historyPruner) logNewWarnings() {
	warnings := r.app.retentionWarnings()
	for _, w := range warnings {
		if !slices.ContainsFunc(r.loggedWarnings, func(old saltpeter.Alert) bool { return old.Name == w.Name }) {
			r.app.log.Warn("history is being deleted early", "why", w.Text)
		}
	}
	r.loggedWarnings = warnings
}

func (a *App) retentionWarnings() []saltpeter.Alert {
	return a.deletionAnnouncer.Warnings(a.state.View())
}
