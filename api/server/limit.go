package server

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/ratelimit"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Rate limits. Each node enforces them separately.
const (
	// writeRate is how many writes per second one token, user or address may make on average.
	writeRate = 500
	// writeBurst is how many writes one token, user or address may make at once.
	writeBurst = 2500

	// authFailureInterval limits the rate of failed authentications from one address. After the first authFailureBurst
	// failures, the address is allowed one more per interval.
	authFailureInterval = 3 * time.Second
	// authFailureBurst is how many times in quick succession an address may fail to authenticate.
	authFailureBurst = 20

	// rejectionLogInterval is how often a rejected request is logged, once rejectionLogBurst is used up.
	rejectionLogInterval = time.Second
	// rejectionLogBurst is how many rejected requests can be logged in quick succession before logging is rate limited.
	rejectionLogBurst = 20
)

// streamLimiter limits the number of concurrent streams, both in total and for each caller.
type streamLimiter struct {
	maxTotal, maxPerCaller int

	mu       sync.Mutex // guards what follows
	total    int
	byCaller map[string]int
}

func newStreamLimiter(maxTotal, maxPerCaller int) *streamLimiter {
	return &streamLimiter{maxTotal: maxTotal, maxPerCaller: maxPerCaller, byCaller: map[string]int{}}
}

func (l *streamLimiter) tryAcquire(limitKey string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total >= l.maxTotal || l.byCaller[limitKey] >= l.maxPerCaller {
		return false
	}
	l.total++
	l.byCaller[limitKey]++
	return true
}

func (l *streamLimiter) release(limitKey string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	l.byCaller[limitKey]--
	if l.byCaller[limitKey] == 0 {
		delete(l.byCaller, limitKey)
	}
}

// addrLimitKey returns the key that identifies the client's address in rate limits.
func (c *apiCall) addrLimitKey() string { return "addr " + rateLimitKeyForAddr(c.r.RemoteAddr) }

// rateLimitKeyForAddr returns the part of a remote address that rate limits apply to. That is the whole IPv4 address,
// or the /64 network of an IPv6 address, because a client with one IPv6 address usually controls its whole network.
func rateLimitKeyForAddr(remoteAddr string) string {
	host, _, err := net.SplitHostPort(remoteAddr)
	if err != nil {
		host = remoteAddr
	}
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}

	addr = addr.Unmap().WithZone("")
	if addr.Is6() {
		if network, err := addr.Prefix(64); err == nil {
			return network.String()
		}
	}
	return addr.String()
}

// rejectedRequestLogger logs rejected requests at a limited rate.
type rejectedRequestLogger struct {
	log     *slog.Logger
	limiter *ratelimit.LogLimiter
}

func newRejectedRequestLogger(log *slog.Logger) *rejectedRequestLogger {
	return &rejectedRequestLogger{log: log, limiter: ratelimit.NewLogLimiter(rejectionLogInterval, rejectionLogBurst)}
}

func (r *rejectedRequestLogger) record(ctx context.Context, c *apiCall, err error) {
	const sharedKey = "" // all rejections count against one limit
	dropped, ok := r.limiter.Allow(sharedKey)
	if !ok {
		return
	}
	r.log.WarnContext(ctx, "request refused",
		"request", c.actor.RequestID, "method", c.r.Method, "path", c.r.URL.EscapedPath(),
		"actor", c.actor.Name, "from", c.actor.Origin,
		"forwarded_for", plain.SingleLine(c.r.Header.Get("X-Forwarded-For"), maxShownText),
		"err", err, "not_logged", dropped)
}
