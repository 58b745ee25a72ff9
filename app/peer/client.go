package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	// StatusTimeout is how long a node may take to respond to a status request.
	StatusTimeout = time.Second
	// requestTimeout is how long Ask waits for a node to respond. After that, the caller can try another node.
	requestTimeout = 5 * time.Second
	// retryDelay is the pause before repeating a request that the leader may or may not have handled.
	retryDelay = 50 * time.Millisecond
)

// Cluster is the part of cluster.Node that a Client needs. The methods are documented there.
type Cluster interface {
	Call(ctx context.Context, prio cluster.Priority, kind byte, req any, encode func() ([]byte, error)) (any, error)
	Ask(ctx context.Context, id string, prio cluster.Priority, kind byte, payload []byte) ([]byte, error)
	Barrier(ctx context.Context) (index uint64, err error)
	Members() []cluster.Member
}

// Client sends requests to the leader and to individual nodes.
type Client struct {
	cluster         Cluster
	checkMembership func() error
}

// NewClient returns a Client.
//
// checkMembership must return an error while this node is not a working member of a cluster. [AskLeaderWithRetry] and
// [Client.Barrier] then fail with that error, instead of waiting for a leader.
func NewClient(c Cluster, checkMembership func() error) *Client { return &Client{c, checkMembership} }

// AskLeader sends req to the leader once and returns the response. If the error is cluster.ErrUnknown, the request may
// have been handled, or may still be handled later.
func AskLeader[Resp any](ctx context.Context, c *Client, kind LeaderKind, req any) (resp Resp, err error) {
	// The request is encoded only if the leader is another node.
	encode := func() ([]byte, error) { return cbor.Marshal(req) }
	raw, err := c.cluster.Call(ctx, kind.priority, kind.Number, req, encode)
	if err != nil {
		return resp, err
	}

	envelope, err := convertMessageTo[leaderResponse](raw)
	if err != nil {
		return resp, fmt.Errorf("decode answer: %w", err)
	}
	switch {
	case envelope.Code != "":
		return resp, &model.Error{Code: envelope.Code, Message: envelope.Message, Hint: envelope.Hint}
	case envelope.Body != nil: // the leader is another node
		resp, err = convertMessageTo[Resp]([]byte(envelope.Body))
	default: // the leader is this node
		resp, err = convertMessageTo[Resp](envelope.localBody)
	}
	if err != nil {
		return resp, fmt.Errorf("decode answer: %w", err)
	}
	return resp, nil
}

// AskLeaderWithRetry sends a request to the leader, and repeats it until the outcome is known or ctx is done. The
// request must be idempotent. If retried is true, the leader may have handled it more than once. Errors are suitable
// for users.
func AskLeaderWithRetry[Resp any](
	ctx context.Context, c *Client, kind LeaderKind, req any,
) (resp Resp, retried bool, err error) {
	if ctx, err = c.withLeaderWaitTimeout(ctx); err != nil {
		return resp, false, err
	}
	for {
		resp, err = AskLeader[Resp](ctx, c, kind, req)
		if !errors.Is(err, cluster.ErrUnknown) {
			break
		}
		if !sleep.For(ctx, retryDelay) {
			break
		}
		retried = true
	}
	return resp, retried, ToUserError(err, retried)
}

// withLeaderWaitTimeout returns a context that limits the wait for a leader to api.LeaderWait. Users then get a
// response before their client gives up.
//
// It returns an error if this node is not a working member of a cluster, because no leader would ever appear.
func (c *Client) withLeaderWaitTimeout(ctx context.Context) (context.Context, error) {
	if reason := c.checkMembership(); reason != nil {
		return ctx, model.Errorf(model.CodeUnavailable, "%w", reason).
			WithHint("ask another node, or run spctl status on this one")
	}
	return cluster.WithLeaderWait(ctx, api.LeaderWait), nil
}

// Barrier waits until this node has applied every write that the cluster acknowledged before the call. Errors are
// suitable for users.
func (c *Client) Barrier(ctx context.Context) error {
	ctx, err := c.withLeaderWaitTimeout(ctx)
	if err != nil {
		return err
	}
	if _, err := c.cluster.Barrier(ctx); err != nil {
		return NoLeaderError(err)
	}
	return nil
}

// Ask sends req once to the node with the given ID, and returns the response. The node need not be the leader. req may
// be nil if this kind of request has no arguments.
func Ask[Resp any](ctx context.Context, c *Client, id string, kind Kind, req any) (resp Resp, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	payload, err := cbor.Marshal(req)
	if err != nil {
		return resp, fmt.Errorf("encode request: %w", err)
	}
	b, err := c.cluster.Ask(ctx, id, kind.priority, kind.Number, payload)
	if err != nil {
		return resp, fmt.Errorf("ask %s: %w", id, err)
	}
	if err := cbor.Unmarshal(b, &resp); err != nil {
		return resp, fmt.Errorf("decode answer of %s: %w", id, err)
	}
	return resp, nil
}

// AskBytes sends an already encoded request to the node with the given ID, and returns the raw response. Unlike [Ask],
// it has no timeout of its own.
func (c *Client) AskBytes(ctx context.Context, id string, kind Kind, payload []byte) ([]byte, error) {
	return c.cluster.Ask(ctx, id, kind.priority, kind.Number, payload)
}

// Members returns all members, including this node.
func (c *Client) Members() []cluster.Member { return c.cluster.Members() }

// OtherNodeIDs returns the IDs of the other members. The leader comes first, because it is the least likely to be
// missing data.
func (c *Client) OtherNodeIDs() []string {
	var ids []string
	for _, m := range c.cluster.Members() {
		if m.Self {
			continue
		}
		if m.Leader {
			ids = append([]string{m.ID}, ids...)
		} else {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// AskAll calls the query function concurrently for each member, with a timeout of StatusTimeout. It returns the
// successful responses by node ID.
func AskAll[T any](
	ctx context.Context, members []cluster.Member, query func(context.Context, cluster.Member) (resp T, ok bool),
) map[string]T {
	return AskAllWithin(ctx, StatusTimeout, members, query)
}

// AskAllWithin queries all members concurrently like AskAll, but with a custom timeout.
func AskAllWithin[T any](
	ctx context.Context, timeout time.Duration, members []cluster.Member,
	query func(context.Context, cluster.Member) (resp T, ok bool),
) map[string]T {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var (
		wg        sync.WaitGroup
		mu        sync.Mutex // guards responses
		responses = map[string]T{}
	)
	for _, m := range members {
		wg.Go(func() {
			resp, ok := query(ctx, m)
			if !ok {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			responses[m.ID] = resp
		})
	}
	wg.Wait()
	return responses
}
