package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A node tracks how long ago it last had contact with a working leader, so that it can tell when it is cut off from the
// cluster. A follower records each heartbeat that it accepts. The leader records the send time of the last entry that a
// majority stored or, while it is idle, of the last heartbeat that a majority acknowledged.
//
// Raft's own LastContact can't be used. Raft also resets it when a node grants a vote or steps down as the leader.

// LeaderContact returns the time since this node last had contact with a working leader. On the leader itself, it is
// the time since a majority last confirmed its leadership. known is false if there was no contact since Open.
//
// Contact must work in both directions. Heartbeats don't count while the leader doesn't answer this node's requests.
func (n *Node) LeaderContact() (age time.Duration, known bool) {
	age, known = n.contact.age()
	if known { // so Raft has started
		leader, _ := n.knownLeader()
		unansweredFor, _ := n.probes.status(leader.ID)
		age = max(age, unansweredFor)
	}
	return age, known
}

// UsableLeaderContact is like LeaderContact, but reports no contact while the link to the leader counts as faulty. A
// link that works only for moments lets heartbeats through, although requests may never complete.
func (n *Node) UsableLeaderContact() (age time.Duration, known bool) {
	n.probes.mu.Lock()
	leaderID := n.probes.lastLeader
	n.probes.mu.Unlock()

	age, known = n.LeaderContact()
	_, isUnreached := n.probes.status(leaderID)
	return age, known && !isUnreached
}

// leaderContactTracker records when this node last had contact with a working leader.
type leaderContactTracker struct {
	mu   sync.Mutex // guards last
	last time.Time
}

func (c *leaderContactTracker) record(at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at.After(c.last) {
		c.last = at
	}
}

// age returns the time since the last contact with a leader. ok is false if there has been none since the node was
// opened.
func (c *leaderContactTracker) age() (age time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last.IsZero() {
		return 0, false
	}
	return time.Since(c.last), true
}

// lastMajorityAckTime returns the latest time at which a majority of the voters still followed this leader, judging by
// the heartbeats that they acknowledged. The result is meaningless on a follower.
func (n *Node) lastMajorityAckTime() time.Time {
	now := time.Now()
	n.transport.heartbeats.mu.Lock()
	defer n.transport.heartbeats.mu.Unlock()
	var ackTimes []time.Time
	for _, m := range n.Members() {
		if !m.Voter {
			continue
		}
		if m.Self {
			ackTimes = append(ackTimes, now)
		} else {
			ackTimes = append(ackTimes, n.transport.heartbeats.sentAt[raft.ServerID(m.ID)])
		}
	}
	if len(ackTimes) == 0 {
		return time.Time{}
	}

	// Sort newest first. The voters up to and including the middle one then form a majority.
	slices.SortFunc(ackTimes, func(a, b time.Time) int { return b.Compare(a) })
	return ackTimes[len(ackTimes)/2]
}

// heartbeatAcks tracks the last heartbeat that each follower has acknowledged. It stores the time at which the leader
// sent that heartbeat.
type heartbeatAcks struct {
	mu     sync.Mutex // guards sentAt
	sentAt map[raft.ServerID]time.Time
}

func (h *heartbeatAcks) record(id raft.ServerID, sentAt time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sentAt[id] = sentAt
}

func (h *heartbeatAcks) lastSentAt(id raft.ServerID) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.sentAt[id]
}
