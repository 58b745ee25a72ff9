package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// LeaderContact returns the time since this node's last contact with a majority-backed leader. known is false if there
// was no contact since Open. The time of contact depends on this node's role:
//   - Follower: when it last accepted a heartbeat.
//   - Leader: when it sent the last entry stored by a majority.
//   - Idle leader: when it sent the last heartbeat acknowledged by a majority.
func (n *Node) LeaderContact() (age time.Duration, known bool) { return n.contact.age() }

// leaderContactTracker records when this node last had contact with a leader. See Node.LeaderContact for what counts as
// contact.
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

// age returns the time since the last contact. ok is false if there has been none since the node was opened.
func (c *leaderContactTracker) age() (age time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last.IsZero() {
		return 0, false
	}
	return time.Since(c.last), true
}

// lastMajorityAckTime returns when this leader last had contact with a majority of the voters. For each voter, it uses
// the send time of the last acknowledged heartbeat. The result is meaningless on a follower.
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
	slices.SortFunc(ackTimes, func(a, b time.Time) int { return b.Compare(a) })
	return ackTimes[len(ackTimes)/2]
}

// heartbeatAcks records the send time of the last heartbeat that each follower acknowledged.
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
