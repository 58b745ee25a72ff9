//go:build system

package salt

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// setStandbyWrappers turns the waiting_wrappers setting on or off.
func (e *testEnv) setStandbyWrappers(enabled bool) {
	e.t.Helper()
	e.must(os.WriteFile(filepath.Join(e.cluster.Dir, "config", "waiting.yaml"),
		fmt.Appendf(nil, "saltpeter_config: {waiting_wrappers: %t}\n", enabled), 0o600))
}

// This test runs standby wrappers on real minions while the leader is killed and all masters are down. The outage lasts
// a minute, or the duration in SALT_AWAY. No start may be lost during it, even under a new leader that has never
// reached a master, and the executions must match the replicated state.
func TestStandbyWrappersSurviveMasterOutage(t *testing.T) {
	t.Parallel()
	outage := time.Minute
	if text := os.Getenv("SALT_AWAY"); text != "" {
		var err error
		if outage, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	env := newTestEnv(t, []*rig.Job{
		{Name: "steady", TargetType: "glob", Targets: "m1", Machines: 1, Every: 2, OutputBytes: 500},
		{Name: "all", TargetType: "glob", Targets: "m*", Machines: 6, Every: 15, OutputBytes: 2000, Seconds: 0.3},
		{
			Name:        "grain",
			TargetType:  "grain",
			Targets:     "role:web",
			Machines:    3,
			Every:       15,
			OutputBytes: 2000,
			Seconds:     0.3,
		},
		{Name: "long", Targets: "m4,m5", Machines: 2, Every: 20, OutputBytes: 20_000, Seconds: 12, ExitCode: 3},
		{Name: rig.JobManual, Targets: "m1,m6", Machines: 2, OutputBytes: 300},
	})
	env.setStandbyWrappers(true)
	env.runPhase("all well", 45*time.Second, nil)
	env.runPhase("the leader is killed", 20*time.Second, func() error {
		return env.killAndRestart(env.leader(), 3*time.Second)
	})
	env.must(env.salt.Kill("m1", "m2"))
	outageStart := time.Now()
	t.Log("all masters are away")
	time.Sleep(outage / 3)
	env.must(env.killAndRestart(env.leader(), 3*time.Second))
	time.Sleep(outage - time.Since(outageStart))
	outageEnd := time.Now()
	env.must(env.salt.Start("m1", "m2"))
	env.runPhase("they are back", 30*time.Second, nil)
	intervals := map[string]time.Duration{"steady": 2 * time.Second, "all": 15 * time.Second, "grain": 15 * time.Second}
	for job, interval := range intervals {
		runs, err := rig.List[rig.Run](env.ctx, env.cluster, "/jobs/"+job+"/runs")
		env.must(err)
		ticks := 0
		for _, run := range runs {
			if run.Scheduled == nil || run.Scheduled.Before(outageStart) || !run.Scheduled.Before(outageEnd) {
				continue
			}
			ticks++
			if run.State != "ok" {
				t.Errorf("%s is %s without a master (%s), want ok", run.ID, run.State, run.Text)
			}
		}
		if minTicks := int(outage/interval) - 1; ticks < minTicks {
			t.Errorf("only %d runs of %s in %s without a master, want one every %s", ticks, job, outage, interval)
		}
	}
	env.stopAndVerify()
}

// The leader freezes just after it has launched many runs with a grain target.
func TestFrozenLeaderCausesFewPublishes(t *testing.T) {
	t.Parallel()
	const numJobs, interval = 30, 30 * time.Second
	var jobs []*rig.Job
	for i := range numJobs {
		jobs = append(jobs, &rig.Job{
			Name: fmt.Sprint("web", i), TargetType: "grain", Targets: "role:web", Machines: 3, Every: 30,
		})
	}
	env := newTestEnv(t, jobs)
	buses := []*busRecorder{recordBus(t, env.salt, env.salt.Masters[0]), recordBus(t, env.salt, env.salt.Masters[1])}
	countPublishes := func() int {
		return bytes.Count(slices.Concat(buses[0].contents(), buses[1].contents()), []byte(`/new"`))
	}
	env.setStandbyWrappers(true)
	due := time.Now().Truncate(interval).Add(2 * interval)
	time.Sleep(time.Until(due) - time.Second)
	leader, before := env.leader(), countPublishes()

	time.Sleep(time.Until(due) + 15*time.Millisecond)
	env.must(leader.Signal(syscall.SIGSTOP))
	time.Sleep(interval - 2*time.Second)
	publishes := countPublishes() - before
	env.must(leader.Signal(syscall.SIGCONT))

	t.Logf("%d publishes for %d runs", publishes, numJobs)
	if publishes >= numJobs {
		t.Errorf("%d publishes, want fewer than one for each run", publishes)
	}
	env.stopAndVerify()
}

// maxPrefetchedMatchAge is how long scheduled runs may use a match that the leader has prefetched.
const maxPrefetchedMatchAge = 30 * time.Second

// A frequent job's nodegroup moves from machine m1 to m2. The standby wrapper of m1 needs no launch through Salt, so no
// minion checks the targets for it. Even so, it must run nothing once the prefetched match has expired.
func TestStandbyWrapperStopsAfterNodegroupIsRedefined(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name   string
		killed []string // masters and minions
	}{
		{"a master is down", []string{"m2"}},
		{"the old minion is down", []string{"mn01"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			env := newTestEnv(t, nil, func(o *saltrig.Options) { o.Minions, o.IDs = 2, o.IDs[:2] })
			env.setStandbyWrappers(true)
			env.defineNodegroup("pool", "G@role:web", env.salt.Masters...)
			env.writeJobs("billing", map[string]map[string]any{"billing": {
				"schedule": "*/2 * * * * *", "targets": "pool", "target_type": "nodegroup",
				"command": env.loggingCommand(),
			}})
			env.waitForExecutions("billing", "m1", 10)

			// While the minion is paused, only a standby wrapper can run the command.
			env.must(env.salt.Pause("mn01"))
			env.assertScheduledRunsExecuteOn("billing", time.Now(), 2, "m1")
			env.must(env.salt.Resume("mn01"))

			env.must(env.salt.Kill(tc.killed...))
			for _, master := range env.salt.Masters {
				if !slices.Contains(tc.killed, master.Name) {
					env.defineNodegroup("pool", "G@role:db", master)
				}
			}

			env.assertScheduledRunsExecuteOn("billing", time.Now().Add(maxPrefetchedMatchAge), 5, "m2")
			env.must(env.cluster.StopAll())
		})
	}
}

