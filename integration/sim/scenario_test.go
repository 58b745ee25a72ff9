package sim

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// runScenario runs steps in a synctest bubble, on a new cluster without random faults. It then checks the guarantees.
func runScenario(t *testing.T, numNodes int, jobs []testJob, steps func(t *testing.T, w *world)) {
	t.Helper()
	runScenarioPlan(t, newScenarioPlan(numNodes, jobs), steps)
}

// newScenarioPlan returns a plan with two machines and no faults.
func newScenarioPlan(numNodes int, jobs []testJob) *plan {
	return &plan{
		numNodes:        numNodes,
		machines:        []string{"m1", "m2"},
		jobs:            jobs,
		maxNetworkDelay: 5 * time.Millisecond,
		maxJitter:       time.Millisecond,
		silenceTimeout:  time.Minute,
		timings: cluster.Timings{
			Heartbeat:     time.Second,
			RPC:           2 * time.Second,
			SnapshotLogs:  60,
			SnapshotEvery: 5 * time.Second,
			TrailingLogs:  20,
		},
	}
}

// runScenarioPlan is like runScenario, for a plan that the caller has adjusted.
func runScenarioPlan(t *testing.T, p *plan, steps func(t *testing.T, w *world)) {
	t.Helper()
	t.Parallel()
	dir := memoryTempDir(t)
	keyring, keyFile := newClusterKey(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, p, keyring, keyFile, dir)
		w.startNodes()
		w.waitFor(20*time.Second, "the configuration to be active",
			func() bool { return w.hasCommitted(matchCommand(func(*fsm.ApplyConfig) bool { return true })) })
		if !w.history.failed() {
			steps(t, w)
		}
		if !w.history.failed() && w.quiesce() {
			w.checkAll()
		}
		w.shutdown()
		w.reportResult()
	})
}

func (w *world) hasCommitted(match func(*committedEntry) bool) bool {
	_, ok := w.commits.findIndex(match)
	return ok
}

// manualJob returns a job on machine m1 for scenarios that start their runs manually. It is due only at second 59 of
// each minute.
func manualJob(name string, s commandScript, extra ...string) testJob {
	return testJob{
		name: name, seconds: "59", script: s, extraYAML: append([]string{"targets: m1", "timeout: 0"}, extra...),
	}
}

// startAndWaitForExec starts a manual run of the job and waits until its command starts. It returns nil if that times
// out.
func (w *world) startAndWaitForExec(name string) *execution {
	w.operator.startJobVia(event{kind: "start", choice1: uint64(w.jobIndex(name))}, w.operator.randomRunningNode)
	var found *execution
	w.waitFor(30*time.Second, "the command of "+name, func() bool {
		for _, exec := range w.executionsByTarget() {
			if exec.spec.Job == name {
				found = exec
			}
		}
		return found != nil
	})
	return found
}

func (w *world) jobIndex(name string) int {
	for i, j := range w.plan.jobs {
		if j.name == name {
			return i
		}
	}
	w.t.Fatalf("no job %s", name)
	return 0
}

// latestTarget returns the recorded state of the target in the job's newest run. The job must have a single target.
func (w *world) latestTarget(name string) (latest model.Target, ok bool) {
	for _, target := range w.commits.targetHistories() {
		if target.job == name {
			latest, ok = target.latest, true
		}
	}
	return latest, ok
}

// All nodes lose power for an hour while a command runs. The command must keep running, and its result and all of its
// output must arrive when the nodes are back.
func TestCommandSurvivesHourLongOutage(t *testing.T) {
	long := manualJob("long", commandScript{
		duration: 40 * time.Minute, outputBytes: 200_000, exitCode: 3, onSIGTERM: "exit",
	})
	runScenario(t, 3, []testJob{long}, func(t *testing.T, w *world) {
		if w.startAndWaitForExec("long") == nil {
			return
		}
		w.sleep(time.Minute)
		for _, n := range w.nodes {
			n.kill(false)
		}
		w.sleep(time.Hour)
		for _, n := range w.nodes {
			n.start()
		}
		w.waitFor(time.Minute, "the result", func() bool {
			got, _ := w.latestTarget("long")
			return got.State == model.Failed && got.Code == 3 && got.StoredBytes == 200_000
		})
	})
}

