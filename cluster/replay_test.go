package cluster

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A node that restarts alone after the whole cluster stopped shows the committed state and its age. The replayed
// entries are not applied again once there is a leader.
func TestReplayWithoutLeader(t *testing.T) {
	for name, stop := range map[string]func(*testCluster, string){
		"in good order": func(tc *testCluster, id string) { tc.stop(id) },
		"a power cut":   func(tc *testCluster, id string) { tc.crash(id) },
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc, leader := startThreeNodes(t, nil)
				defer tc.stopAll()
				var want []string
				for i := range 20 {
					tc.mustPropose(leader, testLine(i))
					want = append(want, testLine(i))
				}
				written := time.Now()
				tc.waitForConvergence()
				time.Sleep(5 * time.Second)
				for _, id := range tc.ids {
					stop(tc, id)
				}
				time.Sleep(time.Hour)
				alone := tc.start("b")
				time.Sleep(time.Second)
				if got := alone.fsm.lines(); !slices.Equal(got, want) {
					t.Errorf("lines without a leader = %q, want all committed lines", got)
				}
				st := alone.Status()
				if st.LeaderID != "" || st.AsOf.Before(written.Add(-time.Second)) || time.Since(st.AsOf) < time.Hour {
					t.Errorf("AsOf = %s, want about the write time %s and no leader", st.AsOf, written)
				}
				tc.start("a")
				tc.start("c")
				tc.mustPropose(tc.waitForLeader(), "after")
				if got := tc.waitForConvergence(); !slices.Equal(got, append(want, "after")) {
					t.Errorf("lines with a leader = %q, want the replayed lines and the new one", got)
				}
				if err := alone.raft.Snapshot().Error(); err != nil {
					t.Errorf("snapshot: %v", err)
				}
			})
		})
	}
}

// newerStateFSM is a state machine that ignores Restore, as if its state were newer than the snapshot.
type newerStateFSM struct{ StateMachine }

func (newerStateFSM) Restore(io.ReadCloser) error { return nil }
func (newerStateFSM) AppliedIndex() uint64        { return 7 }

// If the state is newer than the restored snapshot, no snapshot may be taken until Raft has caught up. It would be
// saved under an index older than its contents.
func TestSnapshotSkippedWhileStateIsAhead(t *testing.T) {
	adapter := newFSMAdapter(newerStateFSM{}, nil)
	adapter.setRestoredIndex(7)
	if err := adapter.Restore(io.NopCloser(strings.NewReader(""))); err != nil || adapter.stateIndex != 7 {
		t.Fatalf("Restore = %v, stateIndex = %d, want nil and 7", err, adapter.stateIndex)
	}
	if _, err := adapter.Snapshot(); !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		t.Errorf("Snapshot = %v, want ErrNothingNewToSnapshot", err)
	}
}
