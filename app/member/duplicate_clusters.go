package member

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
)

// Nodes that were meant to form one cluster can end up in two, for example after "spctl cluster init --force". Both
// clusters then start the same jobs. Such a duplicate cluster uses the same cluster key, but has a different ID. A node
// notices it when it probes the addresses from its --join flag, or when the other cluster sends it a request. It then
// reports a fault to the user.
//
// A recovery can also fork a cluster, if the lost nodes return. Both parts then have the same ID, and each has a
// leader.

const (
	// duplicateClusterScanInterval is how often a node looks for other clusters that use the same cluster key.
	duplicateClusterScanInterval = 5 * time.Second
	// identifyTimeout is how long a node may take to identify itself. It allows for slow links.
	identifyTimeout = 3 * time.Second
	// duplicateClusterTTL is how long to remember a sighting of another cluster that uses this cluster's key.
	duplicateClusterTTL = 30 * time.Second
	// maxDuplicateClusterNodes is how many nodes of other clusters this node remembers.
	maxDuplicateClusterNodes = 64
)

// duplicateClusterNodes remembers, by address, the nodes that use this cluster's key but belong to another cluster.
type duplicateClusterNodes struct {
	mu   sync.Mutex // guards seen
	seen map[string]duplicateClusterSighting
}

type duplicateClusterSighting struct {
	clusterID string
	lastSeen  time.Time
	// isFork is set once two scans in a row have found a second leader. forkSince is the time of the first.
	isFork    bool
	forkSince time.Time
}

func (s *duplicateClusterNodes) add(addr, clusterID string, hasSecondLeader bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sighting, isKnown := s.seen[addr]; isKnown || len(s.seen) < maxDuplicateClusterNodes {
		sighting.clusterID = clusterID
		sighting.lastSeen = time.Now()
		if hasSecondLeader {
			sighting.forkSince = cmp.Or(sighting.forkSince, time.Now())
			sighting.isFork = time.Since(sighting.forkSince) >= duplicateClusterScanInterval/2
		}
		s.seen[addr] = sighting
	}
}

func (s *duplicateClusterNodes) addresses() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.seen))
}

// remove forgets the node at addr. Call it when that node no longer belongs to a duplicate cluster.
func (s *duplicateClusterNodes) remove(addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.seen, addr)
}

// DuplicateClusters returns the recently seen nodes that use this cluster's key but belong to another cluster. It maps
// each node's address to the ID of its cluster.
func (m *Membership) DuplicateClusters() map[string]string {
	m.duplicates.mu.Lock()
	defer m.duplicates.mu.Unlock()

	maps.DeleteFunc(m.duplicates.seen, func(_ string, node duplicateClusterSighting) bool {
		return time.Since(node.lastSeen) > duplicateClusterTTL
	})

	out := map[string]string{}
	for addr, node := range m.duplicates.seen {
		if node.clusterID != m.ClusterID || node.isFork {
			out[addr] = node.clusterID
		}
	}
	return out
}

// Faults returns a message for each of these problems:
//   - This node can't take part in elections, because the other members have not confirmed its address.
//   - Another cluster uses the same key.
//
// [Membership.NotWorkingReason] reports all other problems with the membership.
func (m *Membership) Faults() []string {
	return append(m.unconfirmedAddressFaults(), health.DescribeDuplicates(m.ClusterID, m.DuplicateClusters())...)
}

// unconfirmedAddressFaults returns a fault message while this node is waiting for the other members to confirm its
// address. During that time, the node can't take part in elections. It returns nil once the address is confirmed.
func (m *Membership) unconfirmedAddressFaults() []string {
	// A removed node has no address.
	if reason := m.node.Status().RaftBlockedReason; reason != "" && m.State != Removed {
		return []string{reason}
	}
	return nil
}

// RecordDuplicateCluster records that this node received a request from another cluster that uses the same key.
func (m *Membership) RecordDuplicateCluster(req cluster.JoinRequest) {
	// A formerly standalone node sends its ID in place of an address. It is no duplicate, because it starts no jobs
	// while it is configured to join.
	senderIsStandalone := req.Addr == req.ID
	if m.State == Clustered && !senderIsStandalone {
		m.duplicates.add(req.Addr, req.ClusterID, false)
	}
}

// scanForDuplicateClusters looks for other clusters that use this cluster's key, and records what it finds. It also
// asks the members whose IDs are in unreached.
func (m *Membership) scanForDuplicateClusters(ctx context.Context, unreached []string) {
	members := m.node.Members()
	belongsToMember := func(addr string) bool {
		return slices.ContainsFunc(members, func(member cluster.Member) bool { return member.Addr == addr })
	}

	// Probe the join addresses that belong to no member. Also probe the known duplicates, which may have been fixed.
	addrs := slices.DeleteFunc(m.addressesToJoin(ctx), belongsToMember)
	addrs = append(addrs, m.duplicates.addresses()...)
	for _, member := range members {
		if slices.Contains(unreached, member.ID) {
			addrs = append(addrs, member.Addr)
		}
	}
	slices.Sort(addrs)
	addrs = slices.Compact(addrs)

	for addr, resp := range m.identifyNodes(ctx, addrs) {
		if resp.err != nil {
			continue
		}
		inActiveCluster := resp.ClusterID != "" && !resp.RefusesJoins // an idle node runs alone and makes no decisions
		if isFork := m.node.IsFork(resp.JoinResponse); isFork || (inActiveCluster && resp.ClusterID != m.ClusterID) {
			m.duplicates.add(addr, resp.ClusterID, isFork)
		} else {
			m.duplicates.remove(addr)
		}
	}
}

// joinResponseOrError is another node's answer to a request to join or to identify itself. If the request failed, err
// is set.
type joinResponseOrError struct {
	cluster.JoinResponse
	err error
}

// identifyNodes asks the node at each address to identify itself, and returns the responses by address. An address that
// turns out to be this node's own is omitted.
func (m *Membership) identifyNodes(ctx context.Context, addrs []string) map[string]joinResponseOrError {
	// AskAllWithin returns the responses by ID, so use each address as an ID.
	var nodes []cluster.Member
	for _, addr := range addrs {
		nodes = append(nodes, cluster.Member{ID: addr, Addr: addr})
	}

	identify := func(ctx context.Context, node cluster.Member) (result joinResponseOrError, keep bool) {
		result.JoinResponse, result.err = m.node.Identify(ctx, node.Addr)
		return result, !m.isOwnResponse(result)
	}
	return peer.AskAllWithin(ctx, identifyTimeout, nodes, identify)
}

// isOwnResponse reports whether resp came from this process, which means that the node sent its request to itself.
func (m *Membership) isOwnResponse(resp joinResponseOrError) bool {
	return resp.err == nil && resp.Instance != "" && resp.Instance == m.node.InstanceID()
}
