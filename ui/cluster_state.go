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

// downNodes returns the names of the members that don't respond to gossip.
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

// encodeClusterState returns a string that an open page uses to detect changes in the cluster's health. It encodes the
// leader, the nodes that are down and the number of configuration errors. These facts aren't replicated, so they can
// change while the Raft index stays the same.
func encodeClusterState(leader string, members []api.Member, configErrors int) string {
	return url.Values{"leader": {leader}, "down": downNodes(members), "errors": {strconv.Itoa(configErrors)}}.Encode()
}

// clusterStateLifetime is how long live streams reuse the cluster state.
const clusterStateLifetime = 250 * time.Millisecond

// clusterStateCache caches the result of encodeClusterState. All of a node's event streams to browsers share it.
type clusterStateCache struct {
	mu     sync.Mutex
	state  string
	readAt time.Time
}

func (c *clusterStateCache) get(ctx context.Context, pageReq *server.PageRequest) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) >= clusterStateLifetime {
		status := pageReq.NodeStatus(ctx)
		c.state = encodeClusterState(status.Leader, status.Members, status.CountConfigErrors())
		c.readAt = time.Now()
	}
	return c.state
}
