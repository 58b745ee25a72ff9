package server

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"
)

// readyLag is how many committed entries a node may have to apply yet and be ready, where max_lag does not say otherwise: one
// that has just begun reads its log first.
const readyLag = 1000

// healthz answers 200 while nothing in this process is broken.
func (c *call) healthz() error { return c.health(c.s.cfg.Node.Status(c.r.Context()).Faults) }

// readyz answers 200 where requests should go: there is a leader, a configuration is active, the replicated state is as new as asked
// for, nothing is broken.
func (c *call) readyz() error {
	maxLag := c.number("max_lag", readyLag, 0, math.MaxInt64)
	leaderless := c.number("leaderless", 0, 0, math.MaxInt32)
	n := c.s.cfg.Node.Status(c.r.Context())
	why := slices.Concat(n.Faults, n.Unready)
	if heard := c.s.cfg.Node.Contact(); n.Leader == "" && (!heard.Known || heard.Age >= time.Duration(leaderless)*time.Second) {
		why = append(why, "no leader is known")
	}
	if n.Commit > n.Applied && n.Commit-n.Applied > uint64(maxLag) {
		why = append(why, fmt.Sprintf("%d entries are not applied yet (max_lag %d)", n.Commit-n.Applied, maxLag))
	}
	if cert := c.s.Certificate(); cert != nil && cert.Until == 0 {
		why = append(why, cert.Problem)
	}
	v, err := c.s.cfg.Node.Read(c.r.Context(), true)
	switch {
	case err != nil:
		why = append(why, "the replicated state can't be read")
	case v.Revision().Number == 0:
		why = append(why, "no configuration is active yet")
	}
	return c.health(why)
}

// leader answers 200 on the leader only.
func (c *call) leader() error {
	n := c.s.cfg.Node.Status(c.r.Context())
	if n.Leader == "" || n.Leader != n.Name || n.Role != "leader" {
		return c.health([]string{"this node does not lead"})
	}
	return c.health(nil)
}

// health answers in plain text, as load balancers read it. The resource is open, so reasons, which name nodes, addresses and paths, are
// told only to who may read them elsewhere.
func (c *call) health(why []string) error {
	verbose := c.flag("verbose")
	if c.invalid != nil {
		return c.invalid
	}
	status, text := http.StatusOK, "ok\n"
	if len(why) > 0 {
		status, text = http.StatusServiceUnavailable, "not ok\n"
	}
	if len(why) > 0 && verbose {
		text = "not ok: send a token to see why\n"
		if c.check(NeedRead) == nil {
			text = "not ok: " + strings.Join(why, "; ") + "\n"
		}
	}
	c.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	c.w.WriteHeader(status)
	c.write([]byte(text))
	return nil
}

func (c *call) serveMetrics() error {
	c.s.cfg.Metrics.ServeHTTP(c.w, c.r)
	return nil
}
