package member

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/syscollective/saltpeter/config"
)

// An interrupted recovery has saved the number of its epoch. That number stays valid only if the whole log is kept.
func TestRecoveryDropsSavedEpochIfEntriesAreLost(t *testing.T) {
	node := config.Node{DataDir: t.TempDir()}
	if err := os.MkdirAll(filepath.Join(raftDirOf(node.DataDir), "snapshots"), 0o700); err != nil {
		t.Fatal(err)
	}
	// The first step writes the log that the others use.
	for _, step := range []struct {
		name              string
		before, wantEpoch uint64
	}{
		{"missing log", 0, 0},
		{"intact log", 0, 7},
		{"erased entries", 1, 0},
	} {
		saved := nodeIdentity{NodeID: "a", ClusterID: "c", Recovered: true, Epoch: 7}
		if err := saved.save(node.DataDir); err != nil {
			t.Fatal(err)
		}

		if err := RecoverBefore(node, step.before); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}

		if id, _, err := readIdentity(node.DataDir); err != nil || !id.Recovered || id.Epoch != step.wantEpoch {
			t.Errorf("%s: identity = %+v, %v, want it recovered with epoch %d", step.name, id, err, step.wantEpoch)
		}
	}
}
