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

// forming is a rig whose first node begins a cluster and whose others wait until they are members of it.
func forming(t *testing.T, ids ...string) (r *rig, joined map[string]bool) {
	t.Helper()
	r, joined = newRig(t, ids...), map[string]bool{ids[0]: true}
	r.prepare = func(id string, cfg *Config) {
		cfg.Peers = nil
		cfg.Wait = id != ids[0]
		if !joined[id] {
			cfg.ClusterID = ""
		}
	}
	return r, joined
}

// join has a node ask at an address until it is admitted, and starts it anew as the member that it is now.
func (r *rig) join(joined map[string]bool, id, at string) {
	r.t.Helper()
	for range 100 {
		v, err := r.nodes[id].RequestJoin(within(5*time.Second), at+":8890")
		if err == nil && v.Outcome == Admitted {
			if v.ClusterID != "test" {
				r.t.Errorf("%s was admitted to %q", id, v.ClusterID)
			}
			r.stop(id)
			joined[id] = true
			r.start(id)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	r.t.Fatalf("%s was not admitted in 10 s", id)
}

// voters waits until exactly these ids vote, as every one of them sees it.
func (r *rig) voters(ids ...string) {
	r.t.Helper()
	slices.Sort(ids)
	var last []Member
	for range 200 {
		same := true
		for _, id := range ids {
			var seen []string
			last = r.nodes[id].Members()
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
	r.t.Fatalf("voters: %+v, want %v", last, ids)
}

func TestNodesJoinOneAfterTheOther(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, joined := forming(t, "a", "b", "c")
		ring, err := keys.NewKeyring(keys.Key{1})
		if err != nil {
			t.Fatal(err)
		}
		r.ring = ring
		defer r.stopAll()
		r.startAll()
		r.leader()
		r.propose("a", "before")
		r.join(joined, "b", "a")
		r.join(joined, "c", "b") // which asks the leader
		r.voters("a", "b", "c")
		r.propose("a", "after")
		if got := r.sameEverywhere(); !slices.Equal(got, []string{"before", "after"}) {
			t.Fatalf("%q", got)
		}
		r.crash("a")
		r.propose(r.leader("a"), "without the first")
	})
}

func TestTwoThatJoinAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, joined := forming(t, "a", "b", "c", "d", "e")
		defer r.stopAll()
		r.startAll()
		r.leader()
		done := make(chan Verdict)
		for _, id := range []string{"b", "c", "d", "e"} {
			go func() {
				v, _ := r.nodes[id].RequestJoin(within(5*time.Second), "a:8890")
				done <- v
			}()
		}
		for range 4 {
			if v := <-done; v.Outcome != Admitted {
				t.Fatalf("%+v", v)
			}
		}
		for _, id := range []string{"b", "c", "d", "e"} {
			r.join(joined, id, "a") // asking again changes nothing
		}
		r.voters("a", "b", "c", "d", "e")
	})
}

func TestWaitingNodeNeverBeginsAnything(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, _ := forming(t, "a", "b", "c")
		defer r.stopAll()
		r.start("b")
		r.start("c")
		v, err := r.nodes["b"].RequestJoin(within(5*time.Second), "c:8890")
		if err != nil || v.Outcome != Later || v.ClusterID != "" {
			t.Fatalf("%+v, %v", v, err)
		}
		time.Sleep(time.Hour)
		for _, id := range []string{"b", "c"} {
			if st := r.nodes[id].Status(); len(st.Members) > 0 || st.LastIndex > 0 || st.State == "leader" {
				t.Errorf("%+v", st)
			}
		}
		if _, err := r.nodes["b"].Propose(within(time.Second), High, []byte("x")); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a proposal on a node that waits: %v", err)
		}
	})
}

func TestAnotherKeyIsToldFromSilence(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, _ := forming(t, "a", "b")
		defer r.stopAll()
		inner := r.prepare
		r.prepare = func(id string, cfg *Config) {
			inner(id, cfg)
			ring, err := keys.NewKeyring(keys.Key{id[0]})
			if err != nil {
				t.Fatal(err)
			}
			if cfg.TLS, err = ring.NodeTLS(id); err != nil {
				t.Fatal(err)
			}
		}
		r.startAll()
		r.leader()
		if _, err := r.nodes["b"].RequestJoin(within(5*time.Second), "a:8890"); !errors.Is(err, keys.ErrPeer) {
			t.Errorf("another key: %v", err)
		}
		if _, err := r.nodes["b"].RequestJoin(within(5*time.Second), "nobody:8890"); err == nil || errors.Is(err, keys.ErrPeer) {
			t.Errorf("nobody there: %v", err)
		}
		if n := len(r.nodes["a"].Members()); n != 1 {
			t.Errorf("%d members", n)
		}
	})
}

