package saltclient

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Not every node runs on a host with a Salt master. A node can use another node's master instead: it sends each call as
// a request over the cluster connection, and the other node executes it. This file is the sending side. The messages
// are defined in remote_protocol.go, and the receiving side is in remote_server.go.

// RemoteMaster is a Master that forwards calls to another node's master over the cluster connection.
type RemoteMaster struct {
	Node string // name of the other node
	// RoundTrip sends a request to the other node, which handles it with ServeRemote, and returns the response. Its
	// error must wrap ErrOutcomeUnknown if the request may have arrived.
	RoundTrip func(ctx context.Context, request []byte) ([]byte, error)
	// Term returns the term in which this node is the leader, or 0 if it is not. Only the leader may publish, and the
	// other node rejects a publish if it knows of a newer term.
	Term func() uint64
}

// remoteResponseMargin is the time reserved for another node to send its response. That node stops working on the
// request this long before the caller's deadline.
const remoteResponseMargin = 200 * time.Millisecond

// Name returns the other node's name.
func (r *RemoteMaster) Name() string { return r.Node }

// Resolve implements Master.
func (r *RemoteMaster) Resolve(ctx context.Context, e TargetExpression) (MatchResult, error) {
	resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindResolve, Target: e})
	return MatchResult{
		Minions: resp.Minions, Missing: resp.Missing, NoPillar: resp.NoPillar, Expanded: resp.Expanded,
	}, err
}

// Publish implements Master.
func (r *RemoteMaster) Publish(ctx context.Context, p *Publication) ([]string, error) {
	term := r.Term()
	if term == 0 {
		return nil, fmt.Errorf("%w: this node is no longer the leader", ErrUnreachable)
	}

	req := &remoteRequest{Kind: kindPublish, Term: term, Publish: p}
	if !p.Deadline.IsZero() {
		// The wall clocks of two nodes may differ by seconds. So read the other node's monotonic clock, and express the
		// deadline on that clock.
		resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindClock})
		if err != nil { // whatever the error is, nothing was published yet
			return nil, fmt.Errorf("%w: ask for its clock: %s", ErrUnreachable, err.Error())
		}
		req.Deadline = resp.Clock + time.Until(p.Deadline)
	}

	resp, err := r.roundTrip(ctx, req)
	return resp.Minions, err
}

// Key implements Master.
func (r *RemoteMaster) Key(ctx context.Context, minion string) ([]byte, error) {
	resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindKey, Minions: []string{minion}})
	return resp.Key, err
}

// Health implements Master.
func (r *RemoteMaster) Health(ctx context.Context) (Health, error) {
	resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindHealth})
	if err != nil || resp.Health == nil {
		return Health{}, err
	}
	return *resp.Health, nil
}

// roundTrip sends req to the other node and returns its response. If the other node reports an error, the response may
// still hold a partial result.
func (r *RemoteMaster) roundTrip(ctx context.Context, req *remoteRequest) (remoteResponse, error) {
	if deadline, ok := ctx.Deadline(); ok {
		req.Timeout = max(time.Until(deadline)-remoteResponseMargin, time.Millisecond)
	}
	data, err := cborEncoder.Marshal(req)
	if err != nil {
		return remoteResponse{}, fmt.Errorf("encode request: %w", err)
	}

	data, err = r.RoundTrip(ctx, data)
	switch {
	case err != nil && ctx.Err() != nil:
		return remoteResponse{}, ctx.Err()
	case err != nil && errors.Is(err, ErrOutcomeUnknown):
		return remoteResponse{}, err
	case err != nil:
		return remoteResponse{}, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}

	var resp remoteResponse
	if err := cborDecoder.Unmarshal(data, &resp); err != nil {
		return remoteResponse{}, fmt.Errorf("%w: decode answer: %w", ErrOutcomeUnknown, err)
	}
	return resp, resp.decodeError()
}
