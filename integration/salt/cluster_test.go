//go:build system

package salt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// numMinions is the number of real minions. Their IDs are m1 to m6, the machine names that rig.Check expects.
const numMinions = 6

// testEnv is a cluster of three nodes on real Salt. Node n1 runs on the host of master m1, n2 on the host of master m2,
// and n3 has no local master. If salt-api is enabled, no node has a local master and all of them use the API.
type testEnv struct {
	t         *testing.T
	salt      *saltrig.Rig
	cluster   *rig.Cluster
	history   *rig.History
	operator  *rig.Operator
	ctx       context.Context //nolint:containedctx // lives as long as the test
	startTime time.Time
}

// longPingTimeout is for allTargetTypeJobs. Their first launches reach six minions at once, which may share two cores.
// The minions then need up to half a minute for their backlog, and would count as down with the default timeout.
const longPingTimeout = "  ping_timeout: 45s\n"

// allTargetTypeJobs returns one job for each target type, plus a frequent, a long, a batched and a manual job. Each
// job's Machines field is the number of minions that it matches.
func allTargetTypeJobs() []*rig.Job {
	jobs := []*rig.Job{
		{Name: "glob", TargetType: "glob", Targets: "m*", Machines: 6},
		{Name: "pcre", TargetType: "pcre", Targets: "m[1-4]", Machines: 4},
		{Name: "list", TargetType: "list", Targets: "m2,m5", Machines: 2},
		{Name: "grain", TargetType: "grain", Targets: "role:web", Machines: 3},
		{Name: "grain_pcre", TargetType: "grain_pcre", Targets: "n:[1-2]$", Machines: 2},
		{Name: "pillar", TargetType: "pillar", Targets: "tier:front", Machines: 3},
		{Name: "pillar_pcre", TargetType: "pillar_pcre", Targets: "rigid:m[3-4]", Machines: 2},
		{Name: "nodegroup", TargetType: "nodegroup", Targets: "first", Machines: 2},
		{Name: "compound", TargetType: "compound", Targets: "G@role:web and not m1 or L@m6", Machines: 3},
		{Name: "ipcidr", TargetType: "ipcidr", Targets: "127.0.0.0/8", Machines: 6},
	}
	for _, j := range jobs {
		j.Every = 15
		j.OutputBytes = 2000
		j.Seconds = 0.3
	}
	return append(jobs,
		&rig.Job{Name: "steady", Targets: "m1", Machines: 1, Every: 2, OutputBytes: 500},
		&rig.Job{Name: "long", Targets: "m4,m5", Machines: 2, Every: 20, OutputBytes: 20_000, Seconds: 12, ExitCode: 3},
		&rig.Job{
			Name:        "batches",
			TargetType:  "glob",
			Targets:     "m[123]",
			Machines:    3,
			Every:       30,
			OutputBytes: 100,
			BatchSize:   1,
		},
		&rig.Job{Name: rig.JobManual, Targets: "m1,m6", Machines: 2, OutputBytes: 300},
	)
}

// newTestEnv starts Salt and a cluster that runs jobs. The options can change how Salt is set up.
func newTestEnv(t *testing.T, jobs []*rig.Job, options ...func(*saltrig.Options)) *testEnv {
	t.Helper()
	return newTestEnvWithSettings(t, "", jobs, options...)
}

// newTestEnvWithSettings is like newTestEnv, but adds lines to saltpeter_config.
func newTestEnvWithSettings(
	t *testing.T, settings string, jobs []*rig.Job, options ...func(*saltrig.Options),
) *testEnv {
	t.Helper()
	ids := make([]string, numMinions)
	for i := range ids {
		ids[i] = fmt.Sprintf("m%d", i+1)
	}
	saltOptions := saltrig.Options{Masters: 2, Minions: numMinions, IDs: ids}
	for _, apply := range options {
		apply(&saltOptions)
	}
	return startCluster(t, saltrig.Start(t, saltOptions), settings, jobs, linkPrograms)
}

