package commit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Proposer proposes an encoded command to the Raft log. cluster.Node implements it.
type Proposer interface {
	Propose(ctx context.Context, prio cluster.Priority, cmd []byte) (cluster.ProposalResult, error)
}

// Members gives access to the cluster's member list.
type Members interface {
	Members() []cluster.Member
	// HoldMembers calls f with the current members. No new member can join until f returns.
	HoldMembers(ctx context.Context, f func(members []cluster.Member) error) error
}

// retryDelay is how long to wait before proposing a command again after an unknown outcome.
const retryDelay = 50 * time.Millisecond

// Committer commits commands to the replicated state. It works only while this node is the leader.
type Committer struct {
	Roster   NodeDirectory
	Members  Members
	Proposer Proposer
	Wall     func() time.Time // returns the wall-clock time
	// OnClaimed is called after the scheduler's claims (its decisions to run jobs) are committed. millis is the current
	// Unix time in milliseconds. OnClaimed may be nil.
	OnClaimed func(millis int64, claims []model.Claim, results []model.ClaimResult)

	restoreOrder restoreOrder
}

func (c *Committer) view() *fsm.View { return c.Roster.State.View() }

// Propose commits cmd and returns its result. If the state machine rejects the command, Propose returns the rejection
// as an error. While the outcome is unknown, it keeps retrying until ctx is done.
func (c *Committer) Propose(
	ctx context.Context, prio cluster.Priority, env fsm.Envelope, cmd fsm.Command,
) (any, error) {
	// If cmd uses a field that a newer version added, first activate that version's rules in the state machine.
	if err := c.upgradeFSMRulesIfNeeded(ctx, env, cmd); err != nil {
		return nil, err
	}

	// Newer types of commands have higher codes, and need a check before their first use.
	if cmd.Code() > c.requiredCode() {
		return c.proposeIfAllMembersSupport(ctx, prio, env, cmd)
	}
	return c.proposeWithRetry(ctx, prio, env, cmd)
}

// proposeWithRetry proposes a command, and retries while the outcome is unknown. If it gives up and the command may
// still be committed, the error wraps cluster.ErrUnknown.
//
// The caller must have checked that all members support the command.
func (c *Committer) proposeWithRetry(
	ctx context.Context, prio cluster.Priority, env fsm.Envelope, cmd fsm.Command,
) (any, error) {
	encoded, err := fsm.Encode(env, cmd)
	if err != nil {
		return nil, err
	}
	for retried := false; ; retried = true {
		res, err := c.Proposer.Propose(ctx, prio, encoded)
		if err == nil {
			if rejection, rejected := res.Value.(*fsm.Refusal); rejected {
				return nil, rejection.AsError()
			}
			return res.Value, nil
		}

		isOutcomeUnknown := errors.Is(err, cluster.ErrUnknown)
		if isOutcomeUnknown && ctx.Err() == nil {
			// Proposing the same bytes again is safe, because every command is idempotent.
			sleep.For(ctx, retryDelay)
			continue
		}
		if retried && !isOutcomeUnknown {
			// This attempt has failed, but an earlier one may still be committed.
			err = fmt.Errorf("%w after the first try: %w", cluster.ErrUnknown, err)
		}
		return nil, fmt.Errorf("propose command %d: %w", cmd.Code(), err)
	}
}

// LeaderEnvelope returns the metadata for a command that the leader itself issues. The metadata includes the Raft term,
// so that the state machine can reject the command if a newer leader has already committed anything.
func (c *Committer) LeaderEnvelope(term uint64) fsm.Envelope {
	return fsm.Envelope{Millis: c.Wall().UnixMilli(), Term: term, Actor: "schedule", Origin: "node " + c.Roster.Name}
}

// WrapperEnvelope returns the envelope (metadata) for a command that records what a wrapper reported from a machine.
// The envelope has no Raft term, because any leader may commit such a report.
func (c *Committer) WrapperEnvelope() fsm.Envelope {
	return fsm.Envelope{Millis: c.Wall().UnixMilli(), Origin: "node " + c.Roster.Name}
}
