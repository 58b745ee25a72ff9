package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/integration/hosts"
	"github.com/syscollective/saltpeter/integration/rig"
)

// stressTest holds the state of one stress test.
type stressTest struct {
	opts            options
	startedAt       time.Time
	cluster         *rig.Cluster
	history         *rig.History
	operator        *rig.Operator // uses the cluster throughout the test
	longRunOperator *rig.Operator // starts the runs that should end during elections
	hosts           []*host
	rand            *rand.Rand // for choices that are not in the plan, such as delays
	traceCount      int
}

// newStressTest creates the cluster's files. It does not start any process.
func newStressTest(opts options, bin rig.Binaries) (*stressTest, error) {
	settings := ""
	if opts.isHostBusy {
		settings = rig.GenerousTimeouts
	}
	cluster, err := rig.NewCluster(opts.dir, bin, 3, workload(opts.jobsPerSecond), settings)
	if err != nil {
		return nil, err
	}
	cluster.MachineCount = machineCount(opts.jobsPerSecond)
	t := &stressTest{
		opts:      opts,
		startedAt: time.Now(),
		cluster:   cluster,
		history:   rig.NewHistory(),
		rand:      rand.New(rand.NewPCG(opts.seed, 4)),
	}
	t.operator = &rig.Operator{Cluster: cluster, History: t.history, KeyPrefix: "k"}
	t.longRunOperator = &rig.Operator{Cluster: cluster, History: t.history, KeyPrefix: "l"}
	cluster.Wrapper = filepath.Join(opts.dir, "wrapper.sh")
	if err := os.WriteFile(cluster.Wrapper, []byte(wrapperShimScript(bin.Wrapper)), 0o755); err != nil {
		return nil, err
	}
	return t, cluster.WriteConfig()
}

func (t *stressTest) logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%s %s\n", time.Now().Format("15:04:05"), fmt.Sprintf(format, args...))
}

// run starts the cluster, injects faults and checks the results.
func (t *stressTest) run(ctx context.Context) ([]*faultResult, error) {
	if err := t.startCluster(ctx); err != nil {
		return nil, fmt.Errorf("%w%s", err, t.cluster.LogTails())
	}
	t.history.JobsActiveAt = time.Now()
	operatorCtx, stopOperator := context.WithCancel(ctx)
	defer stopOperator()
	var group errgroup.Group
	group.Go(func() error { return t.operator.RunActions(operatorCtx) })
	results, faultErr := t.runFaults(ctx)
	stopOperator()
	err := errors.Join(faultErr, group.Wait(), ctx.Err())
	if err == nil {
		err = t.drainAndCheck(ctx, results)
	}
	if err != nil {
		return nil, fmt.Errorf("%w%s", err, t.cluster.LogTails())
	}
	return results, nil
}

// startCluster creates the networks and disks, starts the nodes and initializes the cluster on the first node.
func (t *stressTest) startCluster(ctx context.Context) error {
	if err := createBridge(); err != nil {
		return err
	}
	for i, n := range t.cluster.Nodes {
		n.Addr, n.HasOwnConfig = nodeAddress(i), true
	}
	if err := t.cluster.WriteConfig(); err != nil {
		return err
	}
	for i, n := range t.cluster.Nodes {
		h := &host{Node: n}
		t.hosts = append(t.hosts, h)
		ns, err := hosts.NewNamespace()
		if err != nil {
			return err
		}
		h.net = &network{ns}
		if err = h.net.connect(i, n.Addr); err != nil {
			return err
		}
		size := int64(1<<30) + int64(t.opts.seconds)<<20
		if h.disk, err = newDisk(filepath.Join(t.opts.dir, n.Name+".ext4"), n.Dir, size); err != nil {
			return err
		}
		n.ExecPrefix, n.Args = h.net.CommandPrefix(), t.cluster.JoinArgs()
		if err = n.Start(); err != nil {
			return err
		}
	}
	return t.cluster.Bootstrap(ctx)
}

// runFaults injects faults one after another, until the time is up and every kind has occurred at least once.
func (t *stressTest) runFaults(ctx context.Context) (results []*faultResult, err error) {
	faultPlan := newPlan(t.opts.seed)
	start := time.Now()
	for len(results) < len(faultKinds) || time.Since(start) < time.Duration(t.opts.seconds)*time.Second {
		result := &faultResult{fault: faultPlan.next()}
		results = append(results, result)
		if err := t.runFault(ctx, result); err != nil {
			return results, fmt.Errorf("%s of a %s: %w", result.kind, result.victimRole(), err)
		}
		result.injected = true
		t.logf("%-20s %-8s %s for %4.1f s, all well after %4.1f s", result.kind, result.victimRole(), result.node,
			result.duration.Seconds(), result.to.Sub(result.from).Seconds())
	}
	return results, nil
}

