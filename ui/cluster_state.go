package ui

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// An open page refreshes when the Raft index changes. But some facts on a page aren't replicated, such as which nodes
// are down, so they can change while the index stays the same. The node therefore encodes those facts as a string, the
// "cluster state", and the page also refreshes when that string changes.

// downNodes returns the names of the cluster members that no longer respond.
func downNodes(members []api.Member) (names []string) {
	for _, m := range members {
		if m.GossipState == "gone" {
			names = append(names, m.Name)
		}
	}
	return names
}

// DownNodes returns the names of the nodes that are down.
func (p *page) DownNodes() []string { return downNodes(p.Frame.Members) }

// DownNodesText names the nodes that are down, as in "n1 is down".
func (p *page) DownNodesText() string {
	names := p.DownNodes()
	if len(names) == 1 {
		return names[0] + " is down"
	}
	const maxNames = 4
	return joinNames(names, len(names), maxNames) + " are down"
}

// HealthNotice returns the banner about nodes that are down, failed health checks or too much work, or else nil.
func (p *page) HealthNotice() *noticeBanner {
	var lines []string
	down := p.DownNodes()
	if len(down) > 0 {
		lines = append(lines, p.DownNodesText())
	}
	for _, check := range p.Frame.FailedChecks {
		if !slices.Contains(down, check.Node) {
			lines = append(lines, check.Line())
		}
	}

	switch {
	case p.Frame.Leader == "" || p.IsActiveNavLink("/ui/cluster"): // another banner, or the page itself, says more
		return nil
	case len(lines) > 0:
		const maxLines = 2
		if more := len(lines) - maxLines; more > 0 {
			lines = append(lines[:maxLines], "and "+strconv.Itoa(more)+" more")
		}
		return &noticeBanner{Class: "bad", Label: "Unhealthy", Text: strings.Join(lines, "; ")}
	case p.Frame.Overload != "":
		return &noticeBanner{Class: "warn", Label: "Overload", Text: "The nodes have too much work, so jobs start late"}
	default:
		return nil
	}
}

// clusterStateFingerprint combines those facts of a page's frame that aren't replicated into one string. An open page
// refreshes when this string changes.
func clusterStateFingerprint(frame *api.Frame) string {
	state := url.Values{
		"leader": {frame.Leader}, "down": downNodes(frame.Members), "errors": {strconv.Itoa(frame.ConfigProblems)},
	}
	for _, check := range frame.FailedChecks {
		state.Add("failed", check.Check+check.Node)
	}
	if frame.Overload != "" {
		state.Add("failed", "load")
	}
	for _, m := range frame.Members {
		if m.UnfitReason != "" {
			state.Add("stuck", m.Name)
		}
	}
	return state.Encode()
}

// clusterStateLifetime is how long a clusterStateCache keeps its value.
const clusterStateLifetime = 250 * time.Millisecond

// clusterStateCache caches the result of clusterStateFingerprint, so that the node computes it once for all connected
// browsers.
type clusterStateCache struct {
	mu     sync.Mutex
	state  string
	readAt time.Time
}

// get returns the encoded cluster state, and recomputes it first if it has expired.
func (c *clusterStateCache) get(ctx context.Context, pageReq *server.PageRequest) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) >= clusterStateLifetime {
		status := pageReq.NodeStatus(ctx)
		c.state = clusterStateFingerprint(&api.Frame{
			Leader: status.Leader, Members: status.Members, ConfigProblems: status.CountConfigErrors(),
			FailedChecks: status.FailedChecks, Overload: status.Overload,
		})
		c.readAt = time.Now()
	}
	return c.state
}
