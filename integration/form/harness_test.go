//go:build system

package form

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	_ "github.com/syscollective/saltpeter/app" // invalidates cached test results when the programs change
	"github.com/syscollective/saltpeter/integration/rig"
	_ "github.com/syscollective/saltpeter/wrapper" // likewise
)

// longCommand prints 80 lines, the last only after releaseLongRuns. DIR represents the cluster's directory.
const longCommand = `for i in $(seq 1 79); do echo "line $i of $SP_MACHINE_ID"; ` +
	`[ -e DIR/release ] || sleep 0.1; done; until [ -e DIR/release ]; do sleep 0.2; done; ` +
	`echo "line 80 of $SP_MACHINE_ID"`

const baseJobsYAML = `
tick:
  schedule: '* * * * * *'
  targets: m1
  command: 'echo "tick $SP_JOB_INSTANCE"'
  allow_overlap: 'i know what i am doing!'
long:
  schedule: '0 0 1 1 *'
  targets: m2,m3
  target_type: list
  command: '` + longCommand + `'
`

// testCluster is a rig.Cluster with an API client for each running node. Its methods number the nodes from 1.
type testCluster struct {
	*rig.Cluster
	t        *testing.T
	dir      string
	nodes    map[int]*testNode
	keyFiles map[int]string // paths, for the nodes that have their own key file
	// raftMultiplier applies to the nodes that start later. Zero means the default.
	raftMultiplier int
}

// testNode is a node's process together with an API client for it.
type testNode struct {
	*client.Client
	process *rig.Node
}

// TestMain raises the parallelism regardless of the number of cores, because the clusters spend most of their time
// waiting.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	dir, err := os.MkdirTemp("", "sp-form-bin.")
	if err != nil {
		panic(err)
	}
	buildBinaries = sync.OnceValues(func() (rig.Binaries, error) { return rig.Build(dir, "") })
	code := m.Run()
	if err := os.RemoveAll(dir); err != nil {
		panic(err)
	}
	os.Exit(code)
}

// buildBinaries returns the programs under test. They are built once for all tests.
var buildBinaries func() (rig.Binaries, error)

// newTestCluster creates the key and configuration for up to four nodes, but starts none. It marks the test as
// parallel, which is safe because each cluster has its own addresses. The directory is kept if the test fails. It does
// not come from t.TempDir, whose paths are too long for Unix sockets.
func newTestCluster(t *testing.T) *testCluster {
	t.Helper()
	return newTestClusterWithSettings(t, rig.GenerousTimeouts)
}