// runFault injects one fault and waits until all three nodes are healthy again.
func (t *stressTest) runFault(ctx context.Context, result *faultResult) error {
	time.Sleep(time.Duration(200+t.rand.IntN(800)) * time.Millisecond)
	if result.onLeader {
		if err := t.startLongRuns(ctx); err != nil {
			return err
		}
	}
	var err error
	if result.term, err = t.cluster.Term(ctx); err != nil {
		return err
	}
	h, err := t.chooseVictim(ctx, result.fault)
	if err != nil {
		return err
	}
	if err := t.cluster.ReleaseCommands(jobWait); err != nil {
		return err
	}
	result.node = h.Name
	result.from = time.Now()
	if err := t.injectFault(ctx, result, h); err != nil {
		return err
	}
	err = rig.WaitFor(ctx, t.opts.timeLimit(time.Minute), "three working nodes",
		func() error { return t.checkRecovered(ctx, result) })
	result.to = time.Now()
	t.history.RecordNodeOutage(result.from, result.to)
	return err
}

// checkRecovered restarts any node that has exited, and returns an error unless the cluster is healthy. It records each
// exit as a violation, unless the fault allows its victim to exit, which can happen some time later.
func (t *stressTest) checkRecovered(ctx context.Context, result *faultResult) error {
	for _, h := range t.hosts {
		if h.Alive() {
			continue
		}
		result.nodeExited = true
		if h.Name != result.node || !result.mayExit {
			result.addViolation("%s ended by itself: %s", h.Name, h.Proc.ProcessState)
		}
		if err := h.Start(); err != nil {
			return err
		}
	}
	return t.cluster.CheckHealthy(ctx)
}

// startLongRuns starts longRunCount runs of jobWait, and waits until their commands are running.
func (t *stressTest) startLongRuns(ctx context.Context) error {
	if err := os.Remove(filepath.Join(t.cluster.Dir, releaseFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for range longRunCount {
		if _, err := t.longRunOperator.StartManualRun(ctx, jobWait); err != nil {
			return fmt.Errorf("start a long run: %w", err)
		}
	}
	return t.cluster.WaitForRunning(ctx, jobWait, longRunCount, math.MaxInt)
}

// chooseVictim returns the leader or the follower into which f is to be injected.
func (t *stressTest) chooseVictim(ctx context.Context, f fault) (*host, error) {
	leader, err := t.cluster.WaitForLeader(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.Index(t.cluster.Nodes, leader)
	if !f.onLeader {
		i = (i + 1 + f.followerIndex) % len(t.hosts)
	}
	return t.hosts[i], nil
}

// drainAndCheck waits for all runs to finish, runs the checker, stops the nodes, and attributes the violations to the
// faults.
func (t *stressTest) drainAndCheck(ctx context.Context, results []*faultResult) error {
	finalWindow, err := t.operator.Drain(ctx)
	if err != nil {
		return err
	}
	evidence, err := t.cluster.Collect(ctx, t.history, finalWindow)
	if err != nil {
		return err
	}
	violations := rig.Check(evidence)
	reverts, revisions, err := t.cluster.FindRevertedConfigs(ctx)
	if err != nil {
		return err
	}
	violations = append(violations, reverts...)
	t.logf("checked: %s, %d revisions of the files; %d broken promises", evidence.Summary(), revisions, len(violations))
	for _, result := range results {
		if result.onLeader {
			from, to := evidence.LongestPause(result.from.Add(-time.Second), result.to)
			result.longestPause = to.Sub(from)
			result.endedInPause = evidence.CountEnded(jobWait, from, to)
		}
	}
	if err := t.cluster.StopAll(); err != nil {
		violations = append(violations, rig.Violation{Promise: "end", At: time.Now(), Text: err.Error()})
	}
	for _, v := range t.cluster.LogErrors() {
		if !isExpectedLogError(results, v) {
			violations = append(violations, v)
		}
	}
	attributeViolations(results, violations)
	return nil
}

// cleanup kills all processes and removes the disks and networks, even if the setup was incomplete.
func (t *stressTest) cleanup() {
	for _, h := range t.hosts {
		if h.disk != nil {
			h.disk.thaw()
		}
	}
	t.cluster.Kill()
	for _, h := range t.hosts {
		if h.disk != nil {
			h.disk.unmount()
		}
		if h.net != nil {
			h.net.Close()
		}
	}
}
