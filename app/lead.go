package app

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/app/alerts"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/configsync"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// housekeepingInterval is how often the leader checks whether to delete old history or compact storage.
const housekeepingInterval = 5 * time.Second

// serveAsLeader does the leader's work for one Raft term. Package cluster calls it once the new leader has applied all
// log entries of earlier terms.
func (a *App) serveAsLeader(ctx context.Context, term uint64) error {
	if !a.membership.IsServing() { // the node is neither standalone nor a member of a cluster
		<-ctx.Done()
		return nil
	}

	leadership := a.committer.Leadership(term)
	a.leaderTerm.Store(term)
	defer a.leaderTerm.Store(0)

	if err := a.activateMinimumRules(ctx, leadership); err != nil {
		return ignoreLeadershipLoss(ctx, err)
	}
	// A leader with a wrong clock would start jobs at the wrong time. Check the clock before the scheduler starts.
	if a.clocks.TransferIfSkewed(ctx) {
		<-ctx.Done()
		return nil
	}
	a.claimStats.BeginLeaderTerm()
	defer a.claimStats.EndLeaderTerm()

	initCluster := &fsm.InitCluster{ClusterID: a.membership.ClusterID}
	if _, err := leadership.Propose(ctx, cluster.Normal, initCluster); err != nil {
		return ignoreLeadershipLoss(ctx, err)
	}
	if err := a.finishRecovery(ctx, leadership); err != nil {
		return ignoreLeadershipLoss(ctx, err)
	}

	// Run the leader's components. Restart them whenever a restore or recovery begins a new epoch.
	previousEpoch := a.state.View().Epoch()
	for {
		epoch := a.state.View().Epoch()
		wasRestored := epoch != previousEpoch
		err := a.runLeaderComponents(ctx, leadership, wasRestored)
		if !errors.Is(err, errNewEpoch) {
			return err
		}
		previousEpoch = epoch
	}
}

// finishRecovery completes a pending recovery from a lost majority or from damage, if there is one. It must run before
// the leader's other work.
func (a *App) finishRecovery(ctx context.Context, leadership *commit.Leadership) error {
	err := a.membership.FinishRecovery(a.state.View().Epoch(), func(epoch uint64) error {
		// The members that held back the newest rules are gone.
		if err := leadership.UpgradeToNewestRules(ctx); err != nil {
			return err
		}
		if err := a.scheduler.SkipBeforeRecovery(ctx, leadership.Term()); err != nil {
			a.log.Warn("record the starts that the recovery skips", "err", err)
		}
		env := leadership.Envelope()
		env.Actor = "saltpeter recover"
		cmd := &fsm.BeginEpoch{Epoch: epoch, Reason: "recovered: check the state first"}
		if _, err := a.committer.Propose(ctx, cluster.High, env, cmd); err != nil {
			return err
		}
		a.log.Warn("recovered: this node is the only member, maintenance is on", "index", a.state.AppliedIndex())
		return nil
	})
	if err != nil || len(a.node.Members()) > 1 {
		return err
	}
	// No other node can supply missing output files (segments). Give them up before new output is appended to them.
	return a.segments.NewLossTracker().AbandonLost(ctx, leadership)
}

// errNewEpoch means that a restore or recovery has replaced the replicated state. The leader then restarts its
// components, as if it had just been elected.
var errNewEpoch = errors.New("a new epoch began")

