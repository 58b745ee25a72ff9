package member

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
)

const (
	// duplicateScanInterval is how often the join addresses that belong to no member are probed for duplicate clusters.
	duplicateScanInterval = 5 * time.Second
	// identifyTimeout is how long a node may take to identify itself. It allows for slow links.
	identifyTimeout = 3 * time.Second
	// duplicateTTL is how long a node of a duplicate cluster is still reported after it was last seen.
	duplicateTTL = 30 * time.Second
)

// duplicateSet tracks the nodes of duplicate clusters, by address. A duplicate cluster is another cluster with the same
// key, so both start the same jobs. Each cluster discovers the other by probing its own join addresses, or by receiving
// a request from the other.
type duplicateSet struct {
	mu   sync.Mutex // guards seen
	seen map[string]duplicateNode
}

type duplicateNode struct {
	clusterID string
	lastSeen  time.Time
}

func (s *duplicateSet) add(addr, clusterID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.seen) < 64 {
		s.seen[addr] = duplicateNode{clusterID, time.Now()}
	}
}

// remove deletes a node that no longer belongs to a duplicate cluster.
func (s *duplicateSet) remove(addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.seen, addr)
}

// DuplicateClusters returns the other clusters that use this cluster's key, as a map from a node's address to its
// cluster ID.
func (m *Membership) DuplicateClusters() map[string]string {
	m.duplicates.mu.Lock()
	defer m.duplicates.mu.Unlock()
	maps.DeleteFunc(m.duplicates.seen, func(_ string, node duplicateNode) bool {
		return time.Since(node.lastSeen) > duplicateTTL
	})
	out := map[string]string{}
	for addr, node := range m.duplicates.seen {
		out[addr] = node.clusterID
	}
	return out
}

// Faults returns the problems with this node's membership other than the one that [Membership.Problem] reports. They
// are an unconfirmed address and duplicate clusters.
func (m *Membership) Faults() []string {
	faults := m.addressFaults()
	duplicates := m.DuplicateClusters()
	for _, addr := range slices.Sorted(maps.Keys(duplicates)) {
		faults = append(faults,
			fmt.Sprintf("the node at %s belongs to cluster %s, with the same key: both clusters start the jobs",
				addr, duplicates[addr]))
	}
	return faults
}

// addressFaults returns the reason why this node takes no part in elections while its address is unconfirmed. It
// returns nil if the node does take part.
func (m *Membership) addressFaults() []string {
	if reason := m.node.Status().Silent; reason != "" {
		return []string{reason}
	}
	return nil
}

// RecordDuplicateCluster records that a node of a duplicate cluster sent a request to this node.
func (m *Membership) RecordDuplicateCluster(req cluster.JoinRequest) {
	// Ignore a node that ran alone and is now configured to join. It has no address and is idle.
	if m.Standing == Clustered && req.Addr != req.ID {
		m.duplicates.add(req.Addr, req.ClusterID)
	}
}

// scanForDuplicates probes the join addresses that belong to no member, and updates the set of duplicate clusters.
func (m *Membership) scanForDuplicates(ctx context.Context) {
	members := m.node.Members()
	addrs := slices.DeleteFunc(m.joinAddresses(ctx), func(addr string) bool {
		return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Addr == addr })
	})
	// Probe the known duplicates too, because they may have been fixed.
	addrs = slices.AppendSeq(addrs, maps.Keys(m.DuplicateClusters()))
	slices.Sort(addrs)
	for addr, resp := range m.identifyNodes(ctx, slices.Compact(addrs)) {
		if resp.err != nil {
			continue
		}
		if resp.ClusterID != "" && !resp.Idle && resp.ClusterID != m.ClusterID {
			m.duplicates.add(addr, resp.ClusterID)
		} else {
			m.duplicates.remove(addr)
		}
	}
}

// nodeResponse is the result of a join or identification request to one address.
type nodeResponse struct {
	cluster.JoinResponse
	err error
}

// identifyNodes asks the node at each address to identify itself, and returns the responses by address. An address that
// turns out to be this node's own is omitted.
func (m *Membership) identifyNodes(ctx context.Context, addrs []string) map[string]nodeResponse {
	var nodes []cluster.Member
	for _, addr := range addrs {
		nodes = append(nodes, cluster.Member{ID: addr, Addr: addr})
	}
	return peer.AskAllWithin(ctx, identifyTimeout, nodes,
		func(ctx context.Context, node cluster.Member) (nodeResponse, bool) {
			verdict, err := m.node.Who(ctx, node.Addr)
			isSelf := err == nil && verdict.Instance != "" && verdict.Instance == m.node.Instance()
			return nodeResponse{verdict, err}, !isSelf
		})
}
