package saltclient

import (
	"context"
	"fmt"
	"time"
)

// This file executes the requests of other nodes on this node's Salt master. The other nodes send them through a
// RemoteMaster.

// clockOrigin is the zero point of this node's monotonic clock. Other nodes send their deadlines to this node as
// offsets from it, because the wall clocks of two nodes may differ by seconds.
var clockOrigin = time.Now()

// maxClockSkew is the largest expected difference between the wall clocks of two nodes.
const maxClockSkew = 5 * time.Second

// ServeRemote executes another node's request on the given Salt master and returns the encoded response. It rejects a
// publish from a leader whose Raft term is older than newestTerm, the newest term that this node knows.
func ServeRemote(ctx context.Context, master Master, newestTerm uint64, payload []byte) ([]byte, error) {
	var req remoteRequest
	if err := cborDecoder.Unmarshal(payload, &req); err != nil {
		return nil, fmt.Errorf("decode request: %w", err)
	}
	if req.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, req.Timeout)
		defer cancel()
	}

	resp := new(remoteResponse)
	if err := req.execute(ctx, master, newestTerm, resp); err != nil {
		resp.encodeError(err)
	}
	return cborEncoder.Marshal(resp)
}

// execute runs req on master and fills in resp.
func (req *remoteRequest) execute(
	ctx context.Context, master Master, newestTerm uint64, resp *remoteResponse,
) (err error) {
	switch req.Kind {
	case kindResolve:
		var matched MatchResult
		matched, err = master.Resolve(ctx, req.Target)
		resp.Minions = matched.Minions
		resp.Missing = matched.Missing
		resp.NoPillar = matched.NoPillar
		resp.Expanded = matched.Expanded
	case kindPublish:
		resp.Minions, err = req.publish(ctx, master, newestTerm)
	case kindPing:
		resp.Minions, err = req.ping(ctx, master)
	case kindPingReplies:
		resp.Minions = req.newPingReplies()
	case kindReturns:
		var returns []Return
		returns, err = master.Returns(ctx, req.ID, req.Minions, req.Output)
		// Offset is how much of the first requested minion's output the sender already has. It does not apply if that
		// minion's result is no longer available.
		if len(returns) > 0 && returns[0].Minion != req.Minions[0] {
			req.Offset = 0
		}
		resp.Returns, resp.More = pageOfReturns(returns, req.Offset)
	case kindKey:
		if len(req.Minions) != 1 {
			return fmt.Errorf("%w: the key request names %d minions instead of one", ErrNoKey, len(req.Minions))
		}
		resp.Key, err = master.Key(ctx, req.Minions[0])
	case kindHealth:
		resp.Health = new(Health)
		*resp.Health, err = master.Health(ctx)
	case kindClock:
		resp.Clock = time.Since(clockOrigin)
	case kindKeyStatuses:
		resp.KeyStatuses, err = master.KeyStatuses(ctx, req.Minions)
	case kindFingerprints:
		resp.Fingerprints = new(KeyFingerprints)
		*resp.Fingerprints, err = master.KeyFingerprints(ctx, req.KnownState)
	default:
		err = fmt.Errorf("%w: this node's version does not know request %d", ErrUnreachable, req.Kind)
	}
	return err
}

// publish publishes the Salt job in req. It rejects the request if the sender is no longer the leader, or if the job's
// deadline has passed.
func (req *remoteRequest) publish(ctx context.Context, master Master, newestTerm uint64) ([]string, error) {
	if req.Term < newestTerm || req.Publish == nil {
		return nil, fmt.Errorf("%w: refused: published by the leader of term %d, and this node knows of term %d",
			ErrUnreachable, req.Term, newestTerm)
	}

	if wallDeadline := req.Publish.Deadline; !wallDeadline.IsZero() {
		// The monotonic clock stops while a host is suspended, so check the deadline roughly by the wall clock too.
		if time.Now().After(wallDeadline.Add(maxClockSkew)) {
			return nil, fmt.Errorf("%w: refused: the publish deadline %s has passed", ErrUnreachable, wallDeadline)
		}

		// The master enforces the exact deadline, which the sender gave in req.Deadline as an offset from clockOrigin.
		req.Publish.Deadline = time.Now().Add(req.Deadline - time.Since(clockOrigin))
	}
	return master.Publish(ctx, req.Publish)
}
