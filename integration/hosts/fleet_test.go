//go:build system

package hosts

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	_ "github.com/syscollective/saltpeter/app" // so that results are not cached over a change of the programs
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/testenv"
	_ "github.com/syscollective/saltpeter/wrapper" // as above
)

// built gives the programs, which are built once for all tests.
var built func() (rig.Binaries, error)

// TestMain lets clusters run side by side, whatever the number of cores: most of their time they wait.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	dir, err := os.MkdirTemp("", "sp-hosts-bin.")
	if err != nil {
		panic(err)
	}
	built = sync.OnceValues(func() (rig.Binaries, error) { return rig.Build(dir, "") })
	code := m.Run()
	if err := os.RemoveAll(dir); err != nil {
		panic(err)
	}
	os.Exit(code)
}

// fleet is a cluster of three whose nodes are on hosts of their own. None is started yet.
type fleet struct {
	*rig.Cluster
	t     *testing.T
	net   *Switch
	hosts []*Host
	names *NameServer // nil = hosts are known by their addresses alone
	asks  map[*rig.Node]*client.Client
}

// newFleet lays it out beside others. Paths of unix sockets are short, so its directory is not t.TempDir's; it stays if the test fails.
func newFleet(t *testing.T, jobs []*rig.Job) *fleet {
	t.Helper()
	t.Parallel()
	testenv.RequireRoot(t)
	bin, err := built()
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "sp-hosts.")
	if err != nil {
		t.Fatal(err)
	}
	c, err := rig.NewCluster(dir, bin, 3, jobs, "")
	if err != nil {
		t.Fatal(err)
	}
	f := &fleet{Cluster: c, t: t, net: NewSwitch(), asks: map[*rig.Node]*client.Client{}}
	t.Cleanup(f.end)
	for i, n := range c.Nodes {
		f.hosts = append(f.hosts, f.place(n, fmt.Sprintf("10.98.0.%d", i+1)))
	}
	return f
}

// place puts a node on a new host.
func (f *fleet) place(n *rig.Node, addr string) *Host {
	f.t.Helper()
	h, err := f.net.Add(addr)
	if err != nil {
		f.t.Fatal(err)
	}
	n.Addr, n.Enter = addr, h.Enter()
	if f.asks[n], err = client.New(client.Config{Addrs: []client.Addr{{Socket: fmt.Sprintf("%s/%s.sock", f.Dir, n.Name)}}}); err != nil {
		f.t.Fatal(err)
	}
	return h
}

func (f *fleet) end() {
	f.Kill()
	for _, c := range f.asks {
		c.Close()
	}
	if f.names != nil {
		f.names.Close()
	}
	f.net.Close()
	if f.t.Failed() {
		f.t.Logf("data is kept in %s%s", f.Dir, f.LastWords())
		return
	}
	if err := os.RemoveAll(f.Dir); err != nil {
		f.t.Error(err)
	}
}

func (f *fleet) start(nodes ...*rig.Node) {
	f.t.Helper()
	for _, n := range nodes {
		if err := n.Start(); err != nil {
			f.t.Fatal(err)
		}
	}
}

// stop ends nodes, all at a time.
func (f *fleet) stop(s syscall.Signal, nodes ...*rig.Node) {
	f.t.Helper()
	var all errgroup.Group
	for _, n := range nodes {
		all.Go(func() error { return n.End(s, time.Minute) })
	}
	if err := all.Wait(); err != nil {
		f.t.Fatal(err)
	}
}

// until asks until there is no error: on a crowded host all takes its time.
func (f *fleet) until(what string, ask func(ctx context.Context) error) (took time.Duration) {
	f.t.Helper()
	began := time.Now()
	err := rig.WaitFor(f.t.Context(), time.Minute, what, func() error {
		ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Second)
		defer cancel()
		return ask(ctx)
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return time.Since(began)
}

// says waits until a node tells a text as a fault, or as what keeps it from being a member.
func (f *fleet) says(n *rig.Node, want string) {
	f.t.Helper()
	f.until(n.Name+" to say "+want, func(ctx context.Context) error { return f.told(ctx, n, want) })
}

func (f *fleet) told(ctx context.Context, n *rig.Node, want string) error {
	got, err := f.asks[n].Status(ctx)
	if err == nil && !strings.Contains(got.Value.Forming+strings.Join(got.Value.Faults, "\n"), want) {
		err = fmt.Errorf("%s: %q, %q", n.Name, got.Value.Forming, got.Value.Faults)
	}
	return err
}

// init begins a cluster on a node, whoever else may have one if that is insisted on.
func (f *fleet) init(n *rig.Node, insist bool) {
	f.t.Helper()
	f.until("a cluster on "+n.Name, func(ctx context.Context) error {
		begin := f.asks[n].InitCluster
		if insist {
			begin = f.asks[n].InitClusterBeside
		}
		_, err := begin(ctx)
		return err
	})
}

// whole waits until all nodes work.
func (f *fleet) whole() (took time.Duration) {
	f.t.Helper()
	return f.until("all nodes to work", f.Healthy)
}

func (f *fleet) leader() (leader *rig.Node) {
	f.t.Helper()
	f.until("a leader", func(ctx context.Context) (err error) {
		leader, err = f.Leader(ctx)
		return err
	})
	return leader
}

// clusterOf is what a node says of its cluster.
func (f *fleet) clusterOf(ctx context.Context, n *rig.Node) (api.ClusterInfo, error) {
	got, err := f.asks[n].Status(ctx)
	return got.Value.Cluster, err
}
