package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// AnswerLimit is how long a node may take to tell how it is.
	AnswerLimit = time.Second
	// patience is how long one node is waited for before another is asked.
	patience = 5 * time.Second
	// retryUnknown is the pause before a request whose outcome is unknown is made again.
	retryUnknown = 50 * time.Millisecond
)

// Cluster is what a Client needs of this node's place in the cluster: see the methods of cluster.Node.
type Cluster interface {
	Call(ctx context.Context, prio cluster.Priority, kind byte, req any, encode func() ([]byte, error)) (any, error)
	Ask(ctx context.Context, id string, prio cluster.Priority, kind byte, payload []byte) ([]byte, error)
	Barrier(ctx context.Context) (index uint64, err error)
	Members() []cluster.Member
}

// Client asks the leader and single nodes.
type Client struct {
	cluster Cluster
	working func() error
}

// NewClient gives a Client. Working says why this node is no working member of a cluster, nil if it is one: else there is no leader to
// wait for.
func NewClient(c Cluster, working func() error) *Client { return &Client{c, working} }

// AskLeader makes a request of the leader once. After cluster.ErrUnknown it may have been handled, now or later.
func AskLeader[Ans any](ctx context.Context, c *Client, kind LeaderKind, req any) (ans Ans, err error) {
	got, err := c.cluster.Call(ctx, kind.priority, kind.Number, req, func() ([]byte, error) { return cbor.Marshal(req) })
	if err != nil {
		return ans, err
	}
	out, err := as[answer](got)
	switch {
	case err != nil:
	case out.Code != "":
		return ans, &saltpeter.Error{Code: out.Code, Message: out.Message, Hint: out.Hint}
	case out.Body != nil:
		ans, err = as[Ans]([]byte(out.Body))
	default:
		ans, err = as[Ans](out.own)
	}
	if err != nil {
		return ans, fmt.Errorf("decode answer: %w", err)
	}
	return ans, nil
}

// AskLeaderUntilKnown makes a request of the leader, and while its outcome is unknown again until ctx ends: it must be idempotent.
// Repeated says that an earlier try may have been handled. Errors are for people.
func AskLeaderUntilKnown[Ans any](ctx context.Context, c *Client, kind LeaderKind, req any) (ans Ans, repeated bool, err error) {
	if ctx, err = c.boundWait(ctx); err != nil {
		return ans, false, err
	}
	for {
		ans, err = AskLeader[Ans](ctx, c, kind, req)
		if !errors.Is(err, cluster.ErrUnknown) || !sleep.For(ctx, retryUnknown) {
			return ans, repeated, Explain(err, repeated)
		}
		repeated = true
	}
}

// boundWait has what people ask for wait for a leader no longer than they wait for an answer. On a node that is no working member there
// is none to wait for: the error says why.
func (c *Client) boundWait(ctx context.Context) (context.Context, error) {
	if why := c.working(); why != nil {
		return ctx, saltpeter.Errorf(saltpeter.CodeUnavailable, "%w", why).WithHint("ask another node, or run spctl status on this one")
	}
	return cluster.WithLeaderWait(ctx, api.LeaderWait), nil
}

// Barrier has this node's replicated state hold what was acknowledged before. Errors are for people.
func (c *Client) Barrier(ctx context.Context) error {
	ctx, err := c.boundWait(ctx)
	if err != nil {
		return err
	}
	if _, err := c.cluster.Barrier(ctx); err != nil {
		return NoLeader(err)
	}
	return nil
}

// Ask asks one node once, whoever leads. Without a question (nil) there is only the kind.
func Ask[Ans any](ctx context.Context, c *Client, id string, kind Kind, question any) (ans Ans, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	payload, err := cbor.Marshal(question)
	if err != nil {
		return ans, fmt.Errorf("encode question: %w", err)
	}
	b, err := c.cluster.Ask(ctx, id, kind.priority, kind.Number, payload)
	if err != nil {
		return ans, fmt.Errorf("ask %s: %w", id, err)
	}
	if err := cbor.Unmarshal(b, &ans); err != nil {
		return ans, fmt.Errorf("decode answer of %s: %w", id, err)
	}
	return ans, nil
}

// AskBytes is Ask for who has an encoding of its own. It waits as long as ctx lives.
func (c *Client) AskBytes(ctx context.Context, id string, kind Kind, payload []byte) ([]byte, error) {
	return c.cluster.Ask(ctx, id, kind.priority, kind.Number, payload)
}

// Members lists all members, this node too.
func (c *Client) Members() []cluster.Member { return c.cluster.Members() }

// Others gives the ids of the other nodes, the leader's first: it is the least likely to lack something.
func (c *Client) Others() []string {
	var ids []string
	for _, m := range c.cluster.Members() {
		switch {
		case m.Self:
		case m.Leader:
			ids = append([]string{m.ID}, ids...)
		default:
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// AskAll asks all these members at once, for as long as AnswerLimit, and gives by id what those said of whom ask says ok.
func AskAll[T any](ctx context.Context, list []cluster.Member, ask func(context.Context, cluster.Member) (said T, ok bool)) map[string]T {
	return AskAllWithin(ctx, AnswerLimit, list, ask)
}

// AskAllWithin is AskAll with another limit.
func AskAllWithin[T any](ctx context.Context, limit time.Duration, list []cluster.Member, ask func(context.Context, cluster.Member) (said T, ok bool)) map[string]T {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var (
		group sync.WaitGroup
		mu    sync.Mutex // guards out
		out   = map[string]T{}
	)
	for _, m := range list {
		group.Go(func() {
			said, ok := ask(ctx, m)
			if !ok {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out[m.ID] = said
		})
	}
	group.Wait()
	return out
}
