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

// copyOf gives a disk with the same content: what a copied data directory is.
func copyOf(t *testing.T, m *Memory) *Memory {
	t.Helper()
	out := NewMemory()
	first, _ := m.store.FirstIndex()
	last, _ := m.store.LastIndex()
	for i := first; i <= last && i > 0; i++ {
		var log raft.Log
		if err := m.store.GetLog(i, &log); err != nil {
			t.Fatal(err)
		}
		if err := out.store.StoreLog(&log); err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range []string{keyTerm, "LastVoteTerm", "LastVoteCand", keyMoves} {
		if value, err := m.store.Get([]byte(key)); err == nil {
			if err := out.store.Set([]byte(key), value); err != nil {
				t.Fatal(err)
			}
		}
	}
	return out
}

// newMoving gives a formed cluster of three whose nodes can be started on other hosts.
func newMoving(t *testing.T) *rig {
	t.Helper()
	if raceDetector {
		// When a member's address changes, raft v1.7.3 overwrites followerReplication.peer while updateLastAppended
		// reads its ID without the lock. The ID stays the same, so the race is harmless, but it can't be suppressed.
		t.Skip("hashicorp/raft has a data race when a member's address changes")
	}
	r, leader := three(t, nil)
	r.hosts = map[string]string{}
	r.prepare = func(_ string, cfg *Config) {
		cfg.Peers, cfg.Wait = nil, true
		var all []string
		for _, host := range r.hosts {
			all = append(all, host+":8890")
		}
		cfg.Elsewhere = func() []string { return all }
	}
	r.propose(leader, "before")
	r.sameEverywhere()
	return r
}

// addresses waits until the configuration has these hosts, in the order of the ids.
func (m *rig) addresses(want ...string) {
	m.t.Helper()
	var got []string
	for range 200 {
		got = nil
		for _, s := range m.nodes[m.leader()].raft.GetConfiguration().Configuration().Servers {
			got = append(got, strings.TrimSuffix(string(s.Address), ":8890"))
		}
		if slices.Equal(got, want) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	m.t.Fatalf("addresses %v, want %v", got, want)
}

func (m *rig) silentSoon(id, why string) {
	m.t.Helper()
	for range 200 {
		if strings.Contains(m.nodes[id].Status().Silent, why) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	m.t.Fatalf("%s is silent because of %q, want %q", id, m.nodes[id].Status().Silent, why)
}

// quiet holds a node to lead nothing for a minute.
func (m *rig) quiet(id string) {
	m.t.Helper()
	for range 600 {
		if st := m.nodes[id].Status(); st.State == "leader" || st.Serving {
			m.t.Fatalf("%s leads in term %d", id, st.Term)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func TestAllNodesMoveAtOnce(t *testing.T) {
	for name, to := range map[string][]string{"to new hosts": {"x", "y", "z"}, "to each other's": {"b", "c", "a"}, "two of three": {"x", "y", "c"}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				m := newMoving(t)
				defer m.stopAll()
				m.stopAll()
				for i, id := range m.ids {
					m.hosts[id] = to[i]
				}
				began := time.Now()
				m.startAll()
				m.propose(m.leader(), "after")
				t.Logf("a leader after %s", time.Since(began))
				m.addresses(to...)
				if got := m.sameEverywhere(); !slices.Equal(got, []string{"before", "after"}) {
					t.Errorf("%q", got)
				}
				m.crash(m.leader()) // the others know where they are
				m.propose(m.leader(), "without the first")
			})
		})
	}
}

func TestOneNodeMoves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMoving(t)
		defer m.stopAll()
		m.stop("c")
		m.hosts["c"] = "x"
		m.start("c")
		m.addresses("a", "b", "x")
		m.propose(m.leader(), "after")
		m.sameEverywhere()
	})
}

// Where another node is down, nothing tells a move from a copy but a person.
func TestAMoveThatOnlyAPersonCanConfirm(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMoving(t)
		defer m.stopAll()
		m.stopAll()
		m.hosts["b"], m.hosts["c"] = "y", "x"
		m.start("b")
		m.start("c")
		m.silentSoon("c", "a does not answer")
		m.quiet("b")
		if why := m.nodes["c"].Insist(within(20 * time.Second)); why != "" {
			t.Fatal(why)
		}
		m.propose(m.leader(), "after")
		m.start("a")
		m.addresses("a", "y", "x")
	})
}

