package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/keys"
)

// newJoinCluster returns a testCluster in which the first node bootstraps a cluster and the others wait to be admitted.
// joined records which nodes start with the cluster's ID.
func newJoinCluster(t *testing.T, ids ...string) (tc *testCluster, joined map[string]bool) {
	t.Helper()
	tc, joined = newTestCluster(t, ids...), map[string]bool{ids[0]: true}
	tc.configure = func(id string, cfg *Config) {
		cfg.Peers = nil
		cfg.WaitForAdmission = id != ids[0]
		if !joined[id] {
			cfg.ClusterID = ""
		}
	}
	return tc, joined
}

// mustJoin sends join requests from node id to node via until it is admitted, and then restarts it as a member.
func (tc *testCluster) mustJoin(joined map[string]bool, id, via string) {
	tc.t.Helper()
	for range 100 {
		resp, err := tc.nodes[id].RequestJoin(ctxCanceledAfter(5*time.Second), via+":8890")
		if err == nil && resp.Outcome == Admitted {
			if resp.ClusterID != "test" {
				tc.t.Errorf("%s was admitted to cluster %q, want test", id, resp.ClusterID)
			}
			tc.stop(id)
			joined[id] = true
			tc.start(id)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	tc.t.Fatalf("%s was not admitted in 10 s", id)
}

// waitForVoters waits until each of the given nodes sees exactly these nodes as the voters.
func (tc *testCluster) waitForVoters(ids ...string) {
	tc.t.Helper()
	slices.Sort(ids)
	var last []Member
	for range 200 {
		same := true
		for _, id := range ids {
			var seen []string
			last = tc.nodes[id].Members()
			for _, m := range last {
				if m.Voter {
					seen = append(seen, m.ID)
				}
			}
			same = same && slices.Equal(seen, ids)
		}
		if same {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	tc.t.Fatalf("voters: %+v, want %v", last, ids)
}

func TestJoinSequentially(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, joined := newJoinCluster(t, "a", "b", "c")
		ring, err := keys.NewKeyring(keys.Key{1})
		if err != nil {
			t.Fatal(err)
		}
		tc.keyring = ring
		defer tc.stopAll()
		tc.startAll()
		tc.waitForLeader()
		tc.mustPropose("a", "before")
		tc.mustJoin(joined, "b", "a")
		tc.mustJoin(joined, "c", "b") // b forwards the request to the leader
		tc.waitForVoters("a", "b", "c")
		tc.mustPropose("a", "after")
		if got := tc.waitForConvergence(); !slices.Equal(got, []string{"before", "after"}) {
			t.Fatalf("lines = %q, want before and after", got)
		}
		tc.crash("a")
		tc.mustPropose(tc.waitForLeader("a"), "without the first")
	})
}

func TestJoinConcurrently(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, joined := newJoinCluster(t, "a", "b", "c", "d", "e")
		defer tc.stopAll()
		tc.startAll()
		tc.waitForLeader()
		done := make(chan JoinResponse)
		for _, id := range []string{"b", "c", "d", "e"} {
			go func() {
				resp, _ := tc.nodes[id].RequestJoin(ctxCanceledAfter(5*time.Second), "a:8890")
				done <- resp
			}()
		}
		for range 4 {
			if resp := <-done; resp.Outcome != Admitted {
				t.Fatalf("join response = %+v, want Admitted", resp)
			}
		}
		for _, id := range []string{"b", "c", "d", "e"} {
			tc.mustJoin(joined, id, "a") // a repeated request is harmless
		}
		tc.waitForVoters("a", "b", "c", "d", "e")
	})
}

func TestWaitingNodeDoesNotBootstrap(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, _ := newJoinCluster(t, "a", "b", "c")
		defer tc.stopAll()
		tc.start("b")
		tc.start("c")
		resp, err := tc.nodes["b"].RequestJoin(ctxCanceledAfter(5*time.Second), "c:8890")
		if err != nil || resp.Outcome != RetryLater || resp.ClusterID != "" {
			t.Fatalf("join response = %+v, %v, want RetryLater and no cluster ID", resp, err)
		}
		time.Sleep(time.Hour)
		for _, id := range []string{"b", "c"} {
			if st := tc.nodes[id].Status(); len(st.Members) > 0 || st.LastIndex > 0 || st.State == "leader" {
				t.Errorf("status = %+v, want a non-leader with no members and an empty log", st)
			}
		}
		_, err = tc.nodes["b"].Propose(ctxCanceledAfter(time.Second), High, []byte("x"))
		if !errors.Is(err, ErrNotLeader) {
			t.Errorf("Propose on a waiting node = %v, want ErrNotLeader", err)
		}
	})
}

