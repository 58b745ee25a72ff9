package app

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/alerts"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/files"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// housekeepingEvery is how often retention and compaction are looked at.
const housekeepingEvery = 5 * time.Second

// lead is the leader's work in one term: the barrier has been passed.
func (a *App) lead(ctx context.Context, term uint64) error {
	if !a.membership.Serves() {
		<-ctx.Done()
		return nil
	}
	rec := a.committer.Leadership(term)
	a.leads.Store(term)
	defer a.leads.Store(0)
	if a.clocks.HandOnIfOff(ctx) { // before anything is claimed
		<-ctx.Done()
		return nil
	}
	a.claims.Begin()
	defer a.claims.End()
	if _, err := rec.Propose(ctx, cluster.Normal, &fsm.InitCluster{ClusterID: a.membership.ClusterID}); err != nil {
		return endOfLead(ctx, err)
	}
	if err := a.finishRecovery(ctx, rec); err != nil {
		return endOfLead(ctx, err)
	}
	before := a.state.View().Epoch()
	for {
		epoch := a.state.View().Epoch()
		if err := a.leadEpoch(ctx, rec, epoch != before); !errors.Is(err, errNewEpoch) {
			return err
		}
		before = epoch
	}
}

// finishRecovery begins the epoch of a recovered node before it does anything else.
func (a *App) finishRecovery(ctx context.Context, lead *commit.Leadership) error {
	return a.membership.FinishRecovery(a.state.View().Epoch(), func(epoch uint64) error {
		env := lead.Env()
		env.Actor = "saltpeter recover"
		if _, err := a.committer.Propose(ctx, cluster.High, env, &fsm.BeginEpoch{Epoch: epoch, Reason: "recovered from a lost majority"}); err != nil {
			return err
		}
		// Before anything is written behind what is lost.
		if err := a.segments.Losses().GiveUp(ctx, lead); err != nil {
			return err
		}
		a.log.Warn("recovered: this node is the only member, maintenance is on", "index", a.state.AppliedIndex())
		return nil
	})
}

// errNewEpoch ends the leader's work in an epoch: it begins again, by the same path as any leadership.
var errNewEpoch = errors.New("a new epoch began")

// leadEpoch does the leader's work until the leadership ends, or the replicated state becomes another. anew says that the latter
// happened: the files are the configuration, so what is active in the restored one gives way to them.
func (a *App) leadEpoch(ctx context.Context, rec *commit.Leadership, anew bool) error {
	begun := a.changes.NextEpoch()
	if err := errors.Join(rec.BeginNewestRules(ctx), a.launchKeys.Name(ctx, rec)); err != nil {
		return endOfLead(ctx, err)
	}
	own := files.Cluster{Leadership: rec, Members: a.node.Members, Roster: a.roster, Self: a.announcer.Self, Scheduler: a.scheduler}
	if a.state.View().Follows(fsm.CodeRules3) { // older programs don't know why the starts are skipped
		own.Begins = true
		a.files.Begin(ctx, own)
		own.Begins = false
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return a.register.Lead(ctx) })
	g.Go(func() error { return endOfLead(ctx, a.scheduler.Lead(ctx, rec.Term())) })
	g.Go(func() error { return a.files.Lead(ctx, own, anew) })
	g.Go(func() error { return a.keepHouse(ctx, rec) })
	g.Go(func() error { return a.clocks.Watch(ctx) })
	g.Go(func() error { return a.disk.HandOnIfShort(ctx, a.voters) })
	g.Go(func() error { return a.documents().Lead(ctx, rec) })
	g.Go(func() error {
		watch := alerts.Watch{
			State: a.state, Cluster: a.members.Look, Salt: a.salt.Problem, Wall: a.wall, Retention: a.retentionWarnings,
		}
		return watch.Lead(ctx, rec)
	})
	g.Go(func() error {
		select {
		case <-begun:
			return errNewEpoch
		case <-ctx.Done():
			return nil
		}
	})
	return g.Wait()
}

// keepHouse proposes packs, retention and compaction, and hears how far the others' logs reach.
func (a *App) keepHouse(ctx context.Context, rec *commit.Leadership) error {
	tick := time.NewTicker(housekeepingEvery)
	defer tick.Stop()
	lost, packer := a.segments.Losses(), output.NewPacker(a.state, a.log)
	retainer := retainer{app: a, lead: rec, disk: a.state.View().DiskLimit()}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		a.reports.AskAll(ctx, a.node.Members())
		err := rec.BeginNewestRules(ctx)
		if err == nil && !a.disk.Short() { // before retention, which must not judge a run that is about to shrink
			err = packer.Pack(ctx, rec)
		}
		err = errors.Join(err, retainer.retain(ctx), a.compactor.Compact(ctx, rec), a.launchKeys.Name(ctx, rec),
			a.registrar.Forget(ctx, rec.Env()), lost.GiveUp(ctx, rec))
		if err != nil {
			return endOfLead(ctx, err)
		}
	}
}

// endOfLead gives nil for errors that only say that the leadership is over.
func endOfLead(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil || errors.Is(err, cluster.ErrNotLeader) || saltpeter.CodeOf(err) == saltpeter.CodeNoLeader {
		<-ctx.Done() // the cluster ends what it has lost
		return nil   //nolint:nilerr // the end of a leadership is no error of its work
	}
	return err
}
