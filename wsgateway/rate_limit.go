package wsgateway

import (
	"context"
	"time"
)

// requestCost is the extra charge to a session's rate limit for a message that needs a response from the leader. Such a
// message is expensive, because the leader writes a Raft entry for it. The value is low enough that all requests of the
// largest launch fit in Limits.Burst.
const requestCost = 50

// throttle charges the given cost to the session's rate limit, and sleeps if the limit is exceeded. The peer
// experiences the sleep as backpressure.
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

// shouldAnswerPing reports whether to respond to a WebSocket ping. Pings above the rate limit are ignored, so that a
// peer that does not read cannot force the gateway to write. Wrappers themselves send heartbeat messages instead of
// pings.
//
// The WebSocket library calls this method on the goroutine that is reading.
func (s *session) shouldAnswerPing(context.Context, []byte) bool {
	select {
	case <-s.done:
		// During the closing handshake the writer goroutine reads, and it must not touch the reader's limiter.
		return false
	default:
		const pingCost = 1
		wait := s.limiter.reserve(time.Now(), pingCost, s.gateway.limits.Rate, s.gateway.limits.Burst)
		return wait <= 0
	}
}

// tokenBucket is a rate limiter whose balance may become negative.
type tokenBucket struct {
	tokens    float64
	updatedAt time.Time
}

// reserve subtracts cost from the bucket's balance, and returns the time until the balance is no longer negative.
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
