package member

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/config"
)

func TestLoadIdentityPersistsInDataDir(t *testing.T) {
	dir := t.TempDir()
	first, err := loadOrCreateIdentity(dir, "", "", false)
	if err != nil || len(first.NodeID) != 36 || first.NodeID == first.ClusterID {
		t.Fatalf("identity = %+v, %v, want a 36-character node ID unlike the cluster ID", first, err)
	}
	if again, err := loadOrCreateIdentity(dir, "", "", false); err != nil || again != first {
		t.Fatalf("reloaded identity = %+v, %v, want it unchanged", again, err)
	}
	if _, err := loadOrCreateIdentity(dir, "another", first.ClusterID, false); err == nil {
		t.Fatal("the data directory was accepted for a different node ID")
	}
	text, err := os.ReadFile(filepath.Join(dir, "node.json"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range text {
		flipped := slices.Clone(text)
		flipped[i] ^= 1
		if err := os.WriteFile(identityPath(dir), flipped, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, _, err := readIdentity(dir); err != nil || got != first {
			t.Fatalf("identity after damage to byte %d = %+v, %v, want %+v", i, got, err, first)
		}
	}
	if err := os.RemoveAll(raftDirOf(dir)); err != nil { // with the copy
		t.Fatal(err)
	}
	if _, err := loadOrCreateIdentity(dir, "", "", false); err == nil || !strings.Contains(err.Error(), "node.json") {
		t.Fatalf("corrupt identity file: error = %v, want it to name node.json", err)
	}
}

func TestIdentityState(t *testing.T) {
	tests := map[string]struct {
		id   nodeIdentity
		want State
	}{
		"as before there were clusters": {nodeIdentity{NodeID: "n", ClusterID: "c"}, Standalone},
		"to be admitted":                {nodeIdentity{NodeID: "n"}, Joining},
		"a member": {nodeIdentity{NodeID: "n", ClusterID: "c", Several: true, Log: true},
			Clustered},
		"removed": {nodeIdentity{NodeID: "n", ClusterID: "c", Several: true, Removed: "x"},
			Removed},
	}
	for name, tt := range tests {
		if got := tt.id.state(); got != tt.want {
			t.Errorf("%s: state = %d, want %d", name, got, tt.want)
		}
	}
}

// The leader's goroutine and the membership watcher both update node.json. Neither may overwrite the other's update.
func TestUpdateIdentityConcurrently(t *testing.T) {
	m := &Membership{opts: Options{Node: &config.Node{DataDir: t.TempDir()}}, id: nodeIdentity{NodeID: "n"}}
	var wg sync.WaitGroup
	const updatesPerGoroutine = 10
	for range 2 {
		wg.Go(func() {
			for range updatesPerGoroutine {
				if err := m.updateIdentity(func(id *nodeIdentity) error { id.Epoch++; return nil }); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if saved, _, err := readIdentity(m.opts.Node.DataDir); err != nil || saved != m.identity() ||
		saved.Epoch != 2*updatesPerGoroutine {
		t.Errorf("saved %+v, in memory %+v, error %v, want both equal with every update", saved, m.identity(), err)
	}
}