// startCluster starts three nodes on a running Salt, with the programs that install puts into a directory.
func startCluster(
	t *testing.T, salt *saltrig.Rig, settings string, jobs []*rig.Job, install func(dir string) (rig.Binaries, error),
) *testEnv {
	t.Helper()
	env := &testEnv{t: t, salt: salt, history: rig.NewHistory()}
	dir, err := os.MkdirTemp("", "sp-salt")
	env.must(err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("files are kept in %s", dir)
			return
		}
		_ = os.RemoveAll(dir)
	})
	binDir := filepath.Join(dir, "bin")
	env.must(os.MkdirAll(binDir, 0o755))
	bin, err := install(binDir)
	env.must(err)
	env.cluster, err = rig.NewCluster(dir, bin, 3, jobs, settings)
	env.must(err)
	env.cluster.MachineCount, env.cluster.UseSalt = numMinions, true
	env.must(env.cluster.WriteConfig())
	if salt.Masters[0].API != "" {
		env.must(env.writeSaltAPIConfig())
	}
	t.Cleanup(env.cluster.Kill)
	var cancel context.CancelFunc
	env.ctx, cancel = context.WithTimeout(context.Background(), 30*time.Minute)
	t.Cleanup(cancel)
	for i, node := range env.cluster.Nodes {
		node.Args = append(env.cluster.JoinArgs(), saltArgs(env.cluster, env.salt, i)...)
		env.must(node.Start())
	}
	env.operator = &rig.Operator{Cluster: env.cluster, History: env.history, KeyPrefix: "salt", NoMaintenance: true}
	env.must(env.cluster.Bootstrap(env.ctx))
	env.history.JobsActiveAt = time.Now()
	env.waitForMasters()
	env.startTime = time.Now()
	return env
}

// waitForMasters waits until the nodes have reached every master. A bridge needs a while to load Salt on a busy host.
func (e *testEnv) waitForMasters() {
	e.t.Helper()
	e.must(rig.Await(e.ctx, "the masters to respond", func() error {
		var status api.Status
		if err := e.cluster.Get(e.ctx, "/status", &status); err != nil {
			return err
		}
		// A master whose keys can't be counted has a note instead.
		isUnready := func(m api.SaltMaster) bool { return m.Problem != "" || (m.Minions == 0 && m.Notes == "") }
		masters := status.Launcher.Masters
		if len(masters) < len(e.salt.Masters) || slices.ContainsFunc(masters, isUnready) {
			return fmt.Errorf("their status is %+v", masters)
		}
		return nil
	}))
}

// saltArgs returns the Salt flags for node i. The node uses master i as its local master if that master exists and has
// no salt-api. Otherwise the node has no local master. All nodes share the only master of a large fleet.
func saltArgs(c *rig.Cluster, r *saltrig.Rig, i int) []string {
	if len(r.Masters) == 1 && len(r.Minions) > numMinions {
		i = 0
	}
	conf := filepath.Join(c.Dir, "nosalt")
	if i < len(r.Masters) && r.Masters[i].API == "" {
		conf = r.Masters[i].Conf
	}
	return []string{"--salt-config", conf, "--salt-python", r.Python}
}

func (e *testEnv) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

// runPhase calls injectFault unless it is nil, starts a manual run, and then lets the cluster work for duration.
func (e *testEnv) runPhase(name string, duration time.Duration, injectFault func() error) {
	e.t.Helper()
	e.t.Logf("%5.1f s: %s", time.Since(e.startTime).Seconds(), name)
	if injectFault != nil {
		e.must(injectFault())
	}
	_, err := e.operator.StartManualRun(e.ctx, rig.JobManual)
	e.must(err)
	select {
	case <-time.After(duration):
	case <-e.ctx.Done():
		e.t.Fatal(e.ctx.Err())
	}
}

