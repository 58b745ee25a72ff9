package cluster

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// raceDetector is set when the tests are built with -race.
var raceDetector bool

// cloneMemory returns a copy of the log and stable store in src, like a copied data directory.
func cloneMemory(t *testing.T, src *MemoryStorage) *MemoryStorage {
	t.Helper()
	out := NewMemoryStorage()
	first, _ := src.store.FirstIndex()
	last, _ := src.store.LastIndex()
	for i := first; i <= last && i > 0; i++ {
		var log raft.Log
		if err := src.store.GetLog(i, &log); err != nil {
			t.Fatal(err)
		}
		if err := out.store.StoreLog(&log); err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range []string{currentTermKey, "LastVoteTerm", "LastVoteCand", addressBookKey} {
		if value, err := src.store.Get([]byte(key)); err == nil {
			if err := out.store.Set([]byte(key), value); err != nil {
				t.Fatal(err)
			}
		}
	}
	return out
}

// startMovableCluster starts a three-node cluster whose nodes can be restarted on other hosts.
func startMovableCluster(t *testing.T) *testCluster {
	t.Helper()
	if raceDetector {
		// When a member's address changes, raft v1.7.3 overwrites followerReplication.peer while updateLastAppended
		// reads its ID without the lock. The ID stays the same, so the race is harmless, but it can't be suppressed.
		t.Skip("hashicorp/raft has a data race when a member's address changes")
	}
	tc, leader := startThreeNodes(t, nil)
	tc.hosts = map[string]string{}
	tc.configure = func(_ string, cfg *Config) {
		cfg.Peers, cfg.WaitForAdmission = nil, true
		var all []string
		for _, host := range tc.hosts {
			all = append(all, host+":8890")
		}
		cfg.AlternateAddresses = func() []string { return all }
	}
	tc.mustPropose(leader, "before")
	tc.waitForConvergence()
	return tc
}

// waitForAddresses waits until the leader's Raft configuration lists the given hosts, in order of node ID.
func (tc *testCluster) waitForAddresses(want ...string) {
	tc.t.Helper()
	var got []string
	for range 200 {
		got = nil
		for _, s := range tc.nodes[tc.waitForLeader()].raft.GetConfiguration().Configuration().Servers {
			got = append(got, strings.TrimSuffix(string(s.Address), ":8890"))
		}
		if slices.Equal(got, want) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	tc.t.Fatalf("addresses %v, want %v", got, want)
}

func (tc *testCluster) waitForSilentReason(id, reason string) {
	tc.t.Helper()
	for range 200 {
		if strings.Contains(tc.nodes[id].Status().RaftBlockedReason, reason) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	tc.t.Fatalf("%s: Silent = %q, want %q", id, tc.nodes[id].Status().RaftBlockedReason, reason)
}

// assertNeverLeader fails the test if node id becomes the leader within a minute.
func (tc *testCluster) assertNeverLeader(id string) {
	tc.t.Helper()
	for range 600 {
		if st := tc.nodes[id].Status(); st.State == "leader" || st.Leading {
			tc.t.Fatalf("%s unexpectedly leads or serves in term %d", id, st.Term)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func TestMoveAllNodesAtOnce(t *testing.T) {
	for name, to := range map[string][]string{
		"to new hosts": {"x", "y", "z"}, "to each other's": {"b", "c", "a"}, "two of three": {"x", "y", "c"},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc := startMovableCluster(t)
				defer tc.stopAll()
				tc.stopAll()
				for i, id := range tc.ids {
					tc.hosts[id] = to[i]
				}
				start := time.Now()
				tc.startAll()
				tc.mustPropose(tc.waitForLeader(), "after")
				t.Logf("a leader after %s", time.Since(start))
				tc.waitForAddresses(to...)
				if got := tc.waitForConvergence(); !slices.Equal(got, []string{"before", "after"}) {
					t.Errorf("lines = %q, want before and after", got)
				}
				tc.crash(tc.waitForLeader()) // the remaining nodes must know each other's new addresses
				tc.mustPropose(tc.waitForLeader(), "without the first")
			})
		})
	}
}

func TestMoveOneNode(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := startMovableCluster(t)
		defer tc.stopAll()
		tc.stop("c")
		tc.hosts["c"] = "x"
		tc.start("c")
		tc.waitForAddresses("a", "b", "x")
		tc.mustPropose(tc.waitForLeader(), "after")
		tc.waitForConvergence()
	})
}

