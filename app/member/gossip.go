package member

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/cluster/gossip"
	"github.com/syscollective/saltpeter/internal/buildinfo"
)

// Gossip provides information about other nodes without asking the leader. The information is only advisory: the
// cluster bases no decision on it.
type Gossip interface {
	Run(ctx context.Context) error
	Peers() []gossip.Peer
	Close() error
}

// NoGossip is a [Gossip] that does nothing and knows no peers.
type NoGossip struct{}

// Run returns immediately.
func (NoGossip) Run(context.Context) error { return nil }

// Peers returns nil.
func (NoGossip) Peers() []gossip.Peer { return nil }

// Close does nothing.
func (NoGossip) Close() error { return nil }

// OpenGossip opens the port on which this node gossips with the other members. It returns [NoGossip] if the node is not
// in a multi-node cluster, or if the port can't be opened.
//
// filesDigest returns the digest of the node's configuration files, and wall returns its wall clock time.
func (m *Membership) OpenGossip(keys [][]byte, listen string, filesDigest func() string, wall func() time.Time) Gossip {
	if m.State != Clustered {
		return NoGossip{}
	}
	advertise, err := m.AdvertiseAddr()
	if err != nil {
		return m.continueWithoutGossip(err)
	}

	metadata := func() gossip.NodeMetadata {
		return gossip.NodeMetadata{
			Name: m.opts.Node.Name, NodeAddr: advertise, Version: buildinfo.Version(), FilesDigest: filesDigest(),
		}
	}
	g, err := gossip.Open(gossip.Config{
		ID:             m.NodeID,
		ClusterID:      m.ClusterID,
		Keys:           keys,
		Listen:         listen,
		Advertise:      advertise,
		Metadata:       metadata,
		Members:        m.memberHosts,
		AlternateHosts: m.hostsToJoin, // more hosts at which to look for members
		Lookup:         m.opts.Lookup,
		Wall:           wall,
		Log:            m.opts.Log,
	})
	if err != nil {
		return m.continueWithoutGossip(err)
	}
	return g
}

// continueWithoutGossip logs why gossip is unavailable, and returns [NoGossip]. The node works without gossip.
func (m *Membership) continueWithoutGossip(err error) Gossip {
	m.opts.Log.Warn("gossip is unavailable: cluster status will not show which nodes see each other", "err", err)
	return NoGossip{}
}

// memberHosts returns the last known host of each member, by node ID.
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

// hostsToJoin returns the host part of each join address (--join). A member whose address has changed may be found at
// one of these hosts.
func (m *Membership) hostsToJoin() (hosts []string) {
	for _, addr := range m.addressesToJoin(context.Background()) {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// AlternateAddresses returns the addresses at which to look for members that have moved: the join addresses and those
// known from gossip. Any node that responds there still has to prove its identity.
func (m *Membership) AlternateAddresses(g Gossip) []string {
	out := m.addressesToJoin(context.Background())
	if g == nil {
		return out
	}
	for _, p := range g.Peers() {
		addr := p.Metadata.NodeAddr // the address that the peer advertises
		if addr != "" && !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	return out
}