// stopAndVerify ends all runs, compares the machines' execution logs with the replicated state, and stops the nodes.
func (e *testEnv) stopAndVerify() {
	e.t.Helper()
	end, err := e.operator.Drain(e.ctx)
	e.must(err)
	evidence, err := e.cluster.Collect(e.ctx, e.history, end)
	e.must(err)
	e.t.Log(evidence.Summary())
	for _, violation := range rig.Check(evidence) {
		e.t.Error(violation.Summary())
	}
	e.must(e.cluster.StopAll())
}

func (e *testEnv) leader() *rig.Node {
	e.t.Helper()
	n, err := e.cluster.WaitForLeader(e.ctx)
	e.must(err)
	return n
}

// killAndRestart kills a node, starts it again after downtime, and waits until all nodes are healthy.
func (e *testEnv) killAndRestart(n *rig.Node, downtime time.Duration) error {
	from := time.Now()
	if err := n.Stop(syscall.SIGKILL); err != nil {
		return err
	}
	time.Sleep(downtime)
	if err := n.Start(); err != nil {
		return err
	}
	err := e.cluster.WaitHealthy(e.ctx)
	e.history.RecordNodeOutage(from, time.Now())
	return err
}

// publishInFlightPattern matches the metric of a master that has a publish in flight, and captures its master label.
var publishInFlightPattern = regexp.MustCompile(
	`(?m)^saltpeter_saltclient_in_flight{kind="publish",master="([^"]*)"} [1-9]`)

// injectDuringPublish calls injectFault on a master as soon as the leader has a publish in flight there, and returns
// that master's name. Standby wrappers need no publish, so if standby is set, it calls injectFault on m1 at once.
//
// The leader's metrics label a local master with the master's own name, and any other master with the name of the node
// on its host. Both names end in the master's number.
func (e *testEnv) injectDuringPublish(standby bool, injectFault func(names ...string) error) (master string) {
	e.t.Helper()
	if standby {
		e.must(injectFault("m1"))
		return "m1"
	}
	leader := e.leader()
	for e.ctx.Err() == nil {
		resp, err := http.Get("http://" + leader.Addr + ":8888/metrics")
		e.must(err)
		metrics, err := io.ReadAll(resp.Body)
		e.must(errors.Join(err, resp.Body.Close()))
		if match := publishInFlightPattern.FindSubmatch(metrics); match != nil {
			master = "m" + string(match[1][len(match[1])-1:])
			e.must(injectFault(master))
			return master
		}
		time.Sleep(time.Millisecond)
	}
	e.t.Fatal("no publish was seen in flight")
	return ""
}

// signalBridges sends sig to the bridge process of every node that has a local master.
func (e *testEnv) signalBridges(sig syscall.Signal) error {
	for i := range e.salt.Masters {
		node := e.cluster.Nodes[i]
		childLists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", node.Pid()))
		if err != nil {
			return err
		}
		found := false
		for _, list := range childLists {
			children, _ := os.ReadFile(list) // the thread may have ended
			for _, pidText := range strings.Fields(string(children)) {
				cmdline, err := os.ReadFile("/proc/" + pidText + "/cmdline")
				if err != nil || !strings.HasPrefix(string(cmdline), e.salt.Python) {
					continue
				}
				child, err := strconv.Atoi(pidText)
				if err = errors.Join(err, syscall.Kill(child, sig)); err != nil {
					return err
				}
				found = true
			}
		}
		if !found {
			return fmt.Errorf("%s has no bridge", node.Name)
		}
	}
	return nil
}

// This test runs every target type on real minions while nodes, masters, bridges and minions fail. Each run's state
// must agree with the machines' execution logs, and no command may be lost or run twice. The test runs once with
// standby wrappers, and once with every launch sent through Salt.
func TestClusterOnSalt(t *testing.T) {
	t.Parallel()
	t.Run("waiting", func(t *testing.T) { testClusterWithFaults(t, true) })
	t.Run("launched", func(t *testing.T) { testClusterWithFaults(t, false) })
}

