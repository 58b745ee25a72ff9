package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Nodes a and b lose their data, and elect a leader in a term that was used before. Then the intact node c returns.
func TestFollowerStopsIfLeaderContradictsItsLog(t *testing.T) {
	for name, tt := range map[string]struct {
		elections, entries int // after the rollback
		doesIntactNodeLead bool
	}{
		"the first leader stays":                {elections: 1},
		"later leader with a shorter log":       {elections: 3},
		"later leader with a longer first term": {elections: 3, entries: 40},
		"the intact node leads":                 {elections: 1, doesIntactNodeLead: true},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc, leader := startThreeNodes(t, nil)
				defer tc.stopAll()
				for i := range 20 {
					tc.mustPropose(leader, testLine(i))
				}
				tc.waitForConvergence()
				for _, id := range tc.ids {
					tc.crash(id)
				}
				for _, id := range []string{"a", "b"} {
					tc.setNode(id, &testNode{memory: NewMemoryStorage()})
				}
				for election := range tt.elections {
					for _, id := range []string{"a", "b"} {
						tc.stop(id)
						tc.start(id)
					}
					leader = tc.waitForLeader()
					for i := 0; election == 0 && i < tt.entries; i++ {
						tc.mustPropose(leader, testLine(100+i))
					}
				}

				var follower *testNode
				if tt.doesIntactNodeLead {
					tc.crash("a")
					tc.crash("b")
					follower = tc.start("a")
					tc.start("c") // wins with its longer log
				} else {
					follower = tc.start("c")
				}

				select {
				case <-follower.done:
				case <-time.After(time.Minute):
					t.Fatal("the follower keeps running")
				}
				last := tc.nodes["c"].raft.LastIndex()
				if last < 20 || !strings.Contains(follower.err.Error(), "rolled back") {
					t.Errorf("stopped with %v, c has %d entries; want a rollback, and all of them", follower.err, last)
				}
			})
		})
	}
}

// A request may end before the leader's commit index. The follower's later entries may be those of a deposed leader.
func TestFollowerCommitsOnlyEntriesThatLeaderHasConfirmed(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leaderID := startThreeNodes(t, nil)
		defer tc.stopAll()
		tc.mustPropose(leaderID, testLine(0))
		tc.waitForConvergence()
		leader, follower := tc.nodeIfRunning(leaderID), tc.nodeIfRunning(tc.anyFollower(leaderID))
		last, term := leader.raft.LastIndex(), leader.raft.CurrentTerm()
		send := func(commitIndex uint64, entries ...*raft.Log) {
			req := &raft.AppendEntriesRequest{
				Term: term, PrevLogEntry: last, PrevLogTerm: term, Entries: entries, LeaderCommitIndex: commitIndex,
			}
			req.ProtocolVersion = raft.ProtocolVersionMax
			req.ID, req.Addr = []byte(leaderID), []byte(leader.transport.LocalAddr())
			var resp raft.AppendEntriesResponse
			err := leader.transport.NetworkTransport.AppendEntries(
				raft.ServerID(follower.cfg.ID), follower.transport.LocalAddr(), req, &resp)
			if err != nil || !resp.Success {
				t.Fatalf("AppendEntries = %+v, %v", resp, err)
			}
		}
		send(last, &raft.Log{Index: last + 1, Term: term, Type: raft.LogNoop})

		send(last + 1)

		if got := follower.raft.CommitIndex(); got != last {
			t.Errorf("commit index = %d, want %d", got, last)
		}
	})
}
