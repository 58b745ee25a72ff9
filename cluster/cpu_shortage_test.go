package cluster

import (
	"slices"
	"testing"
	"time"
)

// reportShortage makes a node find that it has waited for the CPU twice.
func (tc *testCluster) reportShortage(id string) {
	for range 2 {
		tc.nodes[id].shortage.measure(time.Now().Add(-time.Second), 0)
	}
	time.Sleep(5 * time.Second) // the probes spread it
}

func TestLeaderBearsStallsWhileVoterLacksCPU(t *testing.T) {
	tests := []struct {
		name          string
		since         time.Duration
		wantsElection bool
	}{
		{"during the shortage", 0, false},
		{"after it", time.Minute, true},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc, first := startThreeNodes(t, nil)
				defer tc.stopAll()
				tc.crash(first)
				leader := tc.waitForLeader(first)
				follower := slices.DeleteFunc(tc.otherIDs(leader), func(id string) bool { return id == first })[0]
				tc.reportShortage(follower)
				time.Sleep(test.since)
				term := tc.nodes[leader].raft.CurrentTerm()

				tc.net.Pause(follower)
				time.Sleep(4 * tc.nodes[leader].cfg.Timings.Heartbeat)
				tc.net.Resume(follower)
				time.Sleep(5 * time.Second)

				if got := tc.nodes[leader].raft.CurrentTerm(); (got > term) != test.wantsElection {
					t.Errorf("the term went from %d to %d", term, got)
				}
			})
		})
	}
}

func TestFirstFailoverIsFastDespiteShortage(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		follower := tc.nodes[tc.anyFollower(leader)]
		tc.reportShortage(leader)

		tc.crash(leader)
		time.Sleep(4 * follower.cfg.Timings.Heartbeat)

		if _, id := follower.raft.LeaderWithID(); string(id) == leader {
			t.Error("the follower still waits for the dead leader")
		}
	})
}

func TestBusyLeaderStepsDownBeforeWatchdogEndsIt(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, func(_ string, cfg *Config) { cfg.Timings.Multiplier = 10 })
		defer tc.stopAll()
		tc.reportShortage(leader)

		for _, id := range tc.otherIDs(leader) {
			tc.crash(id)
		}
		time.Sleep(time.Minute)

		if err := tc.stop(leader); err != nil {
			t.Errorf("the node failed: %v", err)
		}
	})
}
