package commit

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/since"
)

// activateRequiredRules upgrades the state machine's rules, if necessary, to a version that supports every field used
// in the given value. If a member does not support that version yet, the error names the feature and the member.
func (c *Committer) activateRequiredRules(ctx context.Context, env fsm.Envelope, value any) error {
	newest, feature := since.NewestField(value)
	if fsm.Code(newest) <= c.view().HighestUsedCode() {
		return nil
	}
	if err := CheckMembersSupport(c.Members.Members(), c.view().Nodes(), c.Roster.ID, fsm.Code(newest),
		feature); err != nil {
		return err
	}
	_, err := c.proposeFirstUse(ctx, cluster.Normal, env, fsm.RulesOf(fsm.Code(newest)))
	return err
}

// requestRequiredRules asks the leader to activate the version of the state machine's rules that the given values need.
// Call it before sending the values in a command: an older leader would silently drop unknown fields, whereas it
// rejects unknown rules.
func requestRequiredRules(ctx context.Context, c *peer.Client, actor saltpeter.Actor, values ...any) error {
	newest, feature := 0, ""
	for _, v := range values {
		if code, name := since.NewestField(v); code > newest {
			newest, feature = code, name
		}
	}
	if newest == 0 {
		return nil
	}
	_, err := ProposeViaLeader[fsm.Done](ctx, c, actor, fsm.RulesOf(fsm.Code(newest)))
	if e, ok := errors.AsType[*saltpeter.Error](err); ok {
		wrapped := *e
		wrapped.Message = feature + ": " + e.Message
		return &wrapped
	}
	return err
}

// BeginNewestRules activates the newest version of the state machine's rules that all members support.
func (l *Leadership) BeginNewestRules(ctx context.Context) error {
	view := l.committer.view()
	members := l.committer.Members.Members()
	for _, rules := range slices.Backward(fsm.AllRules()) {
		if view.Follows(rules.Code()) {
			return nil
		}
		if !fsm.LocalCapabilities().Supports(rules.Code()) ||
			CheckMembersSupport(members, view.Nodes(), l.committer.Roster.ID, rules.Code(), "") != nil {
			// Not an error: these rules are activated after the older member is upgraded.
			continue
		}
		// ErrTooOld means that an older member joined, or a member was downgraded, since the check above.
		if _, err := l.Propose(ctx, cluster.Normal, rules); !errors.Is(err, ErrTooOld) {
			return err
		}
	}
	return nil
}

// BeginRulesOf activates the version of the state machine's rules that the given jobs and settings need. If a member
// does not support that version yet, the error wraps ErrTooOld.
func (l *Leadership) BeginRulesOf(ctx context.Context, files *config.Result) error {
	for _, j := range files.Jobs {
		if err := l.committer.activateRequiredRules(ctx, l.Env(), j); err != nil {
			return fmt.Errorf("job %s: %w", j.Name, err)
		}
	}
	if err := l.committer.activateRequiredRules(ctx, l.Env(), &files.Settings); err != nil {
		return fmt.Errorf("saltpeter_config: %w", err)
	}
	return nil
}
