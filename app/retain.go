package app

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/internal/retention"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// historyPruner deletes old runs and their output, by proposing fsm.Retain commands. The leader creates one for each of
// its terms.
type historyPruner struct {
	app            *App
	leadership     *commit.Leadership
	diskLimit      fsm.DiskLimit // the most recently computed limit on stored output
	loggedWarnings []model.Alert // the current warnings, which have already been logged
}

// deleteExpiredHistory proposes retention commands until there is nothing left to delete.
func (r *historyPruner) deleteExpiredHistory(ctx context.Context) error {
	a := r.app
	cmd := r.planRetentionCommand(ctx)
	defer r.logNewWarnings()

	// Each command deletes a limited amount, so it may take several rounds.
	for {
		view := a.state.View()
		cmd.Round = view.NextRetentionRound() // a sequence number that makes the command safe to repeat
		// cmd.Feed is how many bytes of events fit on the disks, or 0 if only the configured limit applies.
		isFeedTooLarge := cmd.MaxFeedBytes != 0 && a.state.Feed().Usage().Total > cmd.MaxFeedBytes
		isDue := view.RetentionDue(a.wallClock().UnixMilli(), &cmd) || isFeedTooLarge
		if !isDue {
			return nil
		}
		result, err := r.leadership.Propose(ctx, cluster.Low, &cmd)
		if err != nil {
			return err
		}
		if !result.(fsm.Retained).More {
			return nil
		}
	}
}

// planRetentionCommand returns a command that deletes old history. The command's size limits depend on how much room
// the nodes have on their disks.
func (r *historyPruner) planRetentionCommand(ctx context.Context) fsm.Retain {
	a := r.app
	isClockSuspect := len(a.clockFaults()) > 0
	cmd := fsm.Retain{ClockUntrusted: isClockSuspect} // history does not age while the clock may be wrong

	hosts := make(map[string]health.HostReport)
	for id, host := range a.healthReports.QueryHostReports(ctx, a.node.Members()) {
		hosts[a.roster.NameOf(id)] = host
	}

	// Limit the stored output. A setting that was lowered recently is not in effect yet, so use the limits that are.
	view := a.state.View()
	settings := *view.Settings()
	settings.OutputTotal, settings.FeedTotal = view.OutputAndFeedLimits()
	calculator := retention.OutputLimitCalculator{
		Hosts:         hosts,
		Settings:      settings,
		CanRaiseTotal: view.OutputLimitFollowsDiskSize(),
		StoredBytes:   view.OutputBytes(),
		Now:           a.wallClock(),
		ClockSuspect:  isClockSuspect,
	}
	r.diskLimit = calculator.NextOutputLimit(r.diskLimit)
	cmd.MaxOutputBytes = r.diskLimit.Bytes
	cmd.Disk = r.diskLimit

	// Limit the change feed, which is the log of events.
	const mayRaiseOutput = false
	_, cmd.MaxFeedBytes, _ = health.StorageLimits(hosts, &settings, mayRaiseOutput)
	return cmd
}

// logNewWarnings logs each retention warning once, when it first appears.
func (r *historyPruner) logNewWarnings() {
	warnings := r.app.retentionWarnings()
	for _, w := range warnings {
		wasLogged := slices.ContainsFunc(r.loggedWarnings, func(old model.Alert) bool { return old.Name == w.Name })
		if !wasLogged {
			r.app.log.Warn("history is being deleted early", "why", w.Text)
		}
	}
	r.loggedWarnings = warnings
}

// retentionWarnings returns an alert for each reason why history is deleted early, such as a full disk.
func (a *App) retentionWarnings() []model.Alert {
	return a.deletionWarner.Warnings(a.state.View())
}
