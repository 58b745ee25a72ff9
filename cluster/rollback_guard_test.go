package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestNodeStopsIfLeaderLacksCommittedEntries(t *testing.T) {
	for name, restarts := range map[string]int{"term is used again": 1, "higher term": 3} {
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
				for range restarts {
					for _, id := range []string{"a", "b"} {
						tc.stop(id)
						tc.start(id)
					}
					tc.waitForLeader()
				}

				intact := tc.start("c")

				select {
				case <-intact.done:
				case <-time.After(time.Minute):
					t.Fatal("the node keeps running")
				}
				if last := intact.raft.LastIndex(); last < 20 || !strings.Contains(intact.err.Error(), "rolled back") {
					t.Errorf("stopped with %v at entry %d, want a rollback, and all entries", intact.err, last)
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