// The launch lists only one node, and that node crashes and stays down. The result must arrive through the other nodes.
func TestWrapperFailsOverToUnlistedNodes(t *testing.T) {
	jobs := []testJob{
		manualJob("long", commandScript{duration: 2 * time.Minute, outputBytes: 5000, onSIGTERM: "exit"}),
	}
	runScenario(t, 3, jobs, func(t *testing.T, w *world) {
		first := w.lastLeader.Load()
		w.onlyLaunchNode.Store(first)
		if w.startAndWaitForExec("long") == nil {
			return
		}
		w.sleep(10 * time.Second) // long enough for a heartbeat or two
		first.kill(false)
		w.waitFor(3*time.Minute, "the result", func() bool {
			got, _ := w.latestTarget("long")
			return got.State == model.OK && got.StoredBytes == 5000 && !got.AssumptionReplaced
		})
		first.start()
	})
}

// Three leaders crash, one after the other, during a run with several batches.
func TestBatchedRunSurvivesLeaderCrashes(t *testing.T) {
	batches := testJob{
		name:      "batches",
		seconds:   "59",
		script:    commandScript{duration: 8 * time.Second, outputBytes: 5000, onSIGTERM: "exit"},
		extraYAML: []string{"targets: 'm*'", "batch_size: 1", "timeout: 0"},
	}
	runScenario(t, 3, []testJob{batches}, func(t *testing.T, w *world) {
		if w.startAndWaitForExec("batches") == nil {
			return
		}
		for range 3 {
			leader := w.lastLeader.Load()
			leader.kill(false)
			w.sleep(4 * time.Second)
			leader.start()
			w.sleep(2 * time.Second)
		}
		w.waitFor(time.Minute, "both machines to be done", func() bool {
			done := 0
			for _, target := range w.commits.targetHistories() {
				if target.latest.State == model.OK && target.latest.StoredBytes == 5000 {
					done++
				}
			}
			return done == 2
		})
	})
}

// A wrapper that is paused for 90 seconds right after its grant must not run the command. When it resumes, its report
// must replace the assumed result.
func TestWrapperPausedAfterGrantDoesNotExecute(t *testing.T) {
	jobs := []testJob{manualJob("late", commandScript{duration: time.Second, onSIGTERM: "exit"})}
	runScenario(t, 3, jobs, func(t *testing.T, w *world) {
		var once atomic.Bool
		pauseOnce := func(p *wrapperProcess) {
			if once.CompareAndSwap(false, true) {
				p.machine.gate.close()
				w.net.Pause(p.machine.name)
			}
		}
		w.onGrant.Store(&pauseOnce)
		w.operator.startJob(event{kind: "start"})
		w.sleep(90 * time.Second)
		if got, ok := w.latestTarget("late"); !ok || got.State != model.Lost || !got.Assumed {
			t.Errorf("target after 90 s = %+v, want presumed lost", got)
		}
		w.net.Resume("m1")
		w.machineByName("m1").gate.open()
		w.waitFor(30*time.Second, "the wrapper's report", func() bool {
			got, _ := w.latestTarget("late")
			return got.State == model.NotStarted && !got.Assumed && got.AssumptionReplaced
		})
		if n := len(w.executionsByTarget()); n != 0 {
			t.Errorf("%d commands were executed, want 0", n)
		}
	})
}

// A command without output is assumed lost while its machine is partitioned. Once its wrapper's heartbeats arrive
// again, it must block overlapping runs again. After the machine reboots, it must block them only until the silence
// timeout expires.
func TestLostTargetReconnectsAndIsLostAgain(t *testing.T) {
	jobs := []testJob{manualJob("again", commandScript{duration: time.Hour, onSIGTERM: "exit"})}
	runScenario(t, 3, jobs, func(t *testing.T, w *world) {
		if w.startAndWaitForExec("again") == nil {
			return
		}
		// Wait until the start of the command is recorded.
		w.sleep(10 * time.Second)
		m := w.machineByName("m1")
		target := func() model.Target { got, _ := w.latestTarget("again"); return got }
		w.forEachNodePath(m, w.net.CutBoth)
		w.waitFor(2*time.Minute, "silence to become an outcome",
			func() bool { return target().State == model.Lost })
		w.net.HealAll()
		if !w.waitFor(time.Minute, "its wrapper to be back", func() bool { return target().Reconnected }) {
			return
		}
		w.operator.startJob(event{kind: "start"})
		if n := w.countRuns("again"); n != 1 {
			t.Errorf("got %d runs while the first may still be running, want 1", n)
		}
		w.sleep(2 * time.Minute)
		if !target().Reconnected {
			t.Error("Back was cleared although the wrapper is still reporting")
		}
		m.reboot(time.Second)
		rebootedAt := time.Now()
		w.waitFor(90*time.Second, "its silence to be noticed", func() bool { return !target().Reconnected })
		if d := time.Since(rebootedAt); d < 50*time.Second || target().State != model.Lost ||
			!target().Assumed {
			t.Errorf("after %s: target = %+v, want presumed lost after at least 50s", d, target())
		}
		w.operator.startJob(event{kind: "start"})
		w.waitFor(30*time.Second, "another run",
			func() bool { return w.countRuns("again") == 2 && target().State == model.Started })
		w.operator.killRun(event{choice2: 1})
	})
}