func TestApplicantsAreRefusedWithTheReason(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, leader := three(t, func(_ string, cfg *Config) {
			cfg.NameOf = func(id string) string { return "node-" + id }
			cfg.Vet = func(_ context.Context, a JoinRequest) (string, error) {
				if a.Name == "taken" {
					return "the name is taken", nil
				}
				return "", nil
			}
		})
		defer r.stopAll()
		follower := r.ids[0]
		if follower == leader {
			follower = r.ids[1]
		}
		tests := map[string]struct {
			a       JoinRequest
			outcome Outcome
			reason  string
		}{
			"another cluster":         {JoinRequest{ID: "d", Addr: "d:8890", ClusterID: "other"}, Refused, "belongs to cluster other"},
			"a copy of a directory":   {JoinRequest{ID: "b", Addr: "d:8890", ClusterID: "test", LastIndex: 9}, Refused, "a copy of that node's"},
			"a lost directory":        {JoinRequest{ID: "d", Addr: follower + ":8890"}, Refused, "spctl cluster remove node-" + follower},
			"one name for all":        {JoinRequest{ID: "d", Addr: leader + ":8890"}, Refused, "each node needs its own"},
			"a lost log":              {JoinRequest{ID: "b", Addr: "b:8890", ClusterID: "test"}, Refused, "log is gone"},
			"one that was removed":    {JoinRequest{ID: "d", Addr: "d:8890", ClusterID: "test", LastIndex: 9}, Removed, "empty its data directory"},
			"a taken name":            {JoinRequest{ID: "d", Addr: "d:8890", Name: "taken"}, Refused, "name is taken"},
			"a member that asks":      {JoinRequest{ID: "b", Addr: "b:8890", ClusterID: "test", LastIndex: 3}, Admitted, ""},
			"a new one, the last try": {JoinRequest{ID: "z", Addr: "z:8890", Name: "z"}, Admitted, ""},
		}
		for name, tt := range tests {
			if name == "a new one, the last try" {
				continue
			}
			v, err := r.nodes[leader].admit(within(time.Second), tt.a)
			if err != nil || v.Outcome != tt.outcome || !strings.Contains(v.Reason, tt.reason) {
				t.Errorf("%s: %+v, %v", name, v, err)
			}
		}
		if n := len(r.nodes[leader].Members()); n != 3 {
			t.Fatalf("%d members after refusals", n)
		}
		last := tests["a new one, the last try"]
		if v, err := r.nodes[leader].admit(within(time.Second), last.a); err != nil || v.Outcome != Admitted {
			t.Fatalf("%+v, %v", v, err)
		}
		// It never comes up: it gets no vote, and the others go on without it.
		time.Sleep(time.Minute)
		r.propose(leader, "goes on")
		r.voters("a", "b", "c")
	})
}

// TestSnapshotFromBeforeTheAdmission: the newest snapshot of a leader is one that it was fed itself when it joined. A node
// that joins now knows nobody of the present after it, and must take the rest from the leader all the same.
func TestSnapshotFromBeforeTheAdmission(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, joined := forming(t, "a", "b", "c")
		inner := r.prepare
		r.prepare = func(id string, cfg *Config) {
			inner(id, cfg)
			cfg.Timings.TrailingLogs = 1
		}
		defer r.stopAll()
		r.startAll()
		r.leader()
		for i := range 10 {
			r.propose("a", line(i))
		}
		if err := r.nodes["a"].raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		r.join(joined, "b", "a")
		r.voters("a", "b")
		if !r.nodes["b"].memory.holdsSnapshot() {
			t.Fatal("b has been given no snapshot: the test shows nothing")
		}
		if err := r.nodes["a"].TransferLeadership(within(5 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if got := r.leader("a"); got != "b" {
			t.Fatalf("%s leads", got)
		}
		r.join(joined, "c", "b")
		r.voters("a", "b", "c")
		r.propose("b", "after")
		r.sameEverywhere()
	})
}

