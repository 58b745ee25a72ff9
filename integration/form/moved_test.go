//go:build system

package form

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// says waits until node i names a fault of its cluster.
func (r *formed) says(i int, want string) {
	r.t.Helper()
	r.until(fmt.Sprintf("n%d to say %q", i, want), func(ctx context.Context) (bool, error) {
		got, err := r.nodes[i].Status(ctx)
		return slices.ContainsFunc(got.Value.Faults, func(f string) bool { return strings.Contains(f, want) }), err
	})
}

// After a move to another network all nodes come back with new addresses. They find each other by join, and wrappers find them.
func TestAllNodesGetNewAddresses(t *testing.T) {
	r := newRig(t)
	r.form()
	for i := 1; i <= 3; i++ {
		r.stop(i, syscall.SIGTERM)
		r.Nodes[i-1].Addr = fmt.Sprintf("%s.%d", r.Subnet, 10+i)
	}
	from := time.Now()
	for i := 1; i <= 3; i++ {
		r.start(i, r.addr(1), r.addr(2), r.addr(3))
	}
	leader := r.healthy(2)
	t.Logf("all well %s after the move", time.Since(from).Round(time.Millisecond))
	run := r.writeAndRead(leader)
	got, err := r.nodes[1].Cluster(t.Context())
	if err != nil || slices.ContainsFunc(got.Value.Members, func(m api.ClusterMember) bool {
		return !strings.HasPrefix(m.Address, r.Subnet+".1") || len(m.Address) < len(r.addr(1))
	}) {
		t.Errorf("%+v, %v", got.Value.Members, err)
	}
	r.output(run)
}

// A copy of a follower's data directory is started beside it. Then two of the originals die: the third makes no majority with the copy.
func TestACopiedDirectoryMakesNoMajority(t *testing.T) {
	r := newRig(t)
	leader := r.form()
	copied, other := leader%3+1, (leader+1)%3+1
	if err := os.CopyFS(r.data(4), os.DirFS(r.data(copied))); err != nil {
		t.Fatal(err)
	}
	r.start(4, r.addr(1), r.addr(2), r.addr(3))
	r.says(4, "runs with the same data directory")
	r.stop(copied, syscall.SIGKILL)
	r.stop(leader, syscall.SIGKILL)
	for until := time.Now().Add(5 * time.Second); time.Now().Before(until); { // who knows of no leader takes two seconds to say so
		for _, i := range []int{other, 4} {
			if got, err := r.nodes[i].Status(t.Context()); err == nil && got.Value.Node.Role == "leader" {
				t.Fatalf("n%d leads", i)
			}
		}
	}
	r.start(copied)
	r.start(leader)
	r.healthy(other)
}
