package health

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/keys"
)

// Cluster is the subset of cluster.Node that this package uses.
type Cluster interface {
	Members() []cluster.Member
	Status() cluster.Status
	TransferTo(ctx context.Context, id string) error
}

// NodeReportExchange asks the members for their status and health reports, and answers their requests for this node's
// status.
type NodeReportExchange struct {
	peers   *peer.Client
	node    Cluster
	wall    func() time.Time
	applied *appliedIndexCache
}

// NewNodeReportExchange returns the NodeReportExchange for a node. The wall function returns the node's wall clock
// time.
func NewNodeReportExchange(peers *peer.Client, node Cluster, wall func() time.Time) NodeReportExchange {
	return NodeReportExchange{
		peers: peers, node: node, wall: wall, applied: &appliedIndexCache{byNodeID: map[string]uint64{}},
	}
}

// appliedIndexCache remembers the highest Raft log index that each node has reported as applied. A node has all entries
// up to that index on disk. The cache is not saved across restarts.
type appliedIndexCache struct {
	mu       sync.Mutex // guards byNodeID
	byNodeID map[string]uint64
}

// LastApplied returns the index of the last log entry that a node is known to have, or 0 if none is known.
func (r NodeReportExchange) LastApplied(id string) uint64 {
	r.applied.mu.Lock()
	defer r.applied.mu.Unlock()
	return r.applied.byNodeID[id]
}

// Status handles a peer.Status request. It returns this node's status.
func (r NodeReportExchange) Status(struct{}) (peer.NodeStatus, error) {
	status := r.node.Status()
	out := peer.NodeStatus{
		Version:          buildinfo.Version(),
		Role:             status.State,
		Term:             status.Term,
		Applied:          status.AppliedIndex,
		ContactAgeMillis: -1, // no contact with a leader yet
		WallNanos:        r.wall().UnixNano(),
	}
	if status.ContactKnown {
		out.ContactAgeMillis = status.ContactAge.Milliseconds()
	}
	return out, nil
}

// StatusResult is the result of a status request to one member.
type StatusResult struct {
	peer.NodeStatus
	Responded   bool          // the member responded in time
	KeyMismatch bool          // the member responded, but has a different cluster key
	ClockAhead  time.Duration // how far the member's wall clock is ahead of this node's
}

// QueryAll requests the status of the members concurrently, and returns the reports by node ID.
func (r NodeReportExchange) QueryAll(ctx context.Context, members []cluster.Member) map[string]StatusResult {
	return peer.AskAll(ctx, members, func(ctx context.Context, m cluster.Member) (StatusResult, bool) {
		return r.Query(ctx, m), true // keep the report even if the member did not respond
	})
}

// Query requests one member's status, and compares the member's clock with this node's.
func (r NodeReportExchange) Query(ctx context.Context, m cluster.Member) (report StatusResult) {
	wallStart, start := r.wall(), time.Now()
	status, err := peer.Ask[peer.NodeStatus](ctx, r.peers, m.ID, peer.Status, nil)
	elapsed := time.Since(start)
	// Discard a late response too. It can arrive if this process was suspended.
	if err != nil || elapsed > peer.StatusTimeout {
		return StatusResult{KeyMismatch: errors.Is(err, keys.ErrOtherKey)}
	}

	r.applied.mu.Lock()
	r.applied.byNodeID[m.ID] = max(r.applied.byNodeID[m.ID], status.Applied)
	r.applied.mu.Unlock()

	// Assume that the member read its clock halfway between the request and the response. Round(0) strips the monotonic
	// clock reading.
	ownTime := wallStart.Round(0).Add(elapsed / 2)
	memberTime := time.Unix(0, status.WallNanos)
	return StatusResult{NodeStatus: status, Responded: true, ClockAhead: memberTime.Sub(ownTime)}
}

// QueryHostReports requests the members' health reports concurrently, and returns them by node ID. Members that don't
// respond are omitted.
func (r NodeReportExchange) QueryHostReports(ctx context.Context, members []cluster.Member) map[string]HostReport {
	return peer.AskAll(ctx, members, func(ctx context.Context, m cluster.Member) (HostReport, bool) {
		host, err := peer.Ask[HostReport](ctx, r.peers, m.ID, peer.Health, nil)
		return host, err == nil
	})
}

// AvailableSpace returns how many more bytes each member can store before its disk is nearly full, by node ID. Members
// that don't respond are omitted.
func (r NodeReportExchange) AvailableSpace(ctx context.Context) map[string]uint64 {
	out := map[string]uint64{}
	for id, host := range r.QueryHostReports(ctx, r.node.Members()) {
		if totalBytes := host.DiskTotal; totalBytes > 0 {
			out[id] = subtractOrZero(host.DiskFree, minFreeBytes(totalBytes))
		}
	}
	return out
}

// QueryAppliedIndexes returns each member's applied log index, by node ID. Members that don't respond are omitted.
func (r NodeReportExchange) QueryAppliedIndexes(ctx context.Context) map[string]uint64 {
	return peer.AskAll(ctx, r.node.Members(), func(ctx context.Context, m cluster.Member) (uint64, bool) {
		report := r.Query(ctx, m)
		return report.Applied, report.Responded
	})
}
