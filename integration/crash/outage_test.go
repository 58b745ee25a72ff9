//go:build system

package crash

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// TestOutage kills the only node with SIGKILL while forty commands are running and writing output, and restarts it
// after 30 seconds (or SP_OUTAGE seconds). Half of the commands end during the outage. Every result and every byte of
// output must arrive, and nothing may start twice.
func TestOutage(t *testing.T) {
	t.Parallel()
	runOutageTest(t, 1, envSeconds(t, "SP_OUTAGE", 30))
}

// TestOutageOfAllThreeNodes is like TestOutage, but kills all nodes of a three-node cluster.
func TestOutageOfAllThreeNodes(t *testing.T) {
	t.Parallel()
	runOutageTest(t, 3, envSeconds(t, "SP_OUTAGE", 20))
}

// outageTimeouts keeps the default of lost_after, which the outage of "make outage" must exceed.
const outageTimeouts = "  start_window: 10m\n"

func runOutageTest(t *testing.T, nodeCount, seconds int) {
	t.Helper()
	jobs := []*rig.Job{
		{
			Name:         "ends-within",
			Targets:      rig.MachineNames(1, 20),
			Machines:     20,
			OutputBytes:  300_000,
			Seconds:      float64(seconds) * 0.6,
			UntilFile:    "nodes-down",
			AllowOverlap: true,
		},
		{
			Name:         "goes-on",
			Targets:      rig.MachineNames(21, 40),
			Machines:     20,
			OutputBytes:  300_000,
			Seconds:      float64(seconds) * 1.1,
			UntilFile:    "nodes-up",
			AllowOverlap: true,
		},
		{Name: "scheduled", Every: 10, Targets: "m1", Machines: 1, OutputBytes: 10, AllowOverlap: true, Grace: 20},
	}
	cluster, history := newTestCluster(t, nodeCount, jobs, outageTimeouts)
	cluster.MachineCount = 40
	if err := cluster.WriteConfig(); err != nil {
		t.Fatal(err)
	}
	if err := cluster.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	history.JobsActiveAt = time.Now()
	operator := &rig.Operator{Cluster: cluster, History: history, KeyPrefix: "k"}
	for _, job := range jobs[:2] {
		if id, err := operator.StartManualRun(t.Context(), job.Name); err != nil || id == "" {
			t.Fatalf("start %s: %q, %v", job.Name, id, err)
		}
	}
	for _, job := range jobs[:2] {
		if err := cluster.WaitForRunning(t.Context(), job.Name, 20, 20); err != nil {
			t.Fatal(err)
		}
	}

	from := time.Now()
	for _, n := range cluster.Nodes {
		if err := n.Stop(syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	if err := cluster.ReleaseCommands("ends-within"); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Duration(seconds) * time.Second)
	if err := cluster.WaitForRunning(t.Context(), "ends-within", 0, 0); err != nil {
		t.Fatal(err)
	}
	if err := cluster.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	history.RecordNodeOutage(from, time.Now())
	if err := cluster.ReleaseCommands("goes-on"); err != nil {
		t.Fatal(err)
	}

	evidence := drainAndCheck(t, cluster, history, operator)
	succeeded := 0
	for _, targets := range evidence.Targets {
		if len(targets) < 20 {
			continue
		}
		for _, target := range targets {
			if target.State == "ok" && !target.Presumed {
				succeeded++
			}
		}
	}
	if succeeded != 40 {
		t.Errorf("%d commands succeeded, want 40", succeeded)
	}
}

// TestStoppedWrapperDoesNotExecute stops wrappers between the grant and the start of the command, until the cluster
// records them as lost. When they resume, their grants have expired, so they must not start the command.
// SP_WRAPPER_STOP overrides the length of the stop in seconds, and must be at least 22.
func TestStoppedWrapperDoesNotExecute(t *testing.T) {
	t.Parallel()
	seconds := envSeconds(t, "SP_WRAPPER_STOP", 23)
	// grant.after is omitted, because there the command may start before the reading goroutine stops the process.
	points := []string{"grant.before", "journal.before", "journal.after", "exec.before"}
	jobs := []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1, OutputBytes: 100, AllowOverlap: true}}
	cluster, history := newTestCluster(t, 1, jobs, "  lost_after: 21\n  start_window: 10m\n")
	if err := cluster.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	history.JobsActiveAt = time.Now()
	operator := &rig.Operator{Cluster: cluster, History: history, KeyPrefix: "k"}
	var ids []string
	for i, point := range points {
		if err := writeArmFile(wrapperArmPath(cluster), point+":stop"); err != nil {
			t.Fatal(err)
		}
		id, err := operator.StartManualRun(t.Context(), rig.JobManual)
		if err != nil || id == "" {
			t.Fatalf("start: %q, %v", id, err)
		}
		ids = append(ids, id)
		err = rig.Await(t.Context(), "the wrapper to stop itself", func() error {
			if n := len(readHits(wrapperCrashLogPath(cluster))); n <= i {
				return fmt.Errorf("%d hits", n)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	stoppedAt := time.Now()
	for _, id := range ids {
		waitForTargetState(t, cluster, id, "lost")
	}
	time.Sleep(time.Until(stoppedAt.Add(time.Duration(seconds) * time.Second)))
	for _, stopped := range readHits(wrapperCrashLogPath(cluster)) {
		if err := resumeStopped(t.Context(), stopped.pid); err != nil {
			t.Fatal(err)
		}
	}
	// Each wrapper reports that it never started the command, and this replaces the assumed result.
	for _, id := range ids {
		waitForTargetState(t, cluster, id, "not-started")
	}
	if err := rig.Await(t.Context(), "the wrappers to end", cluster.CheckOnlyNodesRunning); err != nil {
		t.Error(err)
	}
	if executions, err := rig.ReadExecutions(cluster.ExecutionLogDir()); err != nil || len(executions) > 0 {
		t.Errorf("executions = %v, %v, want none", executions, err)
	}
}

// waitForTargetState waits until the run's only target has the wanted state.
func waitForTargetState(t *testing.T, c *rig.Cluster, id, want string) {
	t.Helper()
	err := rig.Await(t.Context(), id+" to be "+want, func() error {
		machines, err := rig.List[rig.Target](t.Context(), c, "/runs/"+id+"/machines")
		if err == nil && (len(machines) != 1 || machines[0].State != want) {
			err = fmt.Errorf("machines are %+v", machines)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
