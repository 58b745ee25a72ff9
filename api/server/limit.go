package server

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/ratelimit"
)

// Rates. They are those of one node.
const (
	writeRate  = 500 // changes per second of one token, user or address, in the long run
	writeBurst = 2500
	// failEvery is how often an address may fail to authenticate in the long run.
	failEvery = 3 * time.Second
	failBurst = 20
	// refusedEvery is how often a refusal is logged in the long run.
	refusedEvery = time.Second
	refusedBurst = 20
)

// places bounds how many things go on at a time, in all and for each who asks.
type places struct {
	most, each int

	mu    sync.Mutex // guards what follows
	all   int
	taken map[string]int
}

func newPlaces(most, each int) *places {
	return &places{most: most, each: each, taken: map[string]int{}}
}

func (p *places) take(who string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all >= p.most || p.taken[who] >= p.each {
		return false
	}
	p.all++
	p.taken[who]++
	return true
}

func (p *places) leave(who string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all--
	if p.taken[who]--; p.taken[who] == 0 {
		delete(p.taken, who)
	}
}

// neighbourhood gives the part of an address by which failures are counted: the whole of it, but only the network of an IPv6
// address, since whoever has one address of a network has them all.
func neighbourhood(remote string) string {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	if addr = addr.Unmap().WithZone(""); addr.Is6() {
		if network, err := addr.Prefix(64); err == nil {
			return network.String()
		}
	}
	return addr.String()
}

// refusals logs what was refused, at a bounded rate.
type refusals struct {
	log   *slog.Logger
	lines *ratelimit.LogLimiter
}

func newRefusals(log *slog.Logger) *refusals {
	return &refusals{log: log, lines: ratelimit.NewLogLimiter(refusedEvery, refusedBurst)}
}

func (r *refusals) note(ctx context.Context, c *call, err error) {
	dropped, ok := r.lines.Take("")
	if !ok {
		return
	}
	r.log.WarnContext(ctx, "request refused", "request", c.by.Request, "method", c.r.Method, "path", c.r.URL.EscapedPath(),
		"actor", c.by.Name, "from", c.by.Origin, "err", err, "not_logged", dropped)
}
