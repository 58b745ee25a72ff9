package saltclient

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A ping through another node is one request, which stays open while that node waits for minions that are down or
// listen to another master. The sender may stop waiting sooner. So it fetches the replies while the request is open.

// remotePingPollInterval is how often the sender fetches those replies.
const remotePingPollInterval = 200 * time.Millisecond

// Ping implements Master. It asks the other node to ping the minions, and calls answered for each one that replies.
func (r *RemoteMaster) Ping(ctx context.Context, p Ping, answered func(string)) error {
	id := rand.Uint64()
	received := 0
	receive := func(minions []string) {
		received += len(minions)
		for _, minion := range minions {
			answered(minion)
		}
	}

	pollCtx, stopPolling := context.WithCancel(ctx)
	var polling sync.WaitGroup
	polling.Go(func() {
		for sleep.For(pollCtx, remotePingPollInterval) {
			resp, err := r.roundTrip(pollCtx, &remoteRequest{Kind: kindPingReplies, PingID: id, Offset: received})
			if err != nil {
				return // the response to the ping has all replies
			}
			receive(resp.Minions)
		}
	})
	resp, err := r.roundTrip(ctx, &remoteRequest{
		Kind: kindPing, PingID: id, Minions: p.Minions, Target: p.Filter, Most: p.CoversMostMatches,
		Quiet: p.IdleTimeout,
	})
	stopPolling()
	polling.Wait()

	receive(withoutFirst(resp.Minions, received))
	return err // unlike in a local ping, a timeout is an error: it says nothing about the minions
}

// servedPings holds the pings that this node is running for other nodes. It maps a PingID to its *pingReplies.
var servedPings sync.Map

// pingReplies lists the minions that have replied to a ping, in the order of their replies.
type pingReplies struct {
	mu      sync.Mutex
	minions []string
}

func (r *pingReplies) add(minion string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.minions = append(r.minions, minion)
}

func (r *pingReplies) after(offset int) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(withoutFirst(r.minions, offset))
}

func withoutFirst(minions []string, count int) []string {
	return minions[min(max(count, 0), len(minions)):]
}

// ping runs the ping in req, and returns the minions that replied. It stops waiting when all have replied, when no
// reply has arrived for req.Quiet, or when ctx is done.
func (req *remoteRequest) ping(ctx context.Context, master Master) ([]string, error) {
	replies := new(pingReplies)
	servedPings.Store(req.PingID, replies)
	defer servedPings.Delete(req.PingID)

	pingCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	collector := &pingCollector{
		idleTimeout: req.Quiet, onReply: replies.add,
		total:  len(req.Minions),
		cancel: cancel,
		up:     make(map[string]bool, len(req.Minions)),
	}
	ping := Ping{Minions: req.Minions, Filter: req.Target, CoversMostMatches: req.Most, IdleTimeout: req.Quiet}
	err := master.Ping(pingCtx, ping, collector.handleReply)
	if endedByCollector := pingCtx.Err() != nil && ctx.Err() == nil; endedByCollector {
		err = nil
	}
	return replies.after(0), err
}

// newPingReplies returns the replies that the sender lacks. There are none before the ping begins, or after it ends.
func (req *remoteRequest) newPingReplies() []string {
	if replies, isRunning := servedPings.Load(req.PingID); isRunning {
		return replies.(*pingReplies).after(req.Offset)
	}
	return nil
}