// While another voter is down, only an operator can distinguish a moved node from a copy.
func TestMoveNeedsOperatorWhileVoterIsDown(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := startMovableCluster(t)
		defer tc.stopAll()
		tc.stopAll()
		tc.hosts["b"], tc.hosts["c"] = "y", "x"
		tc.start("b")
		tc.start("c")
		tc.waitForSilentReason("c", "a does not answer")
		tc.assertNeverLeader("b")
		if reason := tc.nodes["c"].ForceAddressChange(ctxCanceledAfter(20 * time.Second)); reason != "" {
			t.Fatal(reason)
		}
		tc.mustPropose(tc.waitForLeader(), "after")
		tc.start("a")
		tc.waitForAddresses("a", "y", "x")
	})
}

// An operator's decision covers one move. The nodes that received it must not pass it on to a later move.
func TestForcedMoveDoesNotCoverLaterMove(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := startMovableCluster(t)
		defer tc.stopAll()
		tc.stopAll()
		tc.hosts["spare"] = "z" // b also looks for members on this host
		tc.hosts["c"] = "x"
		tc.start("b")
		tc.start("c")
		tc.waitForSilentReason("c", "a does not answer")
		if reason := tc.nodes["c"].ForceAddressChange(ctxCanceledAfter(20 * time.Second)); reason != "" {
			t.Fatal(reason)
		}
		tc.waitForAddresses("a", "b", "x")
		time.Sleep(time.Minute)

		tc.stop("c")
		tc.hosts["c"] = "z"
		tc.start("c")
		time.Sleep(time.Minute)
		if reason := tc.nodes["c"].Status().RaftBlockedReason; !strings.Contains(reason, "a does not answer") {
			t.Errorf("Silent = %q, want the second move to wait for a", reason)
		}
	})
}

// A node may be an older copy if one voter has saved a newer address for it. It then needs the full number of
// approvals, even if another voter still reaches it at the configured address.
func TestAddressCheckTrustsVoterWithNewerAddress(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a", "b", "c", "d", "e")
		defer tc.stopAll()
		tc.startAll()
		leader := tc.waitForLeader()
		tc.mustPropose(leader, "before")
		tc.waitForConvergence()
		followers := tc.otherIDs(leader)
		tc.stop(followers[2])
		tc.stop(followers[3])
		if err := tc.nodes[followers[1]].addressBook.saveAddressOverride(followers[0], "x:8890"); err != nil {
			t.Fatal(err)
		}
		for range 50 { // the order of the responses varies
			reason := tc.nodes[followers[0]].seekAddressConfirmation(t.Context())
			if !strings.Contains(reason, "does not answer") {
				t.Fatalf("reason = %q, want the node to wait for a third approval", reason)
			}
		}
	})
}

