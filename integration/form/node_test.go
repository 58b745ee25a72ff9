//go:build system

package form

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	_ "github.com/syscollective/saltpeter/app" // so that results are not cached over a change of the programs
	"github.com/syscollective/saltpeter/integration/rig"
	_ "github.com/syscollective/saltpeter/wrapper" // as above
)

const jobs = `
tick:
  schedule: '* * * * * *'
  targets: m1
  command: 'echo "tick $SP_JOB_INSTANCE"'
  allow_overlap: 'i know what i am doing!'
long:
  schedule: '0 0 1 1 *'
  targets: m2,m3
  target_type: list
  command: 'for i in $(seq 1 80); do echo "line $i of $SP_MACHINE_ID"; sleep 0.1; done'
`

// formed is a cluster with the nodes that were started, by number from 1 on.
type formed struct {
	*rig.Cluster
	t     *testing.T
	dir   string
	nodes map[int]*node
	keys  map[int]string // files of nodes that have one of their own
}

// node is a process and what asks it.
type node struct {
	*client.Client
	proc *rig.Node
}

// TestMain lets several clusters run side by side, whatever the number of cores: most of their time they wait.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	dir, err := os.MkdirTemp("", "sp-form-bin.")
	if err != nil {
		panic(err)
	}
	built = sync.OnceValues(func() (rig.Binaries, error) { return rig.Build(dir, "") })
	older = sync.OnceValues(func() (string, error) { return buildOlder(dir) })
	code := m.Run()
	if err := os.RemoveAll(dir); err != nil {
		panic(err)
	}
	os.Exit(code)
}

// built gives the programs, which are built once for all tests.
var built func() (rig.Binaries, error)

// newRig lays out key and configuration. The test runs beside others, each on addresses of its own. Paths of unix sockets are short, so the
// directory is not t.TempDir's; it stays if the test fails.
func newRig(t *testing.T) *formed {
	t.Helper()
	t.Parallel()
	dir, err := os.MkdirTemp("", "sp-form.")
	if err != nil {
		t.Fatal(err)
	}
	bin, err := built()
	if err != nil {
		t.Fatal(err)
	}
	c, err := rig.NewCluster(dir, bin, 4, nil, jobs)
	if err == nil {
		err = os.WriteFile(dir+"/node.yaml", []byte("{}\n"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	r := &formed{Cluster: c, t: t, dir: dir, nodes: map[int]*node{}, keys: map[int]string{}}
	t.Cleanup(r.end)
	return r
}

// addJob adds to the configuration before nodes are started.
func (r *formed) addJob(text string) {
	r.t.Helper()
	if err := os.WriteFile(r.dir+"/config/more.yaml", []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

func (r *formed) addr(i int) string   { return r.Nodes[i-1].Addr + ":8890" }
func (r *formed) data(i int) string   { return r.Nodes[i-1].Dir + "/data" }
func (r *formed) logDir(i int) string { return r.Nodes[i-1].Dir + "/log" }

// start starts node i with the join addresses given, if any.
func (r *formed) start(i int, join ...string) {
	r.t.Helper()
	n := &node{proc: r.Nodes[i-1]}
	n.proc.Args = []string{"--node-file", r.dir + "/node.yaml", "--key-file", cmp.Or(r.keys[i], r.dir+"/key")}
	if len(join) > 0 {
		n.proc.Args = append(n.proc.Args, "--join", strings.Join(join, ","))
	}
	var err error
	if n.Client, err = client.New(client.Config{Addrs: []client.Addr{{Socket: fmt.Sprintf("%s/n%d.sock", r.dir, i)}}}); err != nil {
		r.t.Fatal(err)
	}
	if err := n.proc.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.nodes[i] = n
}

// begin makes the first node the first of a cluster, as soon as it answers.
func (r *formed) begin() {
	r.t.Helper()
	r.until("init", func(ctx context.Context) (bool, error) {
		_, err := r.nodes[1].InitCluster(ctx)
		return err == nil, err
	})
}

// stop ends node i with a signal and waits for its end.
func (r *formed) stop(i int, s syscall.Signal) {
	r.t.Helper()
	n := r.nodes[i]
	delete(r.nodes, i)
	n.Close()
	if err := n.proc.End(s, patience); err != nil {
		r.t.Error(err, n.proc.End(syscall.SIGKILL, 10*time.Second))
	}
	if code := n.proc.Proc.ProcessState.ExitCode(); s == syscall.SIGTERM && code != 0 {
		r.t.Errorf("n%d ended with %d", i, code)
	}
}

func (r *formed) end() {
	for i := range r.nodes {
		r.stop(i, syscall.SIGTERM)
	}
	r.Kill() // wrappers that still have something to tell to nodes that are gone
	if r.t.Failed() {
		for i := 1; i <= 3; i++ {
			text, _ := os.ReadFile(fmt.Sprintf("%s/n%d.log", r.dir, i))
			r.t.Logf("log of n%d:\n%s", i, text[max(0, len(text)-6000):])
		}
		r.t.Logf("data is kept in %s", r.dir)
		return
	}
	if err := os.RemoveAll(r.dir); err != nil {
		r.t.Error(err)
	}
}

// patience is how long is waited for anything: other clusters use the machine, too.
const patience = 2 * time.Minute

// until asks until it is true.
func (r *formed) until(what string, ask func(ctx context.Context) (bool, error)) {
	r.t.Helper()
	var err error
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Second)
		var ok bool
		ok, err = ask(ctx)
		cancel()
		if ok {
			return
		}
	}
	r.t.Fatalf("%s: not in %s, last: %v", what, patience, err)
}

// healthy waits until node i sees three voters and a leader, and gives the leader.
func (r *formed) healthy(i int) (leader int) {
	r.t.Helper()
	var last api.Cluster
	r.until("three voters and a leader", func(ctx context.Context) (bool, error) {
		got, err := r.nodes[i].Cluster(ctx)
		last = got.Value
		return err == nil && last.Healthy && last.Voters == 3 && last.CanLose == 1 && strings.HasPrefix(last.Leader, "n"), err // a node that has just started knows no names
	})
	if _, err := fmt.Sscanf(last.Leader, "n%d", &leader); err != nil {
		r.t.Fatalf("leader %q", last.Leader)
	}
	return leader
}