// newTestClusterWithSettings is newTestCluster with other lines of saltpeter_config.
func newTestClusterWithSettings(t *testing.T, settings string) *testCluster {
	t.Helper()
	t.Parallel()
	dir, err := os.MkdirTemp("", "sp-form.")
	if err != nil {
		t.Fatal(err)
	}
	bin, err := buildBinaries()
	if err != nil {
		t.Fatal(err)
	}
	c, err := rig.NewCluster(dir, bin, 4, nil, settings+strings.ReplaceAll(baseJobsYAML, "DIR", dir))
	if err == nil {
		err = os.WriteFile(dir+"/node.yaml", []byte("{}\n"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	tc := &testCluster{Cluster: c, t: t, dir: dir, nodes: map[int]*testNode{}, keyFiles: map[int]string{}}
	t.Cleanup(tc.cleanup)
	return tc
}

// writeExtraConfig writes text to an additional configuration file, replacing the text of any earlier call.
func (tc *testCluster) writeExtraConfig(text string) {
	tc.t.Helper()
	err := os.WriteFile(tc.dir+"/more.new", []byte(text), 0o600)
	if err == nil {
		err = os.Rename(tc.dir+"/more.new", tc.dir+"/config/more.yaml") // a node must not read half of it
	}
	if err != nil {
		tc.t.Fatal(err)
	}
}

// releaseLongRuns lets the commands of the job "long" end.
func (tc *testCluster) releaseLongRuns() {
	tc.t.Helper()
	if err := os.WriteFile(tc.dir+"/release", nil, 0o600); err != nil {
		tc.t.Fatal(err)
	}
}

// useLongTimeouts gives the nodes that start from now on ten times as long to answer each other. It is for steps that
// can't be repeated after an election or a late answer.
func (tc *testCluster) useLongTimeouts() { tc.raftMultiplier = 10 }

func (tc *testCluster) addr(i int) string    { return tc.Nodes[i-1].Addr + ":8890" }
func (tc *testCluster) dataDir(i int) string { return tc.Nodes[i-1].Dir + "/data" }
func (tc *testCluster) logDir(i int) string  { return tc.Nodes[i-1].Dir + "/log" }

// startNode starts node i with the given join addresses, if any.
func (tc *testCluster) startNode(i int, join ...string) {
	tc.t.Helper()
	n := &testNode{process: tc.Nodes[i-1]}
	n.process.Args = []string{"--node-file", tc.dir + "/node.yaml", "--key-file", cmp.Or(tc.keyFiles[i], tc.dir+"/key")}
	if len(join) > 0 {
		n.process.Args = append(n.process.Args, "--join", strings.Join(join, ","))
	}
	if tc.raftMultiplier > 0 {
		n.process.Args = append(n.process.Args, "--raft-multiplier", strconv.Itoa(tc.raftMultiplier))
	}
	socket := fmt.Sprintf("%s/n%d.sock", tc.dir, i)
	var err error
	n.Client, err = client.New(client.Config{Addrs: []client.Addr{{Socket: socket}}})
	if err != nil {
		tc.t.Fatal(err)
	}
	if err := n.process.Start(); err != nil {
		tc.t.Fatal(err)
	}
	tc.nodes[i] = n
}

// initCluster initializes the cluster on node 1, retrying until the node responds.
func (tc *testCluster) initCluster() (begun api.ClusterBegun) {
	tc.t.Helper()
	tc.waitFor("init", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[1].InitCluster(ctx)
		begun = got.Value
		return err == nil, err
	})
	return begun
}

// stopNode sends sig to node i and waits for it to exit.
func (tc *testCluster) stopNode(i int, sig syscall.Signal) {
	tc.t.Helper()
	n := tc.nodes[i]
	delete(tc.nodes, i)
	n.Close()
	if err := n.process.Stop(sig); err != nil {
		tc.t.Error(err, n.process.Stop(syscall.SIGKILL))
	}
	if code := n.process.Proc.ProcessState.ExitCode(); sig == syscall.SIGTERM && code != 0 {
		tc.t.Errorf("n%d exited with %d after SIGTERM, want 0", i, code)
	}
}

// waitForExit waits until node i has exited by itself, and returns its exit code.
func (tc *testCluster) waitForExit(i int) (code int) {
	tc.t.Helper()
	n := tc.nodes[i]
	if err := n.process.WaitForExit(); err != nil {
		tc.t.Fatal(err)
	}
	delete(tc.nodes, i)
	n.Close()
	return n.process.Proc.ProcessState.ExitCode()
}

func (tc *testCluster) cleanup() {
	for i := range tc.nodes {
		tc.stopNode(i, syscall.SIGTERM)
	}
	tc.Kill() // kills wrappers that are still trying to report to the stopped nodes
	if tc.t.Failed() {
		for i := 1; i <= 3; i++ {
			text := tc.Nodes[i-1].Log()
			tc.t.Logf("log of n%d:\n%s", i, text[max(0, len(text)-6000):])
		}
		tc.t.Logf("data is kept in %s", tc.dir)
		return
	}
	if err := os.RemoveAll(tc.dir); err != nil {
		tc.t.Error(err)
	}
}

// waitFor calls check until it returns true. If that never happens, it fails the test with the last error.
func (tc *testCluster) waitFor(description string, check func(ctx context.Context) (bool, error)) {
	tc.t.Helper()
	ctx := tc.t.Context()
	err := rig.Await(ctx, description, func() error {
		isDone, err := check(ctx)
		if isDone {
			return nil
		}
		return cmp.Or(err, errors.New("not yet"))
	})
	if err != nil {
		tc.t.Fatal(err)
	}
}

// waitHealthy waits until node i reports three healthy voters and a leader, and returns the leader's number.
func (tc *testCluster) waitHealthy(i int) (leader int) {
	tc.t.Helper()
	var last api.Cluster
	tc.waitFor("three voters and a leader", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[i].Cluster(ctx)
		last = got.Value
		// A node that has just started does not know the leader's name yet.
		knowsLeaderName := strings.HasPrefix(last.Leader, "n")
		isHealthy := err == nil && last.Healthy && last.Voters == 3 && last.CanLose == 1
		return isHealthy && knowsLeaderName, cmp.Or(err, fmt.Errorf("n%d sees %+v", i, last))
	})
	if _, err := fmt.Sscanf(last.Leader, "n%d", &leader); err != nil {
		tc.t.Fatalf("leader = %q, want a name like n1", last.Leader)
	}
	return leader
}