func TestJoinDistinguishesWrongKeyFromNoResponse(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, _ := newJoinCluster(t, "a", "b")
		defer tc.stopAll()
		inner := tc.configure
		tc.configure = func(id string, cfg *Config) {
			inner(id, cfg)
			ring, err := keys.NewKeyring(keys.Key{id[0]})
			if err != nil {
				t.Fatal(err)
			}
			if cfg.TLS, err = ring.NodeTLS(id); err != nil {
				t.Fatal(err)
			}
		}
		tc.startAll()
		tc.waitForLeader()
		_, err := tc.nodes["b"].RequestJoin(ctxCanceledAfter(5*time.Second), "a:8890")
		if !errors.Is(err, keys.ErrPeer) {
			t.Errorf("RequestJoin with the wrong key = %v, want ErrPeer", err)
		}
		_, err = tc.nodes["b"].RequestJoin(ctxCanceledAfter(5*time.Second), "nobody:8890")
		if err == nil || errors.Is(err, keys.ErrPeer) {
			t.Errorf("RequestJoin to an unused address = %v, want an error other than ErrPeer", err)
		}
		if n := len(tc.nodes["a"].Members()); n != 1 {
			t.Errorf("got %d members, want 1", n)
		}
	})
}

func TestAdmitRejectsWithReason(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, func(_ string, cfg *Config) {
			cfg.NameOf = func(id string) string { return "node-" + id }
			cfg.ValidateJoin = func(_ context.Context, req JoinRequest) (string, error) {
				if req.Name == "taken" {
					return "the name is taken", nil
				}
				return "", nil
			}
		})
		defer tc.stopAll()
		follower := tc.ids[0]
		if follower == leader {
			follower = tc.ids[1]
		}
		tests := map[string]struct {
			req     JoinRequest
			outcome JoinOutcome
			reason  string
		}{
			"another cluster": {JoinRequest{ID: "d", Addr: "d:8890", ClusterID: "other"}, Refused,
				"belongs to cluster other"},
			"a copy of a directory": {JoinRequest{ID: "b", Addr: "d:8890", ClusterID: "test", LastIndex: 9}, Refused,
				"a copy of that node's"},
			"a lost directory": {JoinRequest{ID: "d", Addr: follower + ":8890"}, Refused,
				"spctl cluster remove node-" + follower},
			"one name for all": {JoinRequest{ID: "d", Addr: leader + ":8890"}, Refused,
				"each node needs its own"},
			"a lost log": {JoinRequest{ID: "b", Addr: "b:8890", ClusterID: "test"}, Refused,
				"lost its Raft log: remove it (spctl cluster remove node-b)"},
			"one that was removed": {JoinRequest{ID: "d", Addr: "d:8890", ClusterID: "test", LastIndex: 9}, Removed,
				"empty its data directory"},
			"a taken name": {JoinRequest{ID: "d", Addr: "d:8890", Name: "taken"}, Refused, "name is taken"},
			"a member that asks": {JoinRequest{ID: "b", Addr: "b:8890", ClusterID: "test", LastIndex: 3},
				Admitted, ""},
			"a new one, the last try": {JoinRequest{ID: "z", Addr: "z:8890", Name: "z"}, Admitted, ""},
		}
		for name, tt := range tests {
			if name == "a new one, the last try" {
				continue
			}
			resp, err := tc.nodes[leader].admitNode(ctxCanceledAfter(time.Second), tt.req)
			if err != nil || resp.Outcome != tt.outcome || !strings.Contains(resp.Reason, tt.reason) {
				t.Errorf("%s: unexpected outcome or reason: %+v, %v", name, resp, err)
			}
		}
		if n := len(tc.nodes[leader].Members()); n != 3 {
			t.Fatalf("got %d members after the refusals, want 3", n)
		}
		last := tests["a new one, the last try"]
		resp, err := tc.nodes[leader].admitNode(ctxCanceledAfter(time.Second), last.req)
		if err != nil || resp.Outcome != Admitted {
			t.Fatalf("join response = %+v, %v, want Admitted", resp, err)
		}
		// The new node never starts, so it is never promoted, and the cluster keeps working without it.
		time.Sleep(time.Minute)
		tc.mustPropose(leader, "goes on")
		tc.waitForVoters("a", "b", "c")
	})
}