// The proposal of a manual run is committed, but the proposer gets an "outcome unknown" error. The repeated proposal
// must return the same run.
func TestManualRunStartsOnceAfterUnknownOutcome(t *testing.T) {
	jobs := []testJob{
		manualJob("once", commandScript{duration: time.Second, onSIGTERM: "exit"},
			"allow_overlap: 'i know what i am doing!'"),
	}
	runScenario(t, 1, jobs, func(t *testing.T, w *world) {
		var proposals atomic.Int32
		hideOutcome := func(cmd fsm.Command) error {
			if _, ok := cmd.(*fsm.StartRun); ok && proposals.Add(1) <= 3 {
				return fmt.Errorf("%w: for this test", cluster.ErrUnknown)
			}
			return nil
		}
		w.onPropose.Store(&hideOutcome)
		if w.startAndWaitForExec("once") == nil {
			return
		}
		w.sleep(5 * time.Second)
		if n := w.countRuns("once"); n != 1 || proposals.Load() < 4 {
			t.Errorf("got %d runs after %d proposals, want 1 run after at least 4", n, proposals.Load())
		}
	})
}

// countRuns returns the number of runs of the job in the leader's state.
func (w *world) countRuns(job string) (n int) {
	w.lastLeader.Load().proc.Load().state.View().RunsOfJob(job, 0, func(*model.Run) bool { n++; return true })
	return n
}

// Maintenance from the configuration files is part of the active revision, so it applies under any leader. A leader
// whose own files are outdated must not start anything that the maintenance covers.
func TestFileMaintenanceIsReplicated(t *testing.T) {
	frequent := testJob{
		name:      "every",
		seconds:   "*/3",
		script:    commandScript{duration: time.Second, onSIGTERM: "exit"},
		extraYAML: []string{"targets: m1"},
	}
	runScenario(t, 3, []testJob{frequent}, func(t *testing.T, w *world) {
		leader := w.lastLeader.Load()
		w.files.maintenanceMachine = "m1"
		w.files.writeCurrent(leader)
		active := matchCommand(func(c *fsm.ApplyConfig) bool { return len(c.Maintenance.Machines) == 1 })
		if !w.waitFor(30*time.Second, "the maintenance to be active", func() bool { return w.hasCommitted(active) }) {
			return
		}
		w.sleep(5 * time.Second)
		// Only this node's files contain the maintenance.
		leader.stop()
		before := len(w.executionsByTarget())
		w.sleep(20 * time.Second)
		if n := len(w.executionsByTarget()) - before; n != 0 || w.lastLeader.Load() == leader {
			t.Errorf("%d commands were executed under leader %s, want 0 under a new leader",
				n, w.lastLeader.Load().name)
		}
		leader.start()
	})
}

// Every node must reject a wrapper that tries to resume a run without the grant holder's secret.
func TestResumeRejectsWrongSecret(t *testing.T) {
	jobs := []testJob{
		manualJob("mine", commandScript{duration: 30 * time.Second, outputBytes: 100, onSIGTERM: "exit"}),
	}
	runScenario(t, 3, jobs, func(t *testing.T, w *world) {
		if w.startAndWaitForExec("mine") == nil {
			return
		}
		w.sleep(time.Second)
		target, _ := w.latestTarget("mine")
		for _, n := range w.nodes {
			impostor := &wrapperProcess{machine: w.machineByName("m2"), killed: make(chan struct{})}
			conn, err := dialer{impostor}.Dial(w.ctx, "wss://"+n.addr("8889")+wire.Path)
			if err != nil {
				t.Fatal(err)
			}
			response := resumeWithWrongSecret(t, w.ctx, conn.(*link), target)
			if response.Type != wire.TypeRefused || !response.Final {
				t.Errorf("node %s answered a wrong secret with %+v, want a final refusal", n.name, response)
			}
			conn.Close()
		}
	})
}

