package app

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// withTickingCluster runs test on a cluster with a job that is due every second. There is no launcher, so every tick is
// recorded as skipped. The job's high-water mark shows the last tick that the leader has processed.
func withTickingCluster(t *testing.T, test func(tc *testCluster)) {
	withCluster(t, nil, func(tc *testCluster) {
		for _, name := range nodeNames {
			tc.writeConfig(name,
				"saltpeter_config: {auth: none}\ntick: {schedule: '* * * * * *', targets: m1, command: 'true'}\n")
		}
		tc.advanceTime(10*time.Second, nil)
		if _, ok := tc.leader().state.View().Job("tick"); !ok {
			t.Fatal("the job is not active")
		}
		test(tc)
	})
}

// advanceTime lets d pass, and polls all the while to check that no tick is processed early. It calls onPoll, if not
// nil, after each poll.
func (tc *testCluster) advanceTime(d time.Duration, onPoll func()) {
	tc.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		for name, a := range tc.nodes {
			if j, ok := a.state.View().Job("tick"); ok && j.DecidedThrough > time.Now().Unix() {
				tc.t.Fatalf("%s: tick %d was decided %d s early", name, j.DecidedThrough,
					j.DecidedThrough-time.Now().Unix())
			}
		}
		if onPoll != nil {
			onPoll()
		}
	}
}

// assertTicksAreCurrent fails the test if the leader has stopped processing ticks.
func (tc *testCluster) assertTicksAreCurrent() {
	tc.t.Helper()
	if j, _ := tc.leader().state.View().Job("tick"); time.Now().Unix()-j.DecidedThrough > 2 {
		tc.t.Errorf("the last decided tick is %d s old, want at most 2", time.Now().Unix()-j.DecidedThrough)
	}
}

func (tc *testCluster) setClockOffset(name string, offset time.Duration) {
	tc.clockOffsets[name].Store(int64(offset))
}

// followers returns the sorted names of the running nodes other than the leader.
func (tc *testCluster) followers() []string {
	leader := tc.leader().membership.NodeID
	return slices.DeleteFunc(slices.Sorted(maps.Keys(tc.nodes)), func(n string) bool { return n == leader })
}

func TestLeaderStepsDownAfterClockJump(t *testing.T) {
	for name, offset := range map[string]time.Duration{"ahead": 8 * time.Second, "behind": -8 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withTickingCluster(t, func(tc *testCluster) {
				oldLeader := tc.leader()
				tc.setClockOffset(oldLeader.membership.NodeID, offset)
				tc.advanceTime(20*time.Second, nil)
				if current := tc.leader(); current == oldLeader {
					t.Error("the leader did not step down after its clock jumped")
				}
				tc.assertTicksAreCurrent()
			})
		})
	}
}

// A node with a wrong clock transfers leadership before it starts the leader's work. It claims no ticks, and scheduling
// continues on another node.
func TestSkewedNodeGivesUpLeadership(t *testing.T) {
	withTickingCluster(t, func(tc *testCluster) {
		skewed := tc.followers()[0]
		tc.setClockOffset(skewed, 8*time.Second)
		term := tc.leader().node.Status().Term
		if err := tc.leader().node.TransferTo(tc.t.Context(), skewed); err != nil {
			t.Fatal(err)
		}
		tc.advanceTime(20*time.Second, func() {
			if tc.nodes[skewed].scheduler.Status().Leading {
				t.Error("the scheduler is leading on the skewed node")
			}
		})
		if current := tc.leader(); current.membership.NodeID == skewed {
			t.Error("the skewed node is still the leader")
		}
		if got := tc.leader().node.Status().Term; got != term+2 { // one term for the skewed node, one for its successor
			t.Errorf("term = %d, want %d + 2", got, term)
		}
		tc.assertTicksAreCurrent()
	})
}