// The leader's newest snapshot is the one that it received when it joined. A node that joins later restores that
// snapshot, whose configuration lists neither the node itself nor the leader. It must still accept the remaining
// entries from the leader.
func TestJoinWithSnapshotOlderThanMembership(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, joined := newJoinCluster(t, "a", "b", "c")
		inner := tc.configure
		tc.configure = func(id string, cfg *Config) {
			inner(id, cfg)
			cfg.Timings.TrailingLogs = 1
		}
		defer tc.stopAll()
		tc.startAll()
		tc.waitForLeader()
		for i := range 10 {
			tc.mustPropose("a", testLine(i))
		}
		if err := tc.nodes["a"].raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		tc.mustJoin(joined, "b", "a")
		tc.waitForVoters("a", "b")
		if !tc.nodes["b"].memory.hasSnapshot() {
			t.Fatal("test setup: b received no snapshot")
		}
		if err := tc.nodes["a"].TransferLeadership(ctxCanceledAfter(5 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if got := tc.waitForLeader("a"); got != "b" {
			t.Fatalf("leader = %s, want b", got)
		}
		tc.mustJoin(joined, "c", "b")
		tc.waitForVoters("a", "b", "c")
		tc.mustPropose("b", "after")
		tc.waitForConvergence()
	})
}

// A node that returns after all other members were replaced learns the current members from a join response.
func TestRejoinAfterAllOtherMembersReplaced(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, joined := newJoinCluster(t, "a", "b", "c", "d", "e")
		defer tc.stopAll()
		tc.startAll()
		tc.waitForLeader()
		tc.mustJoin(joined, "b", "a")
		tc.mustJoin(joined, "c", "a")
		tc.waitForVoters("a", "b", "c")
		tc.mustPropose("a", "before")
		for tc.nodes["c"].fsm.count("before") == 0 {
			time.Sleep(10 * time.Millisecond)
		}
		tc.crash("c")
		tc.mustJoin(joined, "d", "a")
		tc.mustJoin(joined, "e", "a")
		for len(tc.nodes["e"].Members()) < 5 ||
			slices.ContainsFunc(tc.nodes["e"].Members(), func(m Member) bool { return !m.Voter }) {
			time.Sleep(10 * time.Millisecond)
		}
		for range 2 {
			toRemove := "a"
			if tc.nodes["a"].Node == nil {
				toRemove = "b"
			}
			for tc.nodes[tc.waitForLeader()].Remove(ctxCanceledAfter(5*time.Second), toRemove, true) != nil {
				time.Sleep(100 * time.Millisecond) // the node was the leader and is transferring leadership
			}
			tc.crash(toRemove)
		}
		for tc.nodes["d"].fsm.count("between") == 0 { // d or e may still be taking over as leader
			_, _ = tc.nodes[tc.waitForLeader()].Propose(ctxCanceledAfter(5*time.Second), Normal, []byte("between"))
			time.Sleep(100 * time.Millisecond)
		}
		c := tc.start("c")
		time.Sleep(10 * time.Second)
		if c.fsm.count("between") > 0 {
			t.Fatal("test setup: c caught up without rejoining")
		}
		resp, err := c.RequestJoin(ctxCanceledAfter(5*time.Second), "d:8890")
		if err != nil || resp.Outcome != Admitted {
			t.Fatalf("join response = %+v, %v, want Admitted", resp, err)
		}
		tc.waitForConvergence()
		tc.waitForVoters("c", "d", "e")
		tc.mustPropose(tc.waitForLeader(), "after")
	})
}