// runLeaderComponents runs the scheduler and the other leader-only components until leadership is lost.
//
// If a restore or recovery replaces the replicated state, it returns errNewEpoch. The caller should then call it again
// with wasRestored set to true, so that the configuration files override the restored configuration.
func (a *App) runLeaderComponents(ctx context.Context, leadership *commit.Leadership, wasRestored bool) error {
	epochChanged := a.changes.NextEpoch() // a channel that is closed when the next epoch begins
	upgradeErr := leadership.UpgradeToNewestRules(ctx)
	keyErr := a.launchKeys.RecordNewestKey(ctx, leadership)
	if err := errors.Join(upgradeErr, keyErr); err != nil {
		return ignoreLeadershipLoss(ctx, err)
	}

	filesCluster := configsync.ClusterLeadership{
		Leadership: leadership,
		Members:    a.node.Members,
		Roster:     a.roster,
		OwnRecord:  a.announcer.OwnRecord,
		Scheduler:  a.scheduler,
	}
	// Before the scheduler starts, activate any files that were edited while all nodes were down.
	filesCluster.IsTermStarting = true
	a.files.ActivateAtStartup(ctx, filesCluster)
	filesCluster.IsTermStarting = false

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return a.clusterStandbys.Lead(ctx) })
	g.Go(func() error { return ignoreLeadershipLoss(ctx, a.scheduler.Lead(ctx, leadership.Term())) })
	g.Go(func() error { return a.files.Lead(ctx, filesCluster, wasRestored) })
	g.Go(func() error { return a.runHousekeeping(ctx, leadership) })
	g.Go(func() error { return a.clocks.Watch(ctx) })
	g.Go(func() error { return a.diskGuard.TransferIfNearlyFull(ctx, a.voters) })
	g.Go(func() error {
		writeTime := func() time.Duration { return a.node.LinkStats().WriteTime }
		return a.voters.TransferIfUnfit(ctx, a.opts.Node.AvoidLeading, writeTime, a.log)
	})
	g.Go(func() error { return a.newEventForwarder().Lead(ctx, leadership) })
	watcher := a.newAlertWatcher(leadership.Term())
	g.Go(func() error { return watcher.Lead(ctx, leadership) })
	g.Go(func() error { return watcher.ReportJobs(ctx, leadership) })
	g.Go(func() error {
		select {
		case <-epochChanged:
			return errNewEpoch
		case <-ctx.Done():
			return nil
		}
	})
	return g.Wait()
}

func (a *App) newAlertWatcher(term uint64) *alerts.Watcher {
	return &alerts.Watcher{
		State:           a.state,
		Term:            term,
		IsRunning:       a.scheduler.IsConfirmedRunning,
		HasHadSuspect:   a.scheduler.HasHadSuspect,
		Cluster:         a.members.Inspect,
		SaltFault:       a.salt.Fault,
		Wall:            a.wallClock,
		RetentionAlerts: a.retentionWarnings,
		Backlog:         a.members.Backlog,
		Masters:         a.salt.Masters,
		CauseSince:      a.members.CauseSince,
		RefusesOutput:   a.diskGuard.NearlyFull,
	}
}

// runHousekeeping does the leader's periodic work until ctx is done, such as deleting expired history and compacting
// storage.
func (a *App) runHousekeeping(ctx context.Context, leadership *commit.Leadership) error {
	ticker := time.NewTicker(housekeepingInterval)
	defer ticker.Stop()
	losses := a.segments.NewLossTracker()
	packer := output.NewPacker(a.state, a.log)
	pruner := historyPruner{app: a, leadership: leadership, diskLimit: a.state.View().DiskLimit()}

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}

		a.healthReports.QueryAll(ctx, a.node.Members()) // learn how far each node has applied the Raft log
		err := leadership.UpgradeToNewestRules(ctx)
		// Packing stores a run's equal outputs only once. It comes before the deletion of history, which would
		// otherwise measure a run that is about to shrink.
		if err == nil && !a.diskGuard.NearlyFull() {
			err = packer.Pack(ctx, leadership)
		}
		err = errors.Join(
			err,
			pruner.deleteExpiredHistory(ctx),
			a.compactor.Compact(ctx, leadership),
			a.launchKeys.RecordNewestKey(ctx, leadership),
			a.admitter.ForgetFormerMembers(ctx, leadership.Envelope()),
			a.admitter.RecordVoters(ctx, leadership.Envelope()),
			losses.AbandonLost(ctx, leadership),
		)
		if err != nil {
			return ignoreLeadershipLoss(ctx, err)
		}
	}
}

// ignoreLeadershipLoss returns nil if err means that this node has lost leadership, or if ctx is done. It returns other
// errors unchanged. After a loss of leadership, it blocks until ctx is done.
func ignoreLeadershipLoss(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	lostLeadership := errors.Is(err, cluster.ErrNotLeader) || model.CodeOf(err) == model.CodeNoLeader
	if lostLeadership || ctx.Err() != nil {
		<-ctx.Done() // the cluster cancels ctx when it notices the loss
		return nil   //nolint:nilerr // losing leadership is not a failure
	}
	return err
}