// A kill must reach the command immediately, whichever node receives the request. If the machine is partitioned, the
// kill must arrive after it reconnects.
func TestKillReachesCommand(t *testing.T) {
	for _, partitioned := range []bool{false, true} {
		t.Run(fmt.Sprintf("cut off %v", partitioned), func(t *testing.T) {
			jobs := []testJob{manualJob("long", commandScript{duration: time.Hour, onSIGTERM: "exit"})}
			runScenario(t, 3, jobs, func(t *testing.T, w *world) {
				if w.startAndWaitForExec("long") == nil {
					return
				}
				// Maintenance does not affect running commands.
				w.operator.startMaintenance("all", "", client.WindowOptions{})
				m := w.machineByName("m1")
				if partitioned {
					w.forEachNodePath(m, w.net.CutBoth)
					// Force the wrapper to reconnect and resume with its secret.
					w.forEachNodePath(m, w.net.Reset)
				}
				killedAt := time.Now()
				w.operator.killRun(event{choice2: 1})
				if partitioned {
					w.sleep(45 * time.Second)
					w.net.HealAll()
				}
				timeout := 2 * time.Second
				if partitioned {
					// The wrapper tries other nodes only periodically.
					timeout = time.Minute + 30*time.Second
				}
				w.waitFor(timeout+time.Second, "the end of the command", func() bool {
					got, _ := w.latestTarget("long")
					return got.State == model.Killed && got.Code == 143 && !got.Assumed
				})
				for _, exec := range w.executionsByTarget() {
					if d := exec.endedAt.Sub(killedAt); exec.endedBy != "timeout or kill" || d > timeout {
						t.Errorf("the command ended by %s, %s after the kill; want it killed within the timeout",
							exec.endedBy, d)
					}
				}
			})
		})
	}
}

// Even if no gateway is notified of a committed kill, the kill must reach a command without output at its wrapper's
// next heartbeat.
func TestKillWithoutNotificationArrivesWithHeartbeat(t *testing.T) {
	jobs := []testJob{manualJob("quiet", commandScript{duration: time.Hour, onSIGTERM: "exit"})}
	runScenario(t, 3, jobs, func(t *testing.T, w *world) {
		if w.startAndWaitForExec("quiet") == nil {
			return
		}
		w.sleep(time.Minute)
		w.dropKillNotifications.Store(true)
		w.operator.killRun(event{choice2: 1})
		w.waitFor(10*time.Second, "the end of the command", func() bool {
			got, _ := w.latestTarget("quiet")
			return got.State == model.Killed && !got.Assumed
		})
	})
}

// resumeWithWrongSecret sends a resume request with a secret that is not the grant holder's, and returns the response.
func resumeWithWrongSecret(t *testing.T, ctx context.Context, l *link, target model.Target) *wire.Message {
	t.Helper()
	send := func(m *wire.Message) {
		b, err := wire.Encode(m)
		if err == nil {
			err = l.conn.Write(ctx, websocket.MessageText, b)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	send(&wire.Message{
		Type:    wire.TypeResume,
		Version: wire.Version,
		Launch:  target.Launch.String(),
		Machine: target.Machine,
		BootID:  "m1-boot-1",
		RunNum:  target.Ref.Run,
		Target:  target.Ref.Target,
		Secret:  make([]byte, 32),
	})
	for {
		m, err := l.Recv(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if m.Type != wire.TypeChallenge && m.Type != wire.TypeBeat {
			return m
		}
	}
}

func (w *world) isResponding(n *node) bool {
	return w.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		_, err := c.Maintenance(ctx)
		return err
	}) == nil
}

// A write that any node acknowledged must be visible to a strong read on every node, even while nodes crash and
// restart.
func TestStrongReadSeesAckedWriteOnEveryNode(t *testing.T) {
	runScenario(t, 3, []testJob{manualJob("x", commandScript{onSIGTERM: "exit"})}, func(t *testing.T, w *world) {
		for i := range 12 {
			if i%4 == 3 {
				leader := w.lastLeader.Load()
				leader.kill(i%8 == 3)
				w.sleep(3 * time.Second)
				leader.start()
				w.waitFor(20*time.Second, "the node to know its configuration",
					func() bool { return w.isResponding(leader) })
			}
			enable := i%2 == 0
			n := w.nodes[i%3]
			err := w.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) (err error) {
				if enable {
					_, err = c.MaintenanceOn(ctx, "machine", "m2",
						client.WindowOptions{Reason: fmt.Sprintf("window-%d", i)})
				} else {
					_, err = c.MaintenanceOff(ctx, "machine", "m2", false)
				}
				return err
			})
			if err != nil {
				t.Errorf("write %d on %s: %v", i, n.name, err)
				return
			}
			for _, other := range w.nodes {
				err := w.operator.withClient(other, requestTimeout, func(ctx context.Context, c *client.Client) error {
					windows, err := c.Maintenance(ctx)
					if err == nil && (len(windows.Items) == 1) != enable {
						t.Errorf("after write %d (enable = %v) on %s, %s shows %d windows, want the write visible",
							i, enable, n.name, other.name, len(windows.Items))
					}
					return err
				})
				if err != nil {
					t.Errorf("read %d on %s: %v", i, other.name, err)
				}
			}
		}
	})
}
