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
	// rivalsEvery is how often the join addresses are asked at which no member is.
	rivalsEvery = 5 * time.Second
	// whoLimit is how long a node may take to say who it is, over a slow link too.
	whoLimit = 3 * time.Second
	// rivalKept is how long a node of another cluster is told of after the last sign of it.
	rivalKept = 30 * time.Second
)

// rivals are the nodes of other clusters that have this one's key: both clusters start the same jobs. Each side finds the other by its join
// addresses, or by being asked.
type rivals struct {
	mu   sync.Mutex // guards seen
	seen map[string]rival
}

type rival struct {
	cluster string
	at      time.Time
}

func (r *rivals) note(addr, clusterID string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.seen) < 64 {
		r.seen[addr] = rival{clusterID, time.Now()}
	}
}

// forget drops a node that belongs to no other cluster any more.
func (r *rivals) forget(addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.seen, addr)
}

// DuplicateClusters gives the ids of other clusters with this one's key, by the address of a node.
func (m *Membership) DuplicateClusters() map[string]string {
	m.rivals.mu.Lock()
	defer m.rivals.mu.Unlock()
	maps.DeleteFunc(m.rivals.seen, func(_ string, r rival) bool { return time.Since(r.at) > rivalKept })
	out := map[string]string{}
	for addr, r := range m.rivals.seen {
		out[addr] = r.cluster
	}
	return out
}

// Faults says what is wrong with this node's place in its cluster, beside what keeps it from being a working member (Problem).
func (m *Membership) Faults() []string {
	faults, found := m.silence(), m.DuplicateClusters()
	for _, addr := range slices.Sorted(maps.Keys(found)) {
		faults = append(faults, fmt.Sprintf("the node at %s belongs to cluster %s, with the same key: both clusters start the jobs", addr, found[addr]))
	}
	return faults
}

// silence says why this node takes no part in elections, if so.
func (m *Membership) silence() []string {
	if why := m.node.Status().Silent; why != "" {
		return []string{why}
	}
	return nil
}

// Met takes note of a node of another cluster that asked here.
func (m *Membership) Met(a cluster.JoinRequest) {
	if m.Standing == Several && a.Addr != a.ID { // a node that ran alone and is to join others has no address, and decides nothing
		m.rivals.note(a.Addr, a.ClusterID)
	}
}

// lookForRivals asks the join addresses at which no member is.
func (m *Membership) lookForRivals(ctx context.Context) {
	members := m.node.Members()
	list := slices.DeleteFunc(m.joinAddresses(ctx), func(addr string) bool {
		return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Addr == addr })
	})
	list = slices.AppendSeq(list, maps.Keys(m.DuplicateClusters())) // they may have been fixed
	slices.Sort(list)
	for addr, v := range m.ask(ctx, slices.Compact(list)) {
		switch {
		case v.err != nil:
		case v.ClusterID != "" && !v.Idle && v.ClusterID != m.ClusterID:
			m.rivals.note(addr, v.ClusterID)
		default:
			m.rivals.forget(addr)
		}
	}
}

// answer is what the node at an address says of itself.
type answer struct {
	cluster.Verdict
	err error
}

// ask asks who is at these addresses. This node itself is left out.
func (m *Membership) ask(ctx context.Context, addrs []string) map[string]answer {
	var list []cluster.Member
	for _, addr := range addrs {
		list = append(list, cluster.Member{ID: addr, Addr: addr})
	}
	return peer.AskAllWithin(ctx, whoLimit, list, func(ctx context.Context, at cluster.Member) (answer, bool) {
		v, err := m.node.Who(ctx, at.Addr)
		return answer{v, err}, err != nil || v.Instance == "" || v.Instance != m.node.Instance()
	})
}
