package app

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/cluster/gossip"
)

// allGoneGossip is a fake gossip layer that reports every node as gone, with false details.
type allGoneGossip struct{ member.NoGossip }

func (allGoneGossip) Peers() []gossip.Peer {
	var out []gossip.Peer
	for _, name := range nodeNames {
		out = append(out, gossip.Peer{
			ID: name, State: gossip.Gone, Metadata: gossip.NodeMetadata{Name: "liar", NodeAddr: "x:1", Version: "9"},
		})
	}
	return out
}

// A node that gossip reports as gone stays a voter. If the node responds to requests, its own details are shown instead
// of those from gossip.
func TestGossipDoesNotAffectMembership(t *testing.T) {
	withCluster(t, allGoneGossip{}, func(tc *testCluster) {
		leader := tc.leader()
		time.Sleep(2 * time.Minute)
		if current := tc.leader(); current != leader {
			t.Errorf("the leader changed from %s to %s", leader.membership.NodeID, current.membership.NodeID)
		}
		for name, a := range tc.nodes {
			voters := 0
			for _, m := range a.node.Members() {
				if m.Voter {
					voters++
				}
			}
			if voters != 3 {
				t.Errorf("%s sees %d voters, want 3", name, voters)
			}
			got, err := a.members.Cluster(tc.t.Context())
			if err != nil || !got.Healthy || got.CanLose != 1 {
				t.Fatalf("%s: cluster = %+v, %v, want healthy and able to lose 1 node", name, got, err)
			}
			for _, m := range got.Members {
				if m.GossipState != gossip.Gone || m.State == "unreachable" || m.Version == "9" || m.Name == "liar" ||
					m.Address == "x:1" {
					t.Errorf("%s: member = %+v, want gossip to change only Seen", name, m)
				}
			}
		}
	})
}

// Without a quorum, gossip is the only source of information about the other nodes.
func TestGossipIsShownWithoutLeader(t *testing.T) {
	withCluster(t, allGoneGossip{}, func(tc *testCluster) {
		tc.stop("b")
		tc.stop("c")
		time.Sleep(10 * time.Second)
		got, err := tc.nodes["a"].members.Cluster(tc.t.Context())
		if err != nil || got.Healthy || got.Leader != "" || len(got.Members) != 3 {
			t.Fatalf("cluster = %+v, %v, want unhealthy with 3 members and no leader", got, err)
		}
		for _, m := range got.Members {
			if !m.Self &&
				(m.State != "unreachable" || m.GossipState != gossip.Gone || m.GossipAddress != "x:1" ||
					m.Version != "9") {
				t.Errorf("member = %+v, want unreachable with the gossiped details", m)
			}
		}
		for _, m := range tc.nodes["a"].status().Members { // status does not contact other nodes
			if m.GossipState != gossip.Gone {
				t.Errorf("status member = %+v, want it seen as gone", m)
			}
		}
	})
}
