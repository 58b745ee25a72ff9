package saltclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	// minPingPollInterval is the wait before the first poll for ping replies. The wait doubles after each poll.
	minPingPollInterval = 300 * time.Millisecond
	// maxPingPollInterval is the longest wait between two polls for ping replies.
	maxPingPollInterval = 2 * time.Second
)

// Ping implements Master. It publishes test.ping, and polls the master's job cache for the replies.
func (a *API) Ping(ctx context.Context, ping Ping, answered func(minion string)) error {
	wanted := sets.Of(ping.Minions)
	pending := make(map[string]bool, len(ping.Minions))

	// Publish to all targets under one job ID, which Salt chooses at the first publish.
	jid := letSaltChooseJobID
	for _, target := range ping.splitIntoSaltTargets() {
		resp, err := a.publish(ctx, &Publication{Target: target, Function: "test.ping"}, jid)
		if err != nil {
			return err
		}
		if len(resp.Minions) == 0 {
			// An overloaded salt-api also lists no minions, so confirm that the target really matches none.
			matched, err := a.Resolve(ctx, target)
			if err != nil || len(matched.Minions) > 0 {
				return fmt.Errorf("%w: salt-api returned no minions for a ping", ErrOutcomeUnknown)
			}
			continue
		}

		jid = resp.JID
		// The target may be an expression that matches more minions than the caller asked for.
		for _, minion := range resp.Minions {
			if wanted[minion] {
				pending[minion] = true
			}
		}
	}

	// salt-api's event stream would be faster than polling, but it delivers every event on the master.
	return a.waitForPingReplies(ctx, jid, pending, answered)
}

// waitForPingReplies polls the job cache until all pending minions have replied or ctx is done. It returns an error if
// ctx is canceled or if no poll succeeded.
func (a *API) waitForPingReplies(
	ctx context.Context, jid string, pending map[string]bool, answered func(string),
) error {
	lastErr := fmt.Errorf("%w: no time left to check which minions answered", ErrUnreachable)
	succeeded := len(pending) == 0 // without pending minions, no poll is needed
	interval := minPingPollInterval
	for len(pending) > 0 && sleep.For(ctx, interval) {
		interval = min(2*interval, maxPingPollInterval)
		returns, err := a.pollPingReturns(ctx, jid)
		if err != nil {
			lastErr = err
			continue
		}
		succeeded = true
		for _, r := range returns {
			if pending[r.Minion] {
				delete(pending, r.Minion)
				answered(r.Minion)
			}
		}
	}

	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	case succeeded:
		return nil
	default:
		return lastErr
	}
}

// pollPingReturns fetches the replies to a ping. It waits if too many such polls are running.
func (a *API) pollPingReturns(ctx context.Context, jid string) ([]Return, error) {
	if err := acquireSemaphore(ctx, a.pingPollSlots); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	defer func() { <-a.pingPollSlots }()
	return a.fetchJobReturns(ctx, jid)
}
