package commit

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/since"
)

// All members must apply the Raft log in the same way, even during a rolling upgrade. The state machine's behavior
// therefore has numbered versions, called rules, and the cluster switches to a newer one by committing a command such
// as fsm.Rules10. A field that needs newer rules has a "since" struct tag, which holds a command code and the name of
// the feature. The functions in this file upgrade the rules before such a field is used.

// upgradeFSMRulesIfNeeded upgrades the state machine's rules to a version that supports every field that is set in the
// given value. If a cluster member is too old for that version, the error names the member and the feature.
func (c *Committer) upgradeFSMRulesIfNeeded(ctx context.Context, env fsm.Envelope, value any) error {
	newest, feature := since.NewestFieldInUse(value)
	needed := fsm.Code(newest)
	if needed <= c.requiredCode() {
		return nil
	}
	// The proposal checks the members too, but its error would name the upgrade command instead of the feature.
	if err := CheckMembersSupport(c.Members.Members(), c.view().Nodes(), c.Roster.ID, needed, feature); err != nil {
		return err
	}
	_, err := c.proposeIfAllMembersSupport(ctx, cluster.Normal, env, fsm.RulesCommandForFeature(needed))
	return err
}

// requestFSMRulesUpgrade asks the leader to upgrade the state machine's rules, if the given values use a newer feature.
// It fails if the leader's version is too old.
//
// Call it before sending the values in a command. Otherwise an old leader would silently ignore any unknown fields.
func requestFSMRulesUpgrade(ctx context.Context, c *peer.Client, actor model.Actor, values ...any) error {
	newest, feature := 0, ""
	for _, v := range values {
		if code, name := since.NewestFieldInUse(v); code > newest {
			newest, feature = code, name
		}
	}
	if newest == 0 {
		return nil
	}

	_, err := ProposeViaLeader[fsm.Done](ctx, c, actor, fsm.RulesCommandForFeature(fsm.Code(newest)))
	// Tell the user which feature was refused.
	if e, ok := errors.AsType[*model.Error](err); ok {
		wrapped := *e
		wrapped.Message = feature + ": " + e.Message
		return &wrapped
	}
	return err
}

// UpgradeToNewestRules activates the newest rules that all members support.
func (l *Leadership) UpgradeToNewestRules(ctx context.Context) error {
	view := l.committer.view()
	members := l.committer.Members.Members()

	// Try the versions from the newest to the oldest.
	for _, rules := range slices.Backward(fsm.AllRules()) {
		if view.RulesActive(rules.Code()) {
			return nil
		}
		const featureName = "" // the error is not shown
		if CheckMembersSupport(members, view.Nodes(), l.committer.Roster.ID, rules.Code(), featureName) != nil {
			continue // a later call activates these rules, once the older member has been upgraded
		}

		_, err := l.Propose(ctx, cluster.Normal, rules)
		if errors.Is(err, ErrTooOld) {
			continue // an older member joined, or a member was downgraded, since the check above
		}
		return err
	}
	return nil
}

// UpgradeRulesForConfig upgrades the state machine's rules to the version that the given configuration needs. If a
// cluster member is too old for that version, the error wraps ErrTooOld.
func (l *Leadership) UpgradeRulesForConfig(ctx context.Context, files *config.Result) error {
	for _, j := range files.Jobs {
		if err := l.committer.upgradeFSMRulesIfNeeded(ctx, l.Envelope(), j); err != nil {
			return fmt.Errorf("job %s: %w", j.Name, err)
		}
	}
	if err := l.committer.upgradeFSMRulesIfNeeded(ctx, l.Envelope(), &files.Settings); err != nil {
		return fmt.Errorf("saltpeter_config: %w", err)
	}
	return nil
}
