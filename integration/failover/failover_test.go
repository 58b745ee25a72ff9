package failover

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	_ "github.com/syscollective/saltpeter/app" // invalidates the cached test result when the node changes
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"github.com/syscollective/saltpeter/internal/test/vnet"
	_ "github.com/syscollective/saltpeter/wrapper" // invalidates the cached test result when the wrapper changes
)

func TestEveryTickStartsOnceWhenLeaderIsKilled(t *testing.T) {
	ctx := t.Context()
	job := &rig.Job{
		Name: "tick", Every: 1, Targets: "m1", Machines: 1, OutputBytes: 100, UntilFile: "release", AllowOverlap: true,
	}
	cluster := startCluster(t, job)
	history := rig.NewHistory()
	history.JobsActiveAt = time.Now()
	waitForStarts(t, cluster, history.JobsActiveAt, 3)

	// The commands that have started so far end during the election.
	leader, err := cluster.WaitForLeader(ctx)
	must(t, err)
	must(t, leader.Stop(syscall.SIGKILL))
	must(t, cluster.ReleaseCommands(job.Name))
	lastTick := waitForStarts(t, cluster, time.Now(), 3)
	must(t, leader.Start())
	must(t, cluster.WaitHealthy(ctx))

	operator := &rig.Operator{Cluster: cluster, History: history}
	maintenance, err := operator.StartMaintenance(ctx, "all", "")
	must(t, err)
	must(t, cluster.WaitIdle(ctx, await.Limit))
	evidence, err := cluster.Collect(ctx, history, maintenance)
	must(t, err)
	for _, violation := range append(rig.Check(evidence), cluster.LogErrors()...) {
		t.Error(violation.Summary())
	}

	// The checker accepts a tick that didn't start, if a valid reason is recorded. Here every tick must have run.
	starts := startsByTick(t, cluster)
	for tick := history.JobsActiveAt.Unix() + 1; tick <= lastTick; tick++ {
		if starts[tick] != 1 {
			t.Errorf("the command for %s started %d times, want 1", time.Unix(tick, 0), starts[tick])
		}
	}
}

// startCluster builds the binaries, starts three nodes and waits until job is active.
func startCluster(t *testing.T, job *rig.Job) *rig.Cluster {
	t.Helper()
	binaries, err := rig.Build(t.TempDir(), "")
	must(t, err)
	dir, err := os.MkdirTemp("", "sp-failover.") // t.TempDir's name is too long for Unix sockets
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	cluster, err := rig.NewCluster(dir, binaries, 3, []*rig.Job{job}, rig.GenerousTimeouts)
	must(t, err)
	t.Cleanup(func() {
		cluster.Kill()
		if t.Failed() {
			t.Log(cluster.LogTails())
		}
	})
	must(t, os.WriteFile(dir+"/node.yaml", nil, 0o600)) // in place of an installed node's
	cluster.FirstPort = vnet.FindFreePorts(cluster.Nodes[0].Addr, 4)
	for _, node := range cluster.Nodes {
		node.Args = append(cluster.JoinArgs(), "--node-file", dir+"/node.yaml")
		must(t, node.Start())
	}
	must(t, cluster.Bootstrap(t.Context()))
	return cluster
}

// waitForStarts waits until the commands of the first n ticks after since have started. It returns the last of those
// ticks in Unix seconds.
func waitForStarts(t *testing.T, cluster *rig.Cluster, since time.Time, n int64) int64 {
	t.Helper()
	lastTick := since.Unix() + n
	must(t, rig.Await(t.Context(), "commands to start", func() error {
		starts := startsByTick(t, cluster)
		for tick := since.Unix() + 1; tick <= lastTick; tick++ {
			if starts[tick] == 0 {
				return fmt.Errorf("the command for %s has not started", time.Unix(tick, 0))
			}
		}
		return nil
	}))
	return lastTick
}

// startsByTick counts how often each tick's command has started, according to the log that the commands write
// themselves. Ticks are in Unix seconds.
func startsByTick(t *testing.T, cluster *rig.Cluster) map[int64]int {
	t.Helper()
	runs, err := rig.List[rig.Run](t.Context(), cluster, "/runs")
	must(t, err)
	executions, err := rig.ReadExecutions(cluster.ExecutionLogDir())
	must(t, err)
	starts := map[int64]int{}
	for _, run := range runs {
		starts[run.Scheduled.Unix()] += len(executions[rig.TargetKey{Instance: run.ID, Machine: "m1"}])
	}
	return starts
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
