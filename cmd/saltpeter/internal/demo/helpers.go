package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/sample"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// dirVariable is the environment variable from which the helper programs read the path of the demo's directory.
const dirVariable = "SP_DEMO_DIR"

// killLeaderProgram is the name of the command with which a user kills the demo's leader, to watch a failover.
const killLeaderProgram = "kill-leader"

// failoverTimeout is how long kill-leader waits for a new leader.
const failoverTimeout = 30 * time.Second

// IsHelperProgram reports whether arg0, which is os.Args[0], names one of the demo's helper programs: kill-leader or a
// simulated program. The demo creates these programs as links to this executable.
func IsHelperProgram(arg0 string) bool {
	name := filepath.Base(arg0)
	return name == killLeaderProgram || slices.Contains(sample.ProgramNames(), name)
}

// RunHelperProgram runs the demo program that args[0] names: either the "kill-leader" tool or a simulated job command.
// It returns the exit code for the process.
func RunHelperProgram(args []string, out io.Writer) (code int, err error) {
	d := demoDir{os.Getenv(dirVariable)}
	name := filepath.Base(args[0])
	switch {
	case d.dir == "":
		return exitFailed, fmt.Errorf("%s works only in the demo, and %s is not set", name, dirVariable)
	case name != killLeaderProgram:
		return d.runSimulatedProgram(name, args[1:], out)
	case len(args) > 1:
		const usage = "kill-leader takes no arguments: it kills the demo's leader and waits for the next one"
		return exitUsage, errors.New(usage)
	}
	if err := d.killLeader(out); err != nil {
		return exitFailed, err
	}
	return 0, nil
}

// runSimulatedProgram simulates the named program in real time, and returns its exit code. It prints the program's
// output line by line, and changes nothing outside the demo's directory.
func (d demoDir) runSimulatedProgram(name string, args []string, out io.Writer) (code int, err error) {
	text, err := os.ReadFile(d.path(startTimeFile))
	if err != nil {
		return exitFailed, err
	}
	demoStart, err := time.Parse(time.RFC3339, string(text))
	if err != nil {
		return exitFailed, err
	}

	_, cleanedErr := os.Stat(d.path(diskCleanedFile))
	now := time.Now().In(demoStart.Location())
	call := sample.SimulatedProgramCall{
		Program:     name,
		Args:        args,
		Machine:     os.Getenv("SP_MACHINE_ID"),
		Time:        now,
		DemoStart:   demoStart,
		DiskCleaned: cleanedErr == nil,
	}
	result := call.Simulate()

	for i, line := range result.Lines {
		due := now.Add(result.TimeUntilLine(i))
		time.Sleep(time.Until(due))
		fmt.Fprintln(out, line)
	}
	if result.CleansDisk {
		if err := os.WriteFile(d.path(diskCleanedFile), nil, 0o644); err != nil {
			return exitFailed, err
		}
	}
	return result.ExitCode, nil
}

// killLeader kills the leader's process, and prints how long it took another node to take over.
func (d demoDir) killLeader(out io.Writer) error {
	ctx, cancel := context.WithTimeout(context.Background(), failoverTimeout)
	defer cancel()
	nodes, err := d.newClient(allNodes...)
	if err != nil {
		return err
	}
	defer nodes.Close()

	// Find the leader's process by its data directory. Refuse to kill it if the cluster can't lose another node.
	cluster, err := nodes.Cluster(ctx)
	if err != nil {
		return fmt.Errorf("find the leader: %w", err)
	}
	leader := cluster.Value.Leader
	pids := d.findPIDsByPathArgument("/" + leader)
	if cluster.Value.CanLose == 0 || len(pids) == 0 {
		return fmt.Errorf("a node is still down, and two nodes are needed to elect a leader: try again in %s",
			restartDelay)
	}

	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL) // the node may have just exited
	}
	killed := time.Now()
	fmt.Fprintf(out, "Killed the leader %s (kill -9 %d).\n", leader, pids[0])

	// Wait for a new leader.
	for sleep.For(ctx, 50*time.Millisecond) {
		status, err := nodes.Status(ctx)
		newLeader := status.Value.Cluster.Leader
		if err == nil && newLeader != "" && newLeader != leader {
			fmt.Fprintf(out, "%s took over after %.1f s. Running commands were not interrupted.\n"+
				"%s starts again in %.0f seconds. Watch it with: spctl cluster status\n",
				newLeader, time.Since(killed).Seconds(), leader, restartDelay.Seconds())
			return nil
		}
	}
	return fmt.Errorf("no node took over within %s; see: spctl cluster health", failoverTimeout)
}
