//go:build system

package hosts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// newPlain gives a fleet whose nodes know each other by their addresses.
func newPlain(t *testing.T) *fleet {
	t.Helper()
	f := newFleet(t, []*rig.Job{{Name: "tick", Every: 1, Targets: "m1", Machines: 1, Bytes: 100, Overlap: true}})
	for _, n := range f.Nodes {
		n.Args = f.Joins()
	}
	return f
}

// TestRivals: two clusters that were begun on both sides of a cut tell it on both sides when it is over, and what they say to do mends it.
func TestRivals(t *testing.T) {
	f := newPlain(t)
	rival, began := f.Nodes[2], time.Now()
	f.net.Cut(f.hosts[2], true)
	f.start(f.Nodes...)
	f.init(f.Nodes[0], true)
	f.init(rival, true)
	for _, n := range []*rig.Node{f.Nodes[0], rival} {
		f.until(n.Name+" to lead", func(ctx context.Context) error {
			if !n.Leads(ctx) {
				return fmt.Errorf("it doesn't")
			}
			return nil
		})
	}
	t.Logf("two clusters after %s", time.Since(began))
	f.net.Cut(f.hosts[2], false)
	f.says(f.Nodes[0], "the node at "+rival.Addr+":8890 belongs to cluster")
	f.says(rival, "belongs to cluster")
	t.Logf("both say so after %s", time.Since(began))

	f.stop(syscall.SIGTERM, rival) // as the hint of cluster health says
	if err := os.RemoveAll(filepath.Join(rival.Dir, "data")); err != nil {
		t.Fatal(err)
	}
	f.start(rival)
	f.whole()
}

// TestACopyBesideTheOriginal: a copy of a follower's data directory on another host takes no part while the original lives, also when the
// leader dies.
func TestACopyBesideTheOriginal(t *testing.T) {
	f := newPlain(t)
	f.start(f.Nodes...)
	f.init(f.Nodes[0], false)
	f.whole()
	leader := f.leader()
	original := f.Nodes[0]
	if original == leader {
		original = f.Nodes[1]
	}
	twin := f.Another()
	if err := os.CopyFS(twin.Dir, os.DirFS(original.Dir)); err != nil {
		f.t.Fatal(err)
	}
	f.place(twin, "10.98.0.4")
	twin.Args = f.Joins()
	f.start(twin)
	defer f.stop(syscall.SIGKILL, twin)
	f.says(twin, "runs with the same data directory")
	f.stop(syscall.SIGKILL, leader)
	f.until("another leader", func(ctx context.Context) error {
		if twin.Leads(ctx) {
			f.t.Fatal("the copy leads")
		}
		_, err := f.Leader(ctx)
		return err
	})
	for until := time.Now().Add(time.Second); time.Now().Before(until); time.Sleep(50 * time.Millisecond) {
		if twin.Leads(f.t.Context()) {
			f.t.Fatal("the copy leads beside another")
		}
	}
	f.start(leader)
	f.whole()
	f.says(twin, "runs with the same data directory")
}