// If two of three clocks agree, they count as correct no matter which node leads, because they determine the median.
func TestLeaderStepsDownIfFollowersAgreeOnTime(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		oldLeader := tc.leader()
		for _, name := range tc.followers() {
			tc.setClockOffset(name, 8*time.Second)
		}
		time.Sleep(10 * time.Second)
		if current := tc.leader(); current == oldLeader {
			t.Error("the leader with the skewed clock did not step down")
		}
		current := tc.leader()
		time.Sleep(time.Minute)
		if tc.leader() != current || len(current.apiBackend.Status(tc.t.Context()).Faults) > 0 {
			t.Errorf("faults = %v, want none and a stable leader", current.apiBackend.Status(tc.t.Context()).Faults)
		}
	})
}

// With only two clocks that disagree, there is no way to tell which is right. The leader stays and reports a fault,
// instead of passing leadership back and forth.
func TestLeaderStaysIfNoMajorityAgreesOnTime(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader := tc.leader()
		others := tc.followers()
		tc.stop(others[0])
		tc.setClockOffset(others[1], 14*time.Second)
		time.Sleep(10 * time.Second)
		term := leader.node.Status().Term
		if faults := leader.apiBackend.Status(tc.t.Context()).Faults; len(faults) != 1 {
			t.Errorf("faults = %q, want 1", faults)
		}
		// After this clock jump, the leader stops claiming ticks.
		tc.setClockOffset(leader.membership.NodeID, -14*time.Second)
		time.Sleep(10 * time.Second)
		faults := strings.Join(leader.apiBackend.Status(tc.t.Context()).Faults, "; ")
		if strings.Contains(faults, "leads on") ||
			!strings.Contains(faults, "is paused: no majority of the nodes agrees on the time: set their clocks") {
			t.Errorf("faults = %s, want them to say that nothing starts", faults)
		}
		tc.setClockOffset(leader.membership.NodeID, 0)
		time.Sleep(5 * time.Minute)
		if st := leader.node.Status(); tc.leader() != leader || st.Term != term {
			t.Errorf("leadership changed: term = %d, want %d", st.Term, term)
		}
		tc.setClockOffset(others[1], 0)
		time.Sleep(5 * time.Second)
		if faults := leader.apiBackend.Status(tc.t.Context()).Faults; len(faults) != 0 {
			t.Errorf("faults = %q, want none", faults)
		}
	})
}

// A leader whose clock is a month ahead must not expire history. That holds both before it transfers leadership, and
// when it stays leader because no majority agrees on the time.
func TestClockFarAheadDeletesNoHistory(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		for _, name := range nodeNames {
			tc.writeConfig(name,
				"saltpeter_config: {launcher: local, auth: none, history_age: 2h}\n"+
					"j: {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n")
		}
		time.Sleep(10 * time.Second)
		var runNums []uint64
		for range 5 {
			r, err := tc.leader().apiBackend.Start(tc.t.Context(), model.Actor{Name: "ann"},
				model.StartRequest{Job: "j"})
			if err != nil {
				tc.t.Fatal(err)
			}
			runNums = append(runNums, r.Num)
			time.Sleep(10 * time.Second)
		}
		countRetained := func() (n int) {
			for _, num := range runNums {
				if r, ok := tc.leader().state.View().Run(num); ok && r.State.Final() {
					n++
				}
			}
			return n
		}
		if countRetained() != len(runNums) {
			t.Fatalf("only %d of %d runs have ended", countRetained(), len(runNums))
		}
		oldLeader := tc.leader()
		tc.setClockOffset(oldLeader.membership.NodeID, 40*24*time.Hour)
		time.Sleep(20 * time.Second)
		if tc.leader() == oldLeader || countRetained() != len(runNums) {
			t.Errorf("%d of %d runs retained, want all, under a new leader", countRetained(), len(runNums))
		}
		leader := tc.leader()
		tc.stop(oldLeader.membership.NodeID)
		tc.setClockOffset(leader.membership.NodeID, 40*24*time.Hour)
		time.Sleep(5 * time.Minute)
		if tc.leader() != leader || countRetained() != len(runNums) {
			t.Errorf("with the clock far ahead: %d of %d runs retained, want all and the same leader",
				countRetained(), len(runNums))
		}
	})
}
