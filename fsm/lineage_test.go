package fsm

import "testing"

func TestEveryRestoreAndRecoveryBeginsItsOwnBranch(t *testing.T) {
	newCluster := func(id string) *harness {
		h := newHarness(t)
		h.store.state.ClusterID = id
		return h
	}
	branches := map[uint16]bool{}
	expectNewBranch := func(h *harness) {
		t.Helper()
		origin, id := h.store.View().Lineage()
		if origin != "first" || branches[id] {
			t.Errorf("lineage = %s, %d; want first, and none of %v", origin, id, branches)
		}
		branches[id] = true
	}
	restoreInto := func(h *harness, parts []RestorePart) *harness {
		for _, part := range parts {
			part.ID = "r"
			h.apply(&part)
		}
		h.apply(&Restore{ID: "r", Parts: len(parts), AllowOtherCluster: true})
		return h
	}

	first := newCluster("first")
	backup := first.takeBackup(false)
	expectNewBranch(first)
	second := restoreInto(newCluster("second"), backup)
	expectNewBranch(second)
	expectNewBranch(restoreInto(newCluster("drill"), backup))
	expectNewBranch(restoreInto(newCluster("third"), second.takeBackup(false)))
	for i := range 2 {
		survivor := newCluster("first")
		survivor.now += int64(i)
		survivor.apply(&BeginEpoch{Epoch: 2})
		expectNewBranch(survivor)
	}
}

// A machine would otherwise refuse the retry of a run from before the upgrade.
func TestUpgradeKeepsLineage(t *testing.T) {
	h := newHarnessWithRules(t, &Rules8{})
	h.apply(&BeginEpoch{Epoch: 2})

	h.apply(&Rules9{})

	if origin, id := h.store.View().Lineage(); origin != h.store.View().ClusterID() || id != 2 {
		t.Errorf("lineage = %s, %d; want the cluster's ID and its epoch", origin, id)
	}
}

func TestRestoreKeepsOwnVoters(t *testing.T) {
	h := newHarness(t)
	h.apply(&SetVoters{Count: 3})
	backup := h.takeBackup(false)
	h.apply(&SetVoters{Count: 2})

	h.restore("r", backup)

	if count, shrunkMillis := h.store.View().VoterCount(); count != 2 || shrunkMillis == 0 {
		t.Errorf("%d voters since %d, want 2 since the removal", count, shrunkMillis)
	}
}
