package cluster

import (
	"strings"
	"testing"
	"time"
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
