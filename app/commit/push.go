package commit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// A user can push a configuration through any node. It may be too large for one message, so it is sent in parts. The
// job definitions and the earlier parts are stored in the replicated state, where they survive a leader change but have
// no effect yet. The last part goes through the leader's scheduler, and activates them all at once.

// FinishPushRequest asks the leader to activate a configuration that a user pushed in parts. It carries the last part.
// The leader passes it to scheduler.Scheduler.ApplyConfig.
type FinishPushRequest struct {
	By   model.Actor      `cbor:"1,keyasint"`
	Part *fsm.ApplyConfig `cbor:"2,keyasint"`
}

// Push sends a configuration to the leader and activates it atomically. Repeating the call with the same revision ID
// has no further effect.
func Push(ctx context.Context, c *peer.Client, actor model.Actor, view *fsm.View, rev *Revision) error {
	digests, putDefinitions, err := prepareDefinitions(view, rev.Files.Jobs)
	if err != nil {
		return err
	}
	parts, err := splitRevision(rev.withDetails(view), digests)
	if err != nil {
		return err
	}
	staged := parts[:len(parts)-1]
	last := parts[len(parts)-1]

	// Enable any new features that the configuration uses, and then send it.
	if err := requestFSMRulesUpgrade(ctx, c, actor, last, &rev.Files.Settings, rev.Files.Jobs); err != nil {
		return err
	}
	for _, cmd := range putDefinitions {
		if _, err := ProposeViaLeader[fsm.Done](ctx, c, actor, cmd); err != nil {
			return err
		}
	}
	for _, part := range staged {
		if _, err := ProposeViaLeader[fsm.Done](ctx, c, actor, part); err != nil {
			return err
		}
	}
	_, _, err = peer.AskLeaderWithRetry[fsm.Done](ctx, c, peer.FinishPush, FinishPushRequest{By: actor, Part: last})
	return err
}

// NewFinishPushHandler returns the leader's handler for a [FinishPushRequest]. On a node that is not the leader, the
// handler returns cluster.ErrNotLeader, so that the sender retries with the next leader.
func NewFinishPushHandler(s *scheduler.Scheduler) func(context.Context, FinishPushRequest) (fsm.Done, error) {
	return func(ctx context.Context, req FinishPushRequest) (fsm.Done, error) {
		err := s.ApplyConfig(ctx, &req)
		if err != nil && model.CodeOf(err) == model.CodeNoLeader {
			err = fmt.Errorf("%w: %s", cluster.ErrNotLeader, err.Error())
		}
		return fsm.Done{}, err
	}
}

// finishPush commits the last part of a pushed configuration, on behalf of the user who pushed it. The scheduler
// calls it through Leadership.ApplyConfig.
func (l *Leadership) finishPush(ctx context.Context, req *FinishPushRequest, now time.Time) error {
	if req.Part == nil {
		return errors.New("the push is missing its last part")
	}
	env := l.committer.actorEnvelope(req.By)
	env.Term = l.term
	env.Millis = now.UnixMilli()
	_, err := l.committer.Propose(ctx, cluster.Normal, env, req.Part)
	return err
}
