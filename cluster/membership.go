package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"
)

// Member is a node in the Raft configuration.
type Member struct {
	ID     string
	Addr   string // host:port at which other nodes currently reach the member
	Voter  bool
	Leader bool // as far as this node knows
	Self   bool
}

// Members returns the cluster's members, sorted by ID. The list comes from the latest Raft configuration in this node's
// log.
func (n *Node) Members() []Member {
	_, leader := n.raft.LeaderWithID()
	var members []Member
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		members = append(members, Member{
			ID:     string(s.ID),
			Addr:   n.addressBook.resolve(string(s.ID), string(s.Address)),
			Voter:  s.Suffrage == raft.Voter,
			Leader: s.ID == leader,
			Self:   string(s.ID) == n.cfg.ID,
		})
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return members
}

// otherVoters returns all voting members except this node.
func (n *Node) otherVoters() []Member {
	return slices.DeleteFunc(n.Members(), func(m Member) bool { return !m.Voter || m.Self })
}

// addrInRaftConfig returns the address of member id in the Raft configuration, or "" if id is not a member.
func (n *Node) addrInRaftConfig(id string) string {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if string(s.ID) == id {
			return string(s.Address)
		}
	}
	return ""
}

// displayName returns the human-readable name of a member, or its ID if the name is unknown.
func (n *Node) displayName(id string) string {
	if n.cfg.NameOf != nil {
		if name := n.cfg.NameOf(id); name != "" {
			return name
		}
	}
	return id
}

// LeaderID returns the ID of the current leader as far as this node knows, or "" if it knows of none.
func (n *Node) LeaderID() string {
	_, id := n.raft.LeaderWithID()
	return string(id)
}

// notLeaderErr returns a *NotLeaderError that identifies the leader, if it is known to be another node.
func (n *Node) notLeaderErr() error {
	addr, id := n.raft.LeaderWithID()
	if string(id) == n.cfg.ID { // this node is just gaining or losing leadership
		return &NotLeaderError{}
	}
	return &NotLeaderError{LeaderID: string(id), LeaderAddr: string(addr)}
}

// acceptsPeer reports whether the node with the given ID may connect for Raft traffic and requests. Members always may.
// Other nodes may connect only while this node's member list is known to be out of date.
func (n *Node) acceptsPeer(id string) bool {
	hasSelf := false
	for _, m := range n.Members() {
		if m.ID == id {
			return true
		}
		hasSelf = hasSelf || m.Self
	}

	// A list without this node is out of date, and may even lack the current leader. This happens after restoring a
	// snapshot that was taken before this node joined.
	belongsToCluster := n.cfg.ClusterID != ""
	if !hasSelf && belongsToCluster {
		return true
	}

	// All other members may have been replaced while this node was down. So trust the list from the last join response,
	// until this node's own state has caught up with it.
	fromLeader := n.leaderMemberList.Load()
	if fromLeader == nil || n.fsmAdapter.appliedIndex() >= fromLeader.index {
		return false
	}
	return slices.Contains(fromLeader.members, id)
}

// memberListFromLeader is the member list that a leader sent in response to this node's join request. It may be newer
// than this node's Raft configuration.
type memberListFromLeader struct {
	members []string
	// index is the leader's last log index when it sent the list. The list expires once this node has applied that
	// entry.
	index uint64
}

// saveMemberListFromLeader remembers the member list from a successful join response, so that this node accepts
// connections from those members.
func (n *Node) saveMemberListFromLeader(resp JoinResponse) {
	if resp.Outcome != Admitted || resp.ClusterID != n.cfg.ClusterID {
		return
	}
	// A response from an older term may come from a former leader that Recover has dropped from the cluster.
	if resp.Term < n.lastLogTerm() {
		return
	}
	n.leaderMemberList.Store(&memberListFromLeader{members: resp.Members, index: resp.Index})
}

// lastLogTerm returns the term of the last entry in this node's log. If Raft does not report the term, the result is
// math.MaxUint64, so that all other terms look outdated.
func (n *Node) lastLogTerm() uint64 {
	term, err := strconv.ParseUint(n.raft.Stats()["last_log_term"], 10, 64)
	if err != nil {
		return math.MaxUint64
	}
	return term
}

// initialRaftConfiguration returns the Raft configuration for a new data directory: c.Peers, or only this node if there
// are none. All peers must be started with the same list, because it becomes the first entry of every log.
func (c *Config) initialRaftConfiguration() (raft.Configuration, error) {
	peers := c.Peers
	if len(peers) == 0 {
		peers = []Peer{{ID: c.ID, Addr: c.Advertise}}
	}

	var conf raft.Configuration
	var errs []error
	hasSelf := false
	for _, p := range peers {
		for _, s := range conf.Servers {
			if string(s.ID) == p.ID || string(s.Address) == p.Addr {
				errs = append(errs, fmt.Errorf("peer %s at %s: id or address is listed twice", p.ID, p.Addr))
			}
		}
		if p.ID == c.ID {
			hasSelf = true
			if p.Addr != c.Advertise {
				errs = append(errs, fmt.Errorf("peer %s at %s: this node advertises %s", p.ID, p.Addr, c.Advertise))
			}
		}
		conf.Servers = append(conf.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr),
		})
	}
	if !hasSelf {
		errs = append(errs, fmt.Errorf("node %s is not among the peers", c.ID))
	}

	// Sort the servers, so that every node writes the same first entry.
	slices.SortFunc(conf.Servers, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	return conf, errors.Join(errs...)
}

// warnIfPeersDiffer logs a warning if the members given in Config.Peers differ from those stored in the data directory.
// The stored members stay in effect.
func (n *Node) warnIfPeersDiffer(given raft.Configuration) {
	if len(n.cfg.Peers) == 0 {
		return
	}
	active := n.raft.GetConfiguration().Configuration()
	same := len(active.Servers) == len(given.Servers)
	for _, s := range given.Servers {
		same = same && slices.Contains(active.Servers, s)
	}
	if !same {
		n.log.Warn("the given peers differ from those in the data directory, which stay active",
			"peers", fmt.Sprint(active.Servers))
	}
}