// After Recover, a node must not accept its former members just because one of them lists them in a join response.
func TestMembershipHintIgnoresStaleResponses(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		tc.mustPropose(leader, "x")
		n := tc.nodes[leader]
		stale := JoinResponse{
			Outcome: Admitted, ClusterID: "test", Members: []string{"z"}, Term: n.lastLogTerm() - 1, Index: 1000,
		}
		current := stale
		current.Term++
		otherCluster := current
		otherCluster.ClusterID = "other"
		for _, resp := range []JoinResponse{stale, otherCluster} {
			n.saveMemberListFromLeader(resp)
			if n.acceptsPeer("z") {
				t.Errorf("a stale or foreign member list was accepted: %+v", resp)
			}
		}
		n.saveMemberListFromLeader(current)
		if !n.acceptsPeer("z") || n.acceptsPeer("y") {
			t.Error("after a current member list, z is rejected or unlisted y is accepted")
		}
		for n.fsmAdapter.appliedIndex() < current.Index {
			tc.mustPropose(leader, "x")
		}
		if n.acceptsPeer("z") {
			t.Error("the hint still applies although the local configuration is newer")
		}
	})
}

func TestPortRejectsNonMember(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, joined := newJoinCluster(t, "a", "b")
		defer tc.stopAll()
		tc.startAll()
		tc.waitForLeader()
		joined["b"] = true // b gets the cluster's ID, although it was never admitted
		tc.stop("b")
		tc.start("b")
		_, err := tc.nodes["b"].port.connect(ctxCanceledAfter(time.Second), connKindRaft, "a", "a:8890")
		if err != nil {
			t.Fatal(err) // the dial succeeds, and the rejection comes later
		}
		conn, err := tc.nodes["b"].port.connect(ctxCanceledAfter(time.Second), connKindLink, "a", "a:8890")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Fatal("a non-member's connection was served")
		}
	})
}

func TestSingleNodeUpdatesItsAddress(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a")
		defer tc.stopAll()
		advertise := "nobody-knows"
		tc.configure = func(_ string, cfg *Config) { cfg.Advertise = advertise }
		tc.start("a")
		tc.waitForLeader()
		tc.mustPropose("a", "alone")
		tc.stop("a")
		advertise = "a:8890"
		tc.start("a")
		tc.waitForLeader()
		for range 100 {
			if tc.nodes["a"].Members()[0].Addr == advertise {
				tc.mustPropose("a", "with an address")
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Fatalf("members = %+v, want the advertised address", tc.nodes["a"].Members())
	})
}

// Any other member can report that a node's log has lost entries, with or without a leader. If no member responds, the
// node is not considered outdated.
func TestOutdatedDetectsOlderCopy(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		knownIndex := map[string]uint64{"a": 1, "b": 1 << 20}
		tc, _ := startThreeNodes(t, func(_ string, cfg *Config) {
			cfg.KnownLastIndex = func(id string) uint64 { return knownIndex[id] }
		})
		defer tc.stopAll()
		outdated := func(id string) string {
			reason, _ := tc.nodes[id].CheckOutdated(ctxCanceledAfter(time.Second))
			return reason
		}
		if reason := outdated("a"); reason != "" {
			t.Errorf("Outdated on an up-to-date node = %s, want no reason", reason)
		}
		if reason := outdated("b"); !strings.Contains(reason, "it previously had entry 1048576") {
			t.Errorf("Outdated on an older copy = %q, want it to name entry 1048576", reason)
		}
		tc.crash("c")
		tc.net.Isolate("a", "c")
		tc.net.Isolate("b", "c")
		if reason := outdated("b"); reason == "" {
			t.Error("the older copy was not detected with the third node down")
		}
		tc.stop("a")
		if reason := outdated("b"); reason != "" {
			t.Errorf("Outdated with no reachable peer = %s, want no reason", reason)
		}
	})
}

// A node must not request votes before Run, because it may still turn out to be an older copy.
func TestNoVoteRequestsBeforeRun(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a", "b", "c")
		defer tc.stopAll()
		notRunning, err := Open(tc.config("a"))
		if err != nil {
			t.Fatal(err)
		}
		defer notRunning.Close()
		tc.start("b")
		time.Sleep(10 * time.Second)
		if st := notRunning.Status(); st.State == "leader" {
			t.Errorf("status = %+v, want no leadership before Run", st)
		}
	})
}