// TestAllOthersReplacedWhileDown: who comes back knows none of the present members, and learns of them from whom it asks.
func TestAllOthersReplacedWhileDown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, joined := forming(t, "a", "b", "c", "d", "e")
		defer r.stopAll()
		r.startAll()
		r.leader()
		r.join(joined, "b", "a")
		r.join(joined, "c", "a")
		r.voters("a", "b", "c")
		r.propose("a", "before")
		for r.nodes["c"].fsm.has("before") == 0 {
			time.Sleep(10 * time.Millisecond)
		}
		r.crash("c")
		r.join(joined, "d", "a")
		r.join(joined, "e", "a")
		for len(r.nodes["e"].Members()) < 5 || slices.ContainsFunc(r.nodes["e"].Members(), func(m Member) bool { return !m.Voter }) {
			time.Sleep(10 * time.Millisecond)
		}
		for range 2 {
			gone := "a"
			if r.nodes["a"].Node == nil {
				gone = "b"
			}
			for r.nodes[r.leader()].Remove(within(5*time.Second), gone, true) != nil {
				time.Sleep(100 * time.Millisecond) // it led itself and hands on
			}
			r.crash(gone)
		}
		for r.nodes["d"].fsm.has("between") == 0 { // d or e may be on the way to leadership still
			_, _ = r.nodes[r.leader()].Propose(within(5*time.Second), Normal, []byte("between"))
			time.Sleep(100 * time.Millisecond)
		}
		c := r.start("c")
		time.Sleep(10 * time.Second)
		if c.fsm.has("between") > 0 {
			t.Fatal("c has heard of it without asking: the test shows nothing")
		}
		if v, err := c.RequestJoin(within(5*time.Second), "d:8890"); err != nil || v.Outcome != Admitted {
			t.Fatalf("%+v, %v", v, err)
		}
		r.sameEverywhere()
		r.voters("c", "d", "e")
		r.propose(r.leader(), "after")
	})
}

// TestNobodyOfAnAbandonedPastIsVouchedFor: a node that was made the only member of its cluster must not let those in from
// which it was recovered, if it asks one of them.
func TestNobodyOfAnAbandonedPastIsVouchedFor(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, leader := three(t, nil)
		defer r.stopAll()
		r.propose(leader, "x")
		n := r.nodes[leader]
		past := Verdict{Outcome: Admitted, ClusterID: "test", Members: []string{"z"}, Term: n.lastLogTerm() - 1, Index: 1000}
		present := past
		present.Term++
		elsewhere := present
		elsewhere.ClusterID = "other"
		for _, v := range []Verdict{past, elsewhere} {
			if n.vouch(v); n.takes("z") {
				t.Errorf("%+v was believed", v)
			}
		}
		if n.vouch(present); !n.takes("z") || n.takes("y") {
			t.Error("what a leader of the present says is not believed, or more than it says")
		}
		for n.machine.appliedIndex() < present.Index {
			r.propose(leader, "x")
		}
		if n.takes("z") {
			t.Error("the voucher holds although its own configuration is newer")
		}
	})
}

func TestConnectionsOfStrangersAreRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, joined := forming(t, "a", "b")
		defer r.stopAll()
		r.startAll()
		r.leader()
		joined["b"] = true // it believes so
		r.stop("b")
		r.start("b")
		if _, err := r.nodes["b"].port.connect(within(time.Second), speakRaft, "a", "a:8890"); err != nil {
			t.Fatal(err) // the refusal comes after the dial
		}
		conn, err := r.nodes["b"].port.connect(within(time.Second), speakLink, "a", "a:8890")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Fatal("a node that is no member was served")
		}
	})
}

func TestAddressOfANodeThatWasAloneFollows(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t, "a")
		defer r.stopAll()
		advertise := "nobody-knows"
		r.prepare = func(_ string, cfg *Config) { cfg.Advertise = advertise }
		r.start("a")
		r.leader()
		r.propose("a", "alone")
		r.stop("a")
		advertise = "a:8890"
		r.start("a")
		r.leader()
		for range 100 {
			if r.nodes["a"].Members()[0].Addr == advertise {
				r.propose("a", "with an address")
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Fatalf("%+v", r.nodes["a"].Members())
	})
}

// A member whose log was longer learns it from any other, with or without a leader. Silence says nothing against it.
func TestAnOlderCopyIsToldSo(t *testing.T) {
	bubble(t, func(t *testing.T) {
		had := map[string]uint64{"a": 1, "b": 1 << 20}
		r, _ := three(t, func(_ string, cfg *Config) { cfg.LogOf = func(id string) uint64 { return had[id] } })
		defer r.stopAll()
		outdated := func(id string) string { why, _ := r.nodes[id].Outdated(within(time.Second)); return why }
		if why := outdated("a"); why != "" {
			t.Errorf("one that has all it had: %s", why)
		}
		if why := outdated("b"); !strings.Contains(why, "it had entry 1048576") {
			t.Errorf("one that had more: %q", why)
		}
		r.crash("c")
		r.net.Isolate("a", "c")
		r.net.Isolate("b", "c")
		if why := outdated("b"); why == "" {
			t.Error("not told without a third")
		}
		r.stop("a")
		if why := outdated("b"); why != "" {
			t.Errorf("nobody is there: %s", why)
		}
	})
}

// Before it runs, a node asks nobody for a vote: it may be found to be an older copy yet.
func TestNoVotesBeforeRun(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t, "a", "b", "c")
		defer r.stopAll()
		early, err := Open(r.config("a"))
		if err != nil {
			t.Fatal(err)
		}
		defer early.Close()
		r.start("b")
		time.Sleep(10 * time.Second)
		if st := early.Status(); st.State == "leader" {
			t.Errorf("%+v", st)
		}
	})
}
