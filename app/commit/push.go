package commit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/scheduler"
)

// FinishPushRequest is the final part of a configuration that a user pushed through any node. Committing it activates
// the configuration. The scheduler's Apply accepts it in the same way as a Revision.
type FinishPushRequest struct {
	By   saltpeter.Actor  `cbor:"1,keyasint"`
	Part *fsm.ApplyConfig `cbor:"2,keyasint"`
}

// Push activates a user's configuration through the leader. The job definitions and all parts except the last are only
// staged in the replicated state, which works across leader changes. So a large configuration needs no large message,
// and becomes active completely or not at all. Repeating a push with the same ID activates it only once.
func Push(ctx context.Context, c *peer.Client, actor saltpeter.Actor, view *fsm.View, rev *Revision) error {
	digests, missing, err := prepareDefinitions(view, rev.Files.Jobs)
	if err != nil {
		return err
	}
	parts, err := splitRevision(rev, digests, false)
	if err != nil {
		return err
	}
	staged := parts[:len(parts)-1]
	last := parts[len(parts)-1]
	if err := requestRules(ctx, c, actor, last, &rev.Files.Settings, rev.Files.Jobs); err != nil {
		return err
	}
	for _, cmd := range missing {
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

// FinishPush returns the leader's handler for the last part of a push. If this node has not started leading yet or has
// already stopped, the handler returns cluster.ErrNotLeader, so that the request is retried on the next leader.
func FinishPush(s *scheduler.Scheduler) func(context.Context, FinishPushRequest) (fsm.Done, error) {
	return func(ctx context.Context, req FinishPushRequest) (fsm.Done, error) {
		err := s.Apply(ctx, &req)
		if err != nil && saltpeter.CodeOf(err) == saltpeter.CodeNoLeader {
			err = fmt.Errorf("%w: %s", cluster.ErrNotLeader, err.Error())
		}
		return fsm.Done{}, err
	}
}

// finishPush commits the last part of a push on behalf of the user who pushed it.
func (l *Leadership) finishPush(ctx context.Context, req *FinishPushRequest, now time.Time) error {
	if req.Part == nil {
		return errors.New("a push without its last part")
	}
	env := l.committer.actorEnv(req.By)
	env.Term, env.Millis = l.term, now.UnixMilli()
	_, err := l.committer.Propose(ctx, cluster.Normal, env, req.Part)
	return err
}
