package app

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

func nodeRecordIDs(a *App) (ids string) {
	for _, n := range a.state.View().Nodes() {
		ids += n.ID
	}
	return ids
}

// A removed node's record is gone by the time Remove returns. Housekeeping also deletes the records of nodes that were
// never members.
func TestRemoveDeletesNodeRecord(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader := tc.leader()
		if got := nodeRecordIDs(leader); got != "abc" {
			t.Fatalf("node records = %q, want abc", got)
		}
		removed := "c"
		if leader.membership.NodeID == removed {
			removed = "b"
		}
		tc.stop(removed)
		_, err := leader.members.Remove(tc.t.Context(), model.Actor{Name: "ann"}, "n-"+removed, true)
		if err != nil {
			t.Fatal(err)
		}
		if got := nodeRecordIDs(leader); len(got) != 2 || leader.roster.Lookup(removed).ID != "" {
			t.Errorf("node records = %q, want only the 2 remaining members", got)
		}
		actor := model.Actor{Name: "x"}
		cmd := &fsm.SetNode{Node: fsm.NodeRecord{ID: "x", Name: "n-x"}}
		if _, err := commit.ProposeViaLeader[fsm.Done](tc.t.Context(), leader.peers, actor, cmd); err != nil {
			t.Fatal(err)
		}
		if leader.roster.Lookup("x").ID == "" {
			t.Fatal("the record of non-member x was not stored")
		}
		time.Sleep(2 * housekeepingInterval)
		if got := nodeRecordIDs(leader); len(got) != 2 {
			t.Errorf("node records after housekeeping = %q, want 2", got)
		}
	})
}

// A leadership transfer to a named node that is down fails, even though another node could take over.
func TestTransferToStoppedNodeFails(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader, down := tc.leader(), "b"
		if leader.membership.NodeID == down {
			down = "c"
		}
		tc.stop(down)
		_, err := leader.members.TransferLeader(tc.t.Context(), model.Actor{Name: "ann"}, "n-"+down)
		if model.CodeOf(err) != model.CodeConflict || err.Error() != "n-"+down+" does not answer" {
			t.Errorf("transfer to a stopped node = %v, want CodeConflict naming it", err)
		}
		got, err := leader.members.TransferLeader(tc.t.Context(), model.Actor{Name: "ann"}, "")
		if err != nil || got.To == got.From {
			t.Errorf("transfer to any node = %+v, %v, want a new leader", got, err)
		}
	})
}

// A member writes its node record again if the record disappears from the replicated state.
func TestMemberRestoresItsNodeRecord(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader := tc.leader()
		actor := model.Actor{Name: "x"}
		_, err := commit.ProposeViaLeader[fsm.Done](tc.t.Context(), leader.peers, actor, &fsm.ForgetNode{ID: "b"})
		if err != nil {
			t.Fatal(err)
		}
		if leader.roster.Lookup("b").ID != "" {
			t.Fatal("the record of b was not deleted")
		}
		time.Sleep(5 * time.Second)
		if got := leader.roster.Lookup("b"); got.Name != "n-b" || got.MaxCommandCode != int(fsm.NewestCode) {
			t.Errorf("record = %+v, want n-b with the newest command code", got)
		}
	})
}
