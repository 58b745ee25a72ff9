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

// Cluster is what health needs of this node's place in the cluster: see the methods of cluster.Node.
type Cluster interface {
	Members() []cluster.Member
	Status() cluster.Status
	TransferTo(ctx context.Context, id string) error
}

// Reports is how nodes tell each other how they are.
type Reports struct {
	peers *peer.Client
	node  Cluster
	wall  func() time.Time
	logs  *logEnds
}

// NewReports gives those of a node. Wall is its wall clock.
func NewReports(peers *peer.Client, node Cluster, wall func() time.Time) Reports {
	return Reports{peers: peers, node: node, wall: wall, logs: &logEnds{ends: map[string]uint64{}}}
}

// logEnds remembers, by node id, the last entry that each node has said that it applied since this one started. What a node has applied it
// has on its disk.
type logEnds struct {
	mu   sync.Mutex // guards ends
	ends map[string]uint64
}

// LogEnd gives the last entry that a node was known to have, 0 if none is known.
func (r Reports) LogEnd(id string) uint64 {
	r.logs.mu.Lock()
	defer r.logs.mu.Unlock()
	return r.logs.ends[id]
}

// Status says how this node is: the answer to peer.Status.
func (r Reports) Status(struct{}) (peer.NodeStatus, error) {
	st := r.node.Status()
	out := peer.NodeStatus{Version: buildinfo.Version(), Role: st.State, Term: st.Term, Applied: st.AppliedIndex, Contact: -1, Wall: r.wall().UnixNano()}
	if st.ContactKnown {
		out.Contact = st.ContactAge.Milliseconds()
	}
	return out, nil
}

// Report is what came back from one member.
type Report struct {
	peer.NodeStatus
	OK    bool          // it answered in time
	Key   bool          // it did, and lists none of this node's keys
	Ahead time.Duration // how far its wall clock is ahead of this node's
}

// AskAll asks all members at once how they are.
func (r Reports) AskAll(ctx context.Context, list []cluster.Member) map[string]Report {
	return peer.AskAll(ctx, list, func(ctx context.Context, m cluster.Member) (Report, bool) { return r.Ask(ctx, m), true })
}

// Ask asks one member. It compares clocks in the middle between question and answer. An answer that took longer than it may, as when this
// process was stopped meanwhile, says nothing.
func (r Reports) Ask(ctx context.Context, m cluster.Member) (h Report) {
	before, began := r.wall(), time.Now()
	said, err := peer.Ask[peer.NodeStatus](ctx, r.peers, m.ID, peer.Status, nil)
	took := time.Since(began)
	if err != nil || took > peer.AnswerLimit {
		return Report{Key: errors.Is(err, keys.ErrOtherKey)}
	}
	r.logs.mu.Lock()
	r.logs.ends[m.ID] = max(r.logs.ends[m.ID], said.Applied)
	r.logs.mu.Unlock()
	h.NodeStatus, h.OK = said, true
	h.Ahead = time.Unix(0, h.Wall).Sub(before.Round(0).Add(took / 2))
	return h
}

// Hosts asks all these members at once what may be wrong with them; who does not answer is not in it.
func (r Reports) Hosts(ctx context.Context, list []cluster.Member) map[string]Host {
	return peer.AskAll(ctx, list, func(ctx context.Context, m cluster.Member) (Host, bool) {
		h, err := peer.Ask[Host](ctx, r.peers, m.ID, peer.Health, nil)
		return h, err == nil
	})
}

// Room gives how many bytes the members that answer could store, by their ids, before their disks count as nearly full.
func (r Reports) Room(ctx context.Context) map[string]uint64 {
	out := map[string]uint64{}
	for id, h := range r.Hosts(ctx, r.node.Members()) {
		if h.DiskAll > 0 {
			out[id] = h.DiskFree - min(h.DiskFree, floorOf(h.DiskAll))
		}
	}
	return out
}

// Applied gives up to where the members that answer have applied the log, by their ids.
func (r Reports) Applied(ctx context.Context) map[string]uint64 {
	return peer.AskAll(ctx, r.node.Members(), func(ctx context.Context, m cluster.Member) (uint64, bool) {
		h := r.Ask(ctx, m)
		return h.Applied, h.OK
	})
}