// heldStandbyScript starts the wrapper %[2]s. A standby wrapper first waits for the file %[1]s/go.
const heldStandbyScript = `#!/bin/sh
if [ "$1" = wait ]; then
  echo "$3" >> %[1]s/held
  until [ -e %[1]s/go ]; do sleep 0.1; done
fi
exec %[2]s "$@"
`

// A standby wrapper can't see a reload that comes before it listens to its minion. So the call that starts it proves
// nothing about the machine's role.
func TestMachineThatLosesRoleWhileItsWrapperStartsRunsNothing(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, nil, func(o *saltrig.Options) { o.Minions, o.IDs = 2, o.IDs[:2] })
	env.setStandbyWrappers(true)
	dir := env.cluster.Dir
	script := filepath.Join(dir, "held.sh")
	env.must(os.WriteFile(script, fmt.Appendf(nil, heldStandbyScript, dir, env.cluster.Bin.Wrapper), 0o755))
	now := time.Now().UTC()
	env.writeJobs("billing", map[string]map[string]any{"billing": {
		"schedule": scheduleAt(now.Add(25 * time.Second)), "command": env.loggingCommand(), "wrapper_path": script,
		"targets": "m* and not G@duty:none", "target_type": "compound",
	}})
	env.must(rig.Await(env.ctx, "the wrapper of m1", func() error {
		if held, err := os.ReadFile(filepath.Join(dir, "held")); !bytes.Contains(held, []byte("m1\n")) {
			return errors.Join(err, errors.New("it hasn't been started"))
		}
		return nil
	}))

	env.runSaltCommand(env.ctx, env.salt.Masters[0], "salt", "m1", "grains.setval", "duty", "none")
	env.runSaltCommand(env.ctx, env.salt.Masters[0], "salt", "m1", "saltutil.refresh_pillar", "wait=True")
	env.must(os.WriteFile(filepath.Join(dir, "go"), nil, 0o644))

	env.assertScheduledRunsExecuteOn("billing", now, 1, "m2")
	env.must(env.cluster.StopAll())
}

// assertScheduledRunsExecuteOn waits until count runs of job have ended that were scheduled after from. Each must have
// executed loggingCommand on the given machines, and on no other.
func (e *testEnv) assertScheduledRunsExecuteOn(job string, from time.Time, count int, machines ...string) {
	e.t.Helper()
	var runs []rig.Run
	e.must(rig.WaitFor(e.ctx, time.Until(from)+await.Limit, "runs of "+job, func() (err error) {
		if runs, err = rig.List[rig.Run](e.ctx, e.cluster, "/jobs/"+job+"/runs"); err != nil {
			return err
		}
		runs = slices.DeleteFunc(runs, func(run rig.Run) bool {
			return run.Ended == nil || run.Scheduled == nil || !run.Scheduled.After(from)
		})
		if len(runs) < count {
			return fmt.Errorf("%d of %d have ended", len(runs), count)
		}
		return nil
	}))

	for _, run := range runs {
		if executed := e.machinesThatExecuted(run.ID); !slices.Equal(executed, machines) {
			e.t.Errorf("%s is %s and ran on %v, want %v", run.ID, run.State, executed, machines)
		}
	}
}
