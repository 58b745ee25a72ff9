package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// Status describes a node for status pages.
type Status struct {
	ID, Name, ClusterID string
	State               string // leader, follower, candidate or shutdown
	Leading             bool   // whether this node is running the leader's work
	Term                uint64
	LeaderID            string // empty if unknown
	LeaderAddr          string
	LastIndex           uint64 // last index of the log
	CommitIndex         uint64
	AppliedIndex        uint64        // last index that the state machine has applied
	ContactAge          time.Duration // time since the last contact with a leader; see Node.LeaderContact
	ContactKnown        bool          // whether ContactAge is valid
	// AsOf shows how recent this node's state is. It is the time at which the leader wrote the last applied entry, by
	// the leader's clock, or zero if that is unknown.
	AsOf    time.Time
	Members []Member
	// RaftBlockedReason is empty on a healthy node. On a node whose address is not confirmed, it explains why Raft
	// traffic is blocked (see address_change.go).
	RaftBlockedReason string
	// Err is the error that made the node fail, if any.
	Err error
}

var raftStateNames = map[raft.RaftState]string{
	raft.Leader: "leader", raft.Follower: "follower", raft.Candidate: "candidate", raft.Shutdown: "shutdown",
}

// Status returns the node's current status. It is only for display and must not be used for decisions, because only a
// committed entry proves leadership.
func (n *Node) Status() Status {
	addr, leader := n.raft.LeaderWithID()
	age, known := n.LeaderContact()
	return Status{
		ID:                n.cfg.ID,
		Name:              n.cfg.Name,
		ClusterID:         n.cfg.ClusterID,
		State:             raftStateNames[n.raft.State()],
		Leading:           n.leading.Load() != nil,
		Term:              n.raft.CurrentTerm(),
		LeaderID:          string(leader),
		LeaderAddr:        string(addr),
		LastIndex:         n.raft.LastIndex(),
		CommitIndex:       n.raft.CommitIndex(),
		AppliedIndex:      n.fsmAdapter.appliedIndex(),
		ContactAge:        age,
		ContactKnown:      known,
		Members:           n.Members(),
		RaftBlockedReason: n.addrState.raftBlockedReason(),
		AsOf:              n.fsmAdapter.lastAppliedEntryTime(),
		Err:               n.fatalError(),
	}
}
