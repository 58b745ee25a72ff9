package member

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/cluster/gossip"
	"github.com/syscollective/saltpeter/internal/buildinfo"
)

// Gossip is what a node shows of others without asking a leader. Nothing is decided on it.
type Gossip interface {
	Run(ctx context.Context) error
	Peers() []gossip.Peer
	Close() error
}

// Silent is the gossip of a node that hears nobody.
type Silent struct{}

// Run implements Gossip, as do the methods that follow.
func (Silent) Run(context.Context) error { return nil }

// Peers gives none.
func (Silent) Peers() []gossip.Peer { return nil }

// Close closes nothing.
func (Silent) Close() error { return nil }

// OpenGossip opens the gossip port of a node that has others to talk to; files gives the digest of its configuration files. A node whose
// port can't be had works without it: nothing depends on gossip.
func (m *Membership) OpenGossip(keys [][]byte, listen string, files func() string, wall func() time.Time) Gossip {
	if m.Standing != Several {
		return Silent{}
	}
	advertise, err := m.Advertise()
	if err == nil {
		var g *gossip.Gossip
		g, err = gossip.Open(gossip.Config{
			ID: m.NodeID, Cluster: m.ClusterID, Keys: keys, Listen: listen, Advertise: advertise,
			About: func() gossip.About {
				return gossip.About{Name: m.o.Node.Name, Node: advertise, Version: buildinfo.Version(), Files: files()}
			},
			Members: m.memberHosts, Elsewhere: m.joinHosts, Lookup: m.o.Lookup, Wall: wall, Log: m.o.Log,
		})
		if err == nil {
			return g
		}
	}
	m.o.Log.Warn("gossip is unavailable: cluster status will not show which nodes see each other", "err", err)
	return Silent{}
}

// memberHosts gives the ids of all members and the hosts at which they were.
func (m *Membership) memberHosts() map[string]string {
	out := map[string]string{}
	for _, other := range m.node.Members() {
		if host, _, err := net.SplitHostPort(other.Addr); err == nil {
			out[other.ID] = host
		} else {
			out[other.ID] = other.Addr
		}
	}
	return out
}

// joinHosts gives the hosts of the join addresses: members may have moved there.
func (m *Membership) joinHosts() (hosts []string) {
	for _, addr := range m.joinAddresses(context.Background()) {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// Elsewhere gives addresses at which members may be beside those that the cluster has for them: what gossip and the join addresses say. Who
// answers there proves who it is.
func (m *Membership) Elsewhere(g Gossip) []string {
	out := m.joinAddresses(context.Background())
	if g == nil {
		return out
	}
	for _, p := range g.Peers() {
		if p.About.Node != "" && !slices.Contains(out, p.About.Node) {
			out = append(out, p.About.Node)
		}
	}
	return out
}
