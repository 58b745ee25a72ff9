package member

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/config"
)

func TestIdentityStaysWithItsDirectory(t *testing.T) {
	dir := t.TempDir()
	first, err := loadIdentity(dir, "", "", false)
	if err != nil || len(first.NodeID) != 36 || first.NodeID == first.ClusterID {
		t.Fatalf("%+v, %v", first, err)
	}
	if again, err := loadIdentity(dir, "", "", false); err != nil || again != first {
		t.Fatalf("%+v, %v", again, err)
	}
	if _, err := loadIdentity(dir, "another", first.ClusterID, false); err == nil {
		t.Fatal("another node was let into the directory")
	}
	if err := os.WriteFile(filepath.Join(dir, "node.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := loadIdentity(dir, "", "", false); err == nil || !strings.Contains(err.Error(), "node.json") {
		t.Fatalf("a torn file: %v", err)
	}
}

func TestStandingFollowsTheFile(t *testing.T) {
	tests := map[string]struct {
		id   identity
		want MemberState
	}{
		"as before there were clusters": {identity{NodeID: "n", ClusterID: "c"}, Alone},
		"to be admitted":                {identity{NodeID: "n"}, Waiting},
		"a member":                      {identity{NodeID: "n", ClusterID: "c", Several: true, Log: true}, Several},
		"removed":                       {identity{NodeID: "n", ClusterID: "c", Several: true, Removed: "x"}, Removed},
	}
	for name, tt := range tests {
		if got := tt.id.standing(); got != tt.want {
			t.Errorf("%s: %d, want %d", name, got, tt.want)
		}
	}
}

// Who leads and who looks after the log both note things in node.json.
func TestNothingThatIsNotedIsLost(t *testing.T) {
	m := &Membership{o: Options{Node: &config.Node{DataDir: t.TempDir()}}, id: identity{NodeID: "n"}}
	var group sync.WaitGroup
	const each = 10
	for range 2 {
		group.Go(func() {
			for range each {
				if err := m.change(func(id *identity) error { id.Epoch++; return nil }); err != nil {
					t.Error(err)
				}
			}
		})
	}
	group.Wait()
	if file, _, err := readIdentity(m.o.Node.DataDir); err != nil || file != m.identity() || file.Epoch != 2*each {
		t.Errorf("%+v, %+v, %v", file, m.identity(), err)
	}
}