func testClusterWithFaults(t *testing.T, standby bool) {
	t.Helper()
	t.Parallel()
	env := newTestEnvWithSettings(t, longPingTimeout, allTargetTypeJobs())
	env.setStandbyWrappers(standby)
	env.runPhase("all well", 35*time.Second, nil)
	env.runPhase("the leader is killed", 15*time.Second, func() error {
		return env.killAndRestart(env.leader(), 3*time.Second)
	})
	var master string
	env.runPhase("a master is killed while it publishes", 20*time.Second, func() error {
		master = env.injectDuringPublish(standby, env.salt.Kill)
		return nil
	})
	env.runPhase("the leader is killed, with one master", 15*time.Second, func() error {
		return env.killAndRestart(env.leader(), time.Second)
	})
	env.runPhase("the master is back, one hangs while it publishes", 20*time.Second, func() error {
		if err := env.salt.Start(master); err != nil {
			return err
		}
		time.Sleep(10 * time.Second) // long enough for the minions to reconnect
		master = env.injectDuringPublish(standby, env.salt.Pause)
		return nil
	})
	env.runPhase("it goes on", 15*time.Second, func() error { return env.salt.Resume(master) })
	env.runPhase("the bridges are killed", 10*time.Second, func() error { return env.signalBridges(syscall.SIGKILL) })
	env.runPhase("the bridges hang", 25*time.Second, func() error { return env.signalBridges(syscall.SIGSTOP) })
	env.runPhase("a minion is restarted", 25*time.Second, func() error {
		from := time.Now()
		err := errors.Join(env.salt.Kill("mn01"), env.salt.Start("mn01"))
		env.history.RecordMinionOutage("m1", from, time.Now())
		return err
	})
	env.stopAndVerify()
}

// This is the short test that CI runs. It covers every target type while a leader and a master are killed.
func TestSmokeOnSalt(t *testing.T) {
	t.Parallel()
	jobs := allTargetTypeJobs()
	env := newTestEnvWithSettings(t, smokeTimeouts, jobs)
	frequentJobs := slices.DeleteFunc(slices.Clone(jobs), func(j *rig.Job) bool { return j.Every > 15 })

	env.waitForNextRuns("all well", frequentJobs)
	env.must(env.killAndRestart(env.leader(), 3*time.Second))
	env.waitForNextRuns("the leader was killed", frequentJobs)
	env.must(env.salt.Kill("m1"))
	env.waitForNextRuns("a master was killed", frequentJobs)
	env.waitForRunsAfter(env.history.JobsActiveAt, jobs)

	env.stopAndVerify()
}

// smokeTimeouts lets Salt be slow. No minion is down in the smoke test, so none of these limits has to expire.
const smokeTimeouts = rig.GenerousTimeouts + "  ping_timeout: 5m\n  resolve_retry: 10m\n"

// waitForNextRuns starts a manual run, and waits until each of the jobs has finished a new run.
func (e *testEnv) waitForNextRuns(phase string, jobs []*rig.Job) {
	e.t.Helper()
	from := time.Now()
	e.runPhase(phase, 0, nil)
	e.waitForRunsAfter(from, jobs)
}

// waitForRunsAfter waits until each of the jobs has finished a run that was claimed after from.
func (e *testEnv) waitForRunsAfter(from time.Time, jobs []*rig.Job) {
	e.t.Helper()
	from = from.Truncate(time.Millisecond) // as in the API
	isNewResult := func(run rig.Run) bool { return run.Ended != nil && !run.Claimed.Before(from) }
	for _, job := range jobs {
		e.must(rig.Await(e.ctx, "a run of "+job.Name, func() error {
			runs, err := rig.List[rig.Run](e.ctx, e.cluster, "/jobs/"+job.Name+"/runs")
			if !slices.ContainsFunc(runs, isNewResult) {
				return errors.Join(err, fmt.Errorf("none of its %d runs is new and finished", len(runs)))
			}
			return nil
		}))
	}
}