// A copy of a data directory takes no part beside the original, whatever is cut off from whatever: at another address, and at a host that
// says it has the same one, as the clone of a virtual machine does.
func TestACopyTakesNoPart(t *testing.T) {
	for name, address := range map[string]string{"another address": "x:8890", "the same name": "c:8890"} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				m := newMoving(t)
				defer m.stopAll()
				m.hosts["c"] = "x"
				cfg := m.config("c")
				delete(m.hosts, "c")
				cfg.Memory, cfg.Advertise, cfg.Logger = copyOf(t, m.nodes["c"].memory), address, testLogger("copy")
				node, err := Open(cfg)
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(context.Background())
				ended := make(chan error)
				go func() { ended <- node.Run(ctx) }()
				copied := &rigNode{Node: node, fsm: cfg.FSM.(*journal)}
				m.nodes["copy"] = copied
				defer func() {
					cancel()
					<-ended
					node.Close()
					delete(m.nodes, "copy")
				}()
				m.silentSoon("copy", "runs with the same data directory")
				m.propose(m.leader(), "with a copy")

				m.net.Isolate("b", "a", "c") // b has the copy, and no other
				m.net.Isolate("x", "a", "c")
				m.quiet("copy")
				if m.nodes["b"].Status().State == "leader" {
					t.Error("b leads with the copy")
				}
				m.propose(m.leader("b"), "the originals go on")
				if copied.fsm.has("the originals go on") > 0 {
					t.Error("the copy was sent an entry")
				}
				m.net.HealAll()
				m.stop("c")
				m.crash(m.leader("copy")) // now b alone is left of the others
				m.quiet("copy")
			})
		})
	}
}

// A node whose place was taken while it was away is the copy when it comes back.
func TestTheOldPlaceIsTaken(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMoving(t)
		defer m.stopAll()
		m.stop("c")
		left := copyOf(t, m.nodes["c"].memory)
		m.hosts["c"] = "x"
		m.start("c")
		m.addresses("a", "b", "x")
		moved := m.nodes["c"]
		delete(m.hosts, "c")
		m.put("c", &rigNode{memory: left})
		m.start("c")
		m.silentSoon("c", "runs with the same data directory")
		m.propose(m.leader(), "after")
		m.stop("c")
		m.put("c", moved)
	})
}

// As soon as the others have confirmed a new address, who asks from there is a member: the configuration has the address a moment later.
func TestAConfirmedAddressIsTheMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMoving(t)
		defer m.stopAll()
		leader := m.nodes[m.leader()]
		a := JoinRequest{ID: "c", Name: "c", Addr: "x:8890", ClusterID: leader.cfg.ClusterID, LastIndex: 1}
		if v := leader.checkApplicant(a); v.Outcome != Refused {
			t.Errorf("before: %+v", v)
		}
		if err := leader.book.put("c", "x:8890"); err != nil {
			t.Fatal(err)
		}
		if v := leader.checkApplicant(a); v.Outcome != Admitted {
			t.Errorf("afterwards: %+v", v)
		}
	})
}

// A node that is started anew still knows where members have moved, until the configuration says something else.
func TestMovesAreRemembered(t *testing.T) {
	disk, configured := raft.NewInmemStore(), "b:1"
	store := newStores(disk, disk, func(err error) { t.Error(err) })
	open := func() *addressBook {
		b := &addressBook{stable: store, configured: func(string) string { return configured }}
		if err := b.load(); err != nil {
			t.Fatal(err)
		}
		return b
	}
	if err := open().put("b", "b:2"); err != nil {
		t.Fatal(err)
	}
	if got := open().of("b", configured); got != "b:2" {
		t.Errorf("b is at %s", got)
	}
	configured = "b:3"
	if got := open().of("b", configured); got != "b:3" {
		t.Errorf("after a change of the configuration b is at %s", got)
	}
	if b := open(); b.prune() != nil || len(open().moves) != 0 {
		t.Errorf("moves that are over stay: %v", open().moves)
	}
}
