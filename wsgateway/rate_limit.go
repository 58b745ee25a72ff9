package wsgateway

import (
	"context"
	"time"
)

// Each session has its own rate limit, so that one wrapper can't monopolize the node or the leader. Every message has a
// cost in the units of Limits.Rate. When a session exceeds the limit, the gateway pauses before it handles the message.

// requestCost is the extra cost that a session's rate limiter charges for each request to the leader. Such requests are
// expensive, because each can cause a high-priority Raft commit.
//
// The cost must be low enough that a wrapper can ask to start all its runs without exceeding Limits.Burst.
const requestCost = 50

// throttle charges cost to the session's rate limit, and sleeps if the limit is exceeded. No messages are read during
// the sleep, which slows the peer down.
func (s *session) throttle(cost float64) error {
	wait := s.limiter.reserve(time.Now(), cost, s.gateway.limits.Rate, s.gateway.limits.Burst)
	if wait <= 0 {
		return nil
	}
	s.gateway.metrics.rateLimitWaits.Inc()
	select {
	case <-time.After(wait):
		return nil
	case <-s.done:
		return errPeerClosed
	}
}

// shouldAnswerPing reports whether to respond to a WebSocket ping. The WebSocket library calls it on whichever
// goroutine is reading from the connection.
func (s *session) shouldAnswerPing(context.Context, []byte) bool {
	select {
	case <-s.done:
		// During the closing handshake the writer goroutine reads, and it must not touch the reader's limiter.
		return false
	default:
		// Ignore pings above the rate limit, or a peer that does not read could force the gateway to keep writing. This
		// doesn't affect wrappers, which send heartbeat messages instead of pings.
		const pingCost = 1
		wait := s.limiter.reserve(time.Now(), pingCost, s.gateway.limits.Rate, s.gateway.limits.Burst)
		return wait <= 0
	}
}

// tokenBucket is a rate limiter whose token count may go negative. A caller that takes more tokens than are available
// must wait until the count is back at zero.
type tokenBucket struct {
	tokens    float64
	updatedAt time.Time
}

// reserve takes cost tokens from the bucket, and returns how long the caller must wait. The bucket refills by rate
// tokens per second, and holds at most burst tokens.
func (b *tokenBucket) reserve(now time.Time, cost, rate, burst float64) time.Duration {
	elapsed := now.Sub(b.updatedAt).Seconds()
	refilled := min(burst, b.tokens+elapsed*rate)
	b.tokens = refilled - cost
	b.updatedAt = now

	if b.tokens >= 0 {
		return 0
	}
	waitSeconds := -b.tokens / rate
	return time.Duration(waitSeconds * float64(time.Second))
}
