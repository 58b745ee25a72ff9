//go:build system

package hosts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/integration/rig"
)

// oneName is all that nodes are told of each other.
const oneName = "sp.test"

// lasting is a job whose runs last until a file is there.
const lasting = "lasting"

// named is a fleet that has a name server.
type named struct {
	*fleet
	advertise int // so many nodes have names of their own, too
	history   *rig.History
}

// newNamed gives each node one name for all to join.
func newNamed(t *testing.T, advertise int) *named {
	t.Helper()
	f := &named{advertise: advertise, history: rig.NewHistory(), fleet: newFleet(t, []*rig.Job{
		{Name: "tick", Every: 1, Targets: "m1", Machines: 1, Bytes: 100, Overlap: true},
		{Name: lasting, Targets: "m1", Machines: 1, Bytes: 5000, Until: "open", Overlap: true},
		{Name: rig.JobManual, Targets: "m1,m3", Machines: 2, Bytes: 2000, Seconds: 0.5, Overlap: true},
		{Name: rig.JobLong, Targets: "m2", Machines: 1, Bytes: 400, Seconds: 300, Overlap: true},
	})}
	h, err := f.net.Add("10.98.0.53")
	if err == nil {
		f.names, err = f.net.ServeNames(h)
	}
	if err != nil {
		t.Fatal(err)
	}
	for i, n := range f.Nodes {
		if n.Enter, err = f.names.By(f.hosts[i], f.Dir); err != nil {
			t.Fatal(err)
		}
		n.Args = []string{"--join", oneName}
		if i < advertise {
			n.Args = append(n.Args, "--advertise", n.Name+"."+oneName)
		}
	}
	f.register()
	return f
}

// register tells the name server where nodes are.
func (f *named) register() {
	var all []string
	for _, n := range f.Nodes {
		f.names.Set(n.Name+"."+oneName, n.Addr)
		all = append(all, n.Addr)
	}
	f.names.Set(oneName, all...)
}

// TestANameServerThatGoesAway: nodes that know one name for all form one cluster. Without the name server they go on when the leader dies and comes
// back; after a move of all nodes they wait for it, and then find each other. All the time jobs are due, and nothing of them is lost.
func TestANameServerThatGoesAway(t *testing.T) {
	t.Parallel()
	kinds := map[string]int{"one by its name": 1}
	if long() {
		kinds["by address"], kinds["by name"] = 0, 3
	}
	for name, advertise := range kinds {
		t.Run(name, func(t *testing.T) {
			f := newNamed(t, advertise)
			f.form()
			op := &rig.Operator{C: f.Cluster, H: f.history, P: "k"}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var people errgroup.Group
			people.Go(func() error { return op.Use(ctx) })
			if id, err := op.StartManualRun(ctx, lasting); err != nil || id == "" {
				t.Fatalf("start what lasts through all this: %q, %v", id, err)
			}
			f.until("it to run", func(context.Context) error {
				n, err := f.Running(lasting)
				if err == nil && n == 0 {
					err = fmt.Errorf("it doesn't")
				}
				return err
			})
			f.leaderDies()
			f.allMove()
			if err := os.WriteFile(filepath.Join(f.Dir, "open"), nil, 0o644); err != nil {
				t.Fatal(err)
			}
			stop()
			if err := people.Wait(); err != nil {
				t.Error(err)
			}
			f.judge(op)
		})
	}
}

// form begins a cluster, which is refused while one of the name's addresses may be part of another.
func (f *named) form() {
	f.t.Helper()
	f.start(f.Nodes[:2]...)
	f.says(f.Nodes[0], "not part of a cluster")
	if _, err := f.asks[f.Nodes[0]].InitCluster(f.t.Context()); err == nil || !strings.Contains(err.Error(), f.Nodes[2].Addr+":8890 does not answer") {
		f.t.Errorf("a cluster is begun while n3 is away: %v", err)
	}
	f.start(f.Nodes[2])
	f.init(f.Nodes[0], false)
	f.t.Logf("three nodes %s after the cluster began", f.whole())
	f.until("the jobs", f.WaitForJobs)
	f.history.Seen = time.Now()
	for _, n := range f.Nodes[1:] {
		if _, err := f.asks[n].InitCluster(f.t.Context()); err == nil {
			f.t.Errorf("a second cluster begins on %s", n.Name)
		}
	}
}

// leaderDies kills the leader while the name server is away, and starts it again.
func (f *named) leaderDies() {
	f.t.Helper()
	leader, from := f.leader(), time.Now()
	f.names.Away(true)
	f.stop(syscall.SIGKILL, leader)
	f.until("another leader", func(ctx context.Context) error {
		_, err := f.Leader(ctx)
		return err
	})
	f.t.Logf("another leader %s after the death of %s, without a name server", time.Since(from), leader.Name)
	f.start(leader)
	f.t.Logf("it works again %s after its start", f.whole())
	f.history.Down(from, time.Now())
}

// allMove gives all nodes new addresses while the name server is away.
func (f *named) allMove() {
	f.t.Helper()
	from := time.Now()
	f.stop(syscall.SIGTERM, f.Nodes...)
	for i, n := range f.Nodes {
		n.Addr = fmt.Sprintf("10.98.1.%d", i+1)
		if err := f.net.Move(f.hosts[i], n.Addr); err != nil {
			f.t.Fatal(err)
		}
	}
	f.start(f.Nodes...)
	f.until("all to say that they have moved", func(ctx context.Context) error {
		var all errgroup.Group
		for _, n := range f.Nodes[f.advertise:] { // the others have their address for what it was: a name
			all.Go(func() error { return f.told(ctx, n, "it has moved, or its data directory is a copy") })
		}
		return all.Wait()
	})
	f.t.Logf("all say so after %s", time.Since(from))
	f.register()
	f.names.Away(false)
	f.t.Logf("all work at their new addresses %s after the name server was back", f.whole())
	f.history.Down(from, time.Now())
}

// judge holds what is recorded to what commands did.
func (f *named) judge(op *rig.Operator) {
	f.t.Helper()
	end, err := op.Finish(f.t.Context(), time.Minute)
	if err != nil {
		f.t.Fatal(err)
	}
	e, err := f.Collect(f.t.Context(), f.history, end)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Log(e.Size())
	for _, v := range rig.Check(e) {
		f.t.Error(v.Say())
	}
	if err := f.StopAll(); err != nil {
		f.t.Error(err)
	}
	for _, v := range f.Complaints() {
		f.t.Error(v.Say())
	}
}