// A node that runs on a copy of a member's data directory must stay out of Raft under any partition. That holds both if
// it advertises a different address and if it advertises the original's, as a cloned virtual machine does.
func TestCopiedNodeIsExcluded(t *testing.T) {
	for name, address := range map[string]string{"another address": "x:8890", "the same name": "c:8890"} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc := startMovableCluster(t)
				defer tc.stopAll()
				tc.hosts["c"] = "x"
				cfg := tc.config("c")
				delete(tc.hosts, "c")
				cfg.Memory = cloneMemory(t, tc.nodes["c"].memory)
				cfg.Advertise = address
				cfg.Logger = testLogger("copy")
				node, err := Open(cfg)
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(context.Background())
				runErr := make(chan error)
				go func() { runErr <- node.Run(ctx) }()
				copied := &testNode{Node: node, fsm: cfg.FSM.(*testFSM)}
				tc.nodes["copy"] = copied
				defer func() {
					cancel()
					<-runErr
					node.Close()
					delete(tc.nodes, "copy")
				}()
				tc.waitForSilentReason("copy", "runs with the same data directory")
				tc.mustPropose(tc.waitForLeader(), "with a copy")

				tc.net.Isolate("b", "a", "c") // b can reach only the copy
				tc.net.Isolate("x", "a", "c")
				tc.assertNeverLeader("copy")
				if tc.nodes["b"].Status().State == "leader" {
					t.Error("b became the leader with the copy's vote")
				}
				tc.mustPropose(tc.waitForLeader("b"), "the originals go on")
				if copied.fsm.count("the originals go on") > 0 {
					t.Error("the copy was sent an entry")
				}
				tc.net.HealAll()
				tc.stop("c")
				tc.crash(tc.waitForLeader("copy")) // at most one original node is still running
				tc.assertNeverLeader("copy")
			})
		})
	}
}

// After a member has moved, a node that starts at the old address with the old data is treated as the copy.
func TestNodeAtOldAddressIsTreatedAsCopy(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := startMovableCluster(t)
		defer tc.stopAll()
		tc.stop("c")
		oldData := cloneMemory(t, tc.nodes["c"].memory)
		tc.hosts["c"] = "x"
		tc.start("c")
		tc.waitForAddresses("a", "b", "x")
		moved := tc.nodes["c"]
		delete(tc.hosts, "c")
		tc.setNode("c", &testNode{memory: oldData})
		tc.start("c")
		tc.waitForSilentReason("c", "runs with the same data directory")
		tc.mustPropose(tc.waitForLeader(), "after")
		tc.stop("c")
		tc.setNode("c", moved)
	})
}

// A join request from a confirmed new address is accepted, even before the Raft configuration has that address.
func TestCheckJoinRequestAcceptsConfirmedAddress(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := startMovableCluster(t)
		defer tc.stopAll()
		leader := tc.nodes[tc.waitForLeader()]
		req := JoinRequest{ID: "c", Name: "c", Addr: "x:8890", ClusterID: leader.cfg.ClusterID, LastIndex: 1}
		if resp := leader.checkJoinRequest(req); resp.Outcome != Refused {
			t.Errorf("before the address is confirmed: got %+v, want Refused", resp)
		}
		if err := leader.addressBook.saveAddressOverride("c", "x:8890"); err != nil {
			t.Fatal(err)
		}
		if resp := leader.checkJoinRequest(req); resp.Outcome != Admitted {
			t.Errorf("after the address is confirmed: got %+v, want Admitted", resp)
		}
	})
}

// Moves survive a restart, and expire when the member's configured address changes.
func TestAddressBookPersistsMoves(t *testing.T) {
	disk, configured := raft.NewInmemStore(), "b:1"
	store := newChecksumStore(disk, disk, func(err error) { t.Error(err) })
	open := func() *addressBook {
		b := &addressBook{stable: store, configuredAddr: func(string) string { return configured }}
		if err := b.load(); err != nil {
			t.Fatal(err)
		}
		return b
	}
	if err := open().saveAddressOverride("b", "b:2"); err != nil {
		t.Fatal(err)
	}
	if got := open().resolve("b", configured); got != "b:2" {
		t.Errorf("address of b = %s, want b:2", got)
	}
	configured = "b:3"
	if got := open().resolve("b", configured); got != "b:3" {
		t.Errorf("address of b after a configuration change = %s, want b:3", got)
	}
	if b := open(); b.pruneExpiredOverrides() != nil || len(open().overrides) != 0 {
		t.Errorf("expired overrides were not pruned: %v", open().overrides)
	}
}
