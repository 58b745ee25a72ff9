package ui

import (
	"context"
	"net/url"
	"strconv"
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
		if m.Seen == "gone" {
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

// clusterStateFingerprint combines the leader's name, the nodes that are down or stuck, and the number of configuration
// errors into one string. An open page refreshes when this string changes.
func clusterStateFingerprint(leader string, members []api.Member, configErrors int) string {
	state := url.Values{"leader": {leader}, "down": downNodes(members), "errors": {strconv.Itoa(configErrors)}}
	for _, m := range members {
		if m.Stuck != "" {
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
		c.state = clusterStateFingerprint(status.Leader, status.Members, status.CountConfigErrors())
		c.readAt = time.Now()
	}
	return c.state
}
