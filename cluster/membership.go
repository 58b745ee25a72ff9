package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

// Member is a node of the Raft configuration.
type Member struct {
	ID     string
	Addr   string // of its node port: where it is reached now
	Voter  bool
	Leader bool // as far as this node knows
	Self   bool
}

// Members are the nodes of the newest configuration in this node's log, sorted by id.
func (n *Node) Members() []Member {
	_, leader := n.raft.LeaderWithID()
	var members []Member
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		members = append(members, Member{ID: string(s.ID), Addr: n.book.of(string(s.ID), string(s.Address)), Voter: s.Suffrage == raft.Voter,
			Leader: s.ID == leader, Self: string(s.ID) == n.cfg.ID})
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return members
}

// voucher is what a leader said of the members.
type voucher struct {
	members []string
	index   uint64 // of its log; a node that has applied it knows better itself
}

// vouch keeps what a verdict says of the members, unless it comes from a past that this node's log has left behind: from
// what remains of a cluster that was recovered without it.
func (n *Node) vouch(v Verdict) {
	if v.Outcome != Admitted || v.ClusterID != n.cfg.ClusterID || v.Term < n.lastLogTerm() {
		return
	}
	n.vouched.Store(&voucher{members: v.Members, index: v.Index})
}

func (n *Node) lastLogTerm() uint64 {
	term, err := strconv.ParseUint(n.raft.Stats()["last_log_term"], 10, 64)
	if err != nil {
		return math.MaxUint64
	}
	return term
}

// takes says whether another node of this cluster may send entries, ask for votes and forward here: members may. This node's own
// configuration can be outdated, and then must not keep out the leader that would bring the newer one. So every node may while
// this one is not in it itself (it has a snapshot from before its admission), and so may those for which a leader has vouched
// (all members were replaced while this node was down).
func (n *Node) takes(id string) bool {
	self := false
	for _, m := range n.Members() {
		if m.ID == id {
			return true
		}
		self = self || m.Self
	}
	if !self && n.cfg.ClusterID != "" {
		return true
	}
	v := n.vouched.Load()
	return v != nil && n.machine.appliedIndex() < v.index && slices.Contains(v.members, id)
}

// staticConfiguration is the configuration of a fresh data directory: exactly the peers, or this node alone. Every peer
// must be started with the same list: they agree on it because it is entry 1 of every log.
func (c *Config) staticConfiguration() (raft.Configuration, error) {
	peers := c.Peers
	if len(peers) == 0 {
		peers = []Peer{{ID: c.ID, Addr: c.Advertise}}
	}
	var conf raft.Configuration
	var errs []error
	self := false
	for _, p := range peers {
		for _, s := range conf.Servers {
			if string(s.ID) == p.ID || string(s.Address) == p.Addr {
				errs = append(errs, fmt.Errorf("peer %s at %s: id or address is listed twice", p.ID, p.Addr))
			}
		}
		if p.ID == c.ID {
			self = true
			if p.Addr != c.Advertise {
				errs = append(errs, fmt.Errorf("peer %s at %s: this node advertises %s", p.ID, p.Addr, c.Advertise))
			}
		}
		conf.Servers = append(conf.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
	}
	if !self {
		errs = append(errs, fmt.Errorf("node %s is not among the peers", c.ID))
	}
	slices.SortFunc(conf.Servers, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	return conf, errors.Join(errs...)
}

// warnOfOtherPeers says so if the static peers are not those of the log, which are active.
func (n *Node) warnOfOtherPeers(given raft.Configuration) {
	if len(n.cfg.Peers) == 0 {
		return
	}
	active := n.raft.GetConfiguration().Configuration()
	same := len(active.Servers) == len(given.Servers)
	for _, s := range given.Servers {
		same = same && slices.Contains(active.Servers, s)
	}
	if !same {
		n.log.Warn("the given peers differ from those in the data directory, which stay active", "peers", fmt.Sprint(active.Servers))
	}
}

// Status is what a status page shows of a node.
type Status struct {
	ID, Name, ClusterID string
	State               string // leader, follower, candidate or shutdown
	Serving             bool   // the leader's work runs here
	Term                uint64
	LeaderID            string // empty if unknown
	LeaderAddr          string
	LastIndex           uint64 // of the log
	CommitIndex         uint64
	AppliedIndex        uint64        // of the state machine
	ContactAge          time.Duration // see LeaderContact
	ContactKnown        bool
	AsOf                time.Time // when a leader made the entry that was applied last, by its clock; zero if that is not known
	Members             []Member
	Silent              string // why Raft does not speak: its address is not confirmed; see moved.go
	Err                 error  // what failed the node
}

var stateWords = map[raft.RaftState]string{
	raft.Leader: "leader", raft.Follower: "follower", raft.Candidate: "candidate", raft.Shutdown: "shutdown",
}

// Status says how the node is. Nothing may be decided on it: leadership can't be checked, only committed.
func (n *Node) Status() Status {
	addr, leader := n.raft.LeaderWithID()
	age, known := n.LeaderContact()
	return Status{
		ID: n.cfg.ID, Name: n.cfg.Name, ClusterID: n.cfg.ClusterID,
		State: stateWords[n.raft.State()], Serving: n.leading.Load() != nil, Term: n.raft.CurrentTerm(),
		LeaderID: string(leader), LeaderAddr: string(addr),
		LastIndex: n.raft.LastIndex(), CommitIndex: n.raft.CommitIndex(), AppliedIndex: n.machine.appliedIndex(),
		ContactAge: age, ContactKnown: known, Members: n.Members(), Silent: n.presence.silent(), AsOf: n.machine.asOfTime(), Err: n.failure(),
	}
}

// LeaderContact is how long ago this node last knew of a leader with a majority: a follower by its heartbeat, the leader
// itself by the time at which it sent what a majority then stored, or answered while nothing was to be stored. known is false if there was
// none since the node was opened.
func (n *Node) LeaderContact() (age time.Duration, known bool) { return n.contact.age() }

// LeaderID names the leader that this node knows of, itself or another; empty if it knows none.
func (n *Node) LeaderID() string {
	_, id := n.raft.LeaderWithID()
	return string(id)
}

// notLeader is the error that says who leads.
func (n *Node) notLeader() error {
	addr, id := n.raft.LeaderWithID()
	if string(id) == n.cfg.ID { // on the way in or out
		return &NotLeaderError{}
	}
	return &NotLeaderError{LeaderID: string(id), LeaderAddr: string(addr)}
}
