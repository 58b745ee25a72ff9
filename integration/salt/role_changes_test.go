//go:build system

package salt

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// These tests make changes as the manual describes them. None may fail a run. SALT_OLD names a directory with other
// programs to test instead.

// newChangeEnv returns two masters and three minions. m1 has the pillar role, and m3 has it all along.
func newChangeEnv(t *testing.T) *testEnv {
	install := linkPrograms
	if os.Getenv("SALT_OLD") != "" {
		install = linkOldPrograms
	}
	salt := saltrig.Start(t, saltrig.Options{Minions: 3, IDs: []string{"m1", "m2", "m3"}})
	env := startCluster(t, salt, rig.GenerousTimeouts+longPingTimeout, nil, install)
	env.setHolders("['m1', 'm3']")
	env.refreshPillars(env.salt.Masters...)
	return env
}

func (e *testEnv) writeRoleJob(schedule string) {
	e.writeJobs("roles", map[string]map[string]any{"role": {
		"schedule": schedule, "command": e.loggingCommand(), "targets": "duty:primary", "target_type": "pillar",
	}})
}

func (e *testEnv) assertNoFailedRun() {
	e.t.Helper()
	runs, err := rig.List[rig.Run](e.ctx, e.cluster, "/jobs/role/runs")
	e.must(err)
	runs = slices.DeleteFunc(runs, func(run rig.Run) bool { return run.Ended == nil })
	skips := 0
	for _, run := range runs {
		if e.skipsForOverlap(run) {
			skips++
		}
		if run.State != "ok" && run.State != "overlap" {
			e.t.Errorf("%s is %s: %+v", run.ID, run.State, e.waitForRunEnd(run.ID))
		}
	}
	e.t.Logf("%d of %d runs have skipped a machine for overlap", skips, len(runs))
}

func TestRoleMovesUnderFrequentJob(t *testing.T) {
	t.Parallel()
	env := newChangeEnv(t)
	env.setStandbyWrappers(true)
	env.writeRoleJob("*/2 * * * * *")
	env.waitForExecutions("role", "m1", 3)

	// m3 keeps the role, because a start in the middle of a move may find neither the old holder nor the new one.
	for _, holders := range []string{"m2 m3", "m1 m3", "m1 m2 m3", "m3"} {
		time.Sleep(rand.N(2 * time.Second)) // picks the moment of the move between two starts
		env.setHolders("'" + holders + "'.split()")
		env.refreshPillars(env.salt.Masters...)

		env.assertNextRunsExecuteOn(holders)
	}

	env.assertNoFailedRun()
	env.must(env.cluster.StopAll())
}

// assertNextRunsExecuteOn checks three scheduled runs of the job "role". Starts that are skipped for overlap don't
// count.
func (e *testEnv) assertNextRunsExecuteOn(holders string) {
	e.t.Helper()
	from := time.Now()
	var runs []rig.Run
	e.must(rig.Await(e.ctx, "three runs", func() (err error) {
		runs, err = rig.List[rig.Run](e.ctx, e.cluster, "/jobs/role/runs")
		runs = slices.DeleteFunc(runs, func(run rig.Run) bool {
			return run.Ended == nil || run.Scheduled == nil || run.Scheduled.Before(from) || e.skipsForOverlap(run)
		})
		if err == nil && len(runs) < 3 {
			err = fmt.Errorf("%d have ended", len(runs))
		}
		return err
	}))

	for _, run := range runs {
		if executed := strings.Join(e.machinesThatExecuted(run.ID), " "); executed != holders {
			e.t.Errorf("%s is %s and ran on %q, want %q", run.ID, run.State, executed, holders)
		}
	}
}

func (e *testEnv) skipsForOverlap(run rig.Run) bool {
	isSkipped := func(t timedTarget) bool { return t.State == "overlap" }
	return run.State == "overlap" || slices.ContainsFunc(e.waitForRunEnd(run.ID).Machines, isSkipped)
}

func TestFailoverToStandbyWithOldDataAndRetiredMachine(t *testing.T) {
	t.Parallel()
	env := newChangeEnv(t)
	active, standby := env.salt.Masters[0], env.salt.Masters[1]
	env.useFailover()
	env.awaitMinions(active)
	env.writeRoleJob("@yearly")
	env.assertRoleRun("m1 m3", "")
	env.setHolders("['m2', 'm3']")
	env.refreshPillars(active)
	env.assertRoleRun("m2 m3", "")

	env.must(env.salt.Kill(active.Name))
	env.awaitMinions(standby)

	env.assertRoleRun("m2 m3", "")

	env.must(env.salt.Start(active.Name))
	env.must(env.salt.Kill("mn03"))
	for _, master := range env.salt.Masters {
		env.runSaltCommand(env.ctx, master, "salt-key", "-y", "-d", "m3")
	}

	env.assertRoleRun("m2", "")
	env.must(env.cluster.StopAll())
}

func TestCommandWithoutWrapperWaitsForFailover(t *testing.T) {
	t.Parallel()
	env := newChangeEnv(t)
	env.useFailover()
	env.awaitMinions(env.salt.Masters[0])
	env.writeJobs("direct", map[string]map[string]any{"direct": {
		"command": "true", "targets": "m*", "use_wrapper": false,
	}})
	env.must(env.salt.Kill("mn01"))
	env.must(env.salt.Kill(env.salt.Masters[0].Name))

	run := env.startRun("direct")
	env.waitForState(run, "m2", "ok")
	env.must(env.salt.Start("mn01"))

	if ended := env.waitForRunEnd(run); ended.State != "ok" {
		t.Errorf("run = %+v, want ok", ended)
	}
	env.must(env.cluster.StopAll())
}

// useFailover restarts the minions, so that they use the second master only while the first is down.
func (e *testEnv) useFailover() {
	for _, minion := range e.salt.Minions {
		path := filepath.Join(minion.Conf, "minion")
		text, err := os.ReadFile(path)
		e.must(err)
		conf := map[string]any{}
		e.must(json.Unmarshal(text, &conf))
		maps.Copy(conf, map[string]any{
			"master_type": "failover", "master_alive_interval": 5, "retry_dns": 0, "auth_timeout": 5, "auth_tries": 1,
		})
		text, err = json.Marshal(conf)
		e.must(err)
		e.replaceFile(path, string(text))
		e.must(e.salt.Kill(minion.Name))
		e.must(e.salt.Start(minion.Name))
	}
}

// awaitMinions waits until all minions answer through master.
func (e *testEnv) awaitMinions(master saltrig.Master) {
	e.must(rig.Await(e.ctx, "the minions on "+master.Name, func() error {
		salt := filepath.Join(e.salt.Bin, "salt")
		return exec.CommandContext(e.ctx, salt, "-c", master.Conf, "-t", "3", "*", "test.ping").Run()
	}))
}
