package app

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// The components assume the state machine's minimum rules (see fsm.MinimumCode). A new cluster lacks them for a moment,
// and so does the data of an older release. Until a leader has activated them, a node votes and applies entries, but
// neither sends nor handles requests to the leader.

// activateMinimumRules commits the minimum rules, unless they are active. Members that are down don't hold it up,
// because they may be gone for good. But a running member with an older program would halt and could never go back, so
// the leadership goes to that member instead.
func (a *App) activateMinimumRules(ctx context.Context, leadership *commit.Leadership) error {
	if a.state.View().HasMinimumRules() {
		return nil
	}
	for id := a.findOutdatedMember(ctx); id != ""; id = a.findOutdatedMember(ctx) {
		err := a.node.TransferTo(ctx, id)
		a.log.Warn("this node can't lead while a member runs a release that is too old: upgrade or stop that member",
			"member", a.roster.NameOf(id), "transfer_err", err)
		if !sleep.For(ctx, housekeepingInterval) {
			return ctx.Err()
		}
	}
	for _, cmd := range a.state.CommandsForMinimumRules() {
		if _, err := leadership.Propose(ctx, cluster.High, cmd); err != nil {
			return err
		}
	}
	return nil
}

// findOutdatedMember returns the ID of a running member whose program lacks the minimum rules, or "". The members can't
// update their records yet, so an old record counts only if the member still reports the version in it.
func (a *App) findOutdatedMember(ctx context.Context) string {
	recordedAsOld := slices.DeleteFunc(a.node.Members(), func(m cluster.Member) bool {
		record := a.roster.Lookup(m.ID)
		return m.Self || record.ID == "" || record.Capabilities().Supports(fsm.MinimumCode)
	})
	for id, report := range a.healthReports.QueryAll(ctx, recordedAsOld) {
		// All builds without a version report the same one.
		if report.Responded && report.Version == a.roster.Lookup(id).Version && report.Version != buildinfo.Version() {
			return id
		}
	}
	return ""
}

// watchMinimumRules closes a.minimumRulesActive once this node has applied the minimum rules.
func (a *App) watchMinimumRules(ctx context.Context) error {
	for changed := a.changes.Next(); !a.state.View().HasMinimumRules(); changed = a.changes.Next() {
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
	close(a.minimumRulesActive)
	return nil
}

// hasMinimumRules reports whether this node has applied the minimum rules. It never waits for the state's lock.
func (a *App) hasMinimumRules() bool {
	select {
	case <-a.minimumRulesActive:
		return true
	default:
		return false
	}
}

// waitForMinimumRules waits until this node has applied the minimum rules, for at most api.LeaderWait. Its error wraps
// cluster.ErrNotLeader.
func (a *App) waitForMinimumRules(ctx context.Context) error {
	if a.hasMinimumRules() {
		return nil
	}
	select {
	case <-a.minimumRulesActive:
		return nil
	case <-time.After(api.LeaderWait):
	case <-ctx.Done():
	}
	return fmt.Errorf("%w: no leader has activated the rules that this version needs", cluster.ErrNotLeader)
}

// leaderContactForWrappers reports no contact without the minimum rules, so that wrappers choose another node.
func (a *App) leaderContactForWrappers() (age time.Duration, known bool) {
	age, known = a.node.UsableLeaderContact()
	return age, known && a.hasMinimumRules()
}

// minimumRulesCluster is a peer.Cluster whose requests to the leader wait for the minimum rules. Without them, the
// leader may run an older release, which would silently ignore parts of a request.
type minimumRulesCluster struct {
	*cluster.Node
	wait func(context.Context) error
}

func (c minimumRulesCluster) Call(
	ctx context.Context, prio cluster.Priority, kind byte, req any, encode func() ([]byte, error),
) (any, error) {
	if err := c.wait(ctx); err != nil {
		return nil, err
	}
	return c.Node.Call(ctx, prio, kind, req, encode)
}

func (c minimumRulesCluster) Barrier(ctx context.Context) (index uint64, err error) {
	if err := c.wait(ctx); err != nil {
		return 0, err
	}
	return c.Node.Barrier(ctx)
}
