//go:build system

package salt

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// In this test the masters have wrongly cached m2's grains and pillar for m1 too. A job that targets m2's data must
// still run only on m2, for each target type that uses such data, with or without a wrapper.
func TestMinionRechecksTargetsAgainstOwnData(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions, o.IDs = 2, o.IDs[:2]
		o.MasterOpts = map[string]any{"nodegroups": map[string]string{"db": "G@role:db"}}
	})
	for _, master := range env.salt.Masters {
		env.must(master.CopyCachedData("m2", "m1"))
	}
	executionLog, jobs := filepath.Join(env.cluster.Dir, "ran"), map[string]map[string]any{}
	for targetType, targets := range map[string]string{
		"grain":       "role:db",
		"grain_pcre":  "role:d.$",
		"pillar":      "tier:back",
		"pillar_pcre": "tier:b.*k",
		"compound":    "G@role:db and m*",
		"nodegroup":   "db",
	} {
		for _, useWrapper := range []bool{true, false} {
			name := fmt.Sprintf("%s-%v", targetType, useWrapper)
			jobs[name] = map[string]any{
				"command":     "echo '" + name + " {{ 1 }}' >> " + executionLog,
				"targets":     targets,
				"target_type": targetType,
				"use_wrapper": useWrapper,
				"cwd":         "/",
				"user":        "root",
			}
		}
	}
	env.writeJobs("own", jobs)
	runs := map[string]string{}
	for name := range jobs {
		runs[name] = env.startRun(name)
	}
	for name, run := range runs {
		target := env.waitForState(run, "m2", "ok", "failed", "lost", "not-started", "unreachable", "unmatched")
		if target.State != "ok" {
			t.Errorf("%s on m2 = %+v, want ok", name, target)
		}
		if ended := env.waitForRunEnd(run); ended.State != "ok" {
			t.Errorf("%s = %+v, want ok", name, ended)
		}
	}
	text, err := os.ReadFile(executionLog)
	env.must(err)
	for name := range jobs {
		if n := bytes.Count(text, []byte(name+" {{ 1 }}\n")); n != 1 {
			t.Errorf("%s ran %d times, want 1", name, n)
		}
	}
	env.must(rig.Await(env.ctx, "the masters to know better", func() error {
		var matched struct {
			Machines []struct{ Machine string }
		}
		err := env.cluster.Get(env.ctx, "/jobs/grain-true/targets", &matched)
		if err == nil && (len(matched.Machines) != 1 || matched.Machines[0].Machine != "m2") {
			err = fmt.Errorf("it matches %v", matched.Machines)
		}
		return err
	}))
	env.must(env.cluster.StopAll())
}

func TestMachineStaysWithoutCachedDataAndLeavesWithItsKey(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions, o.IDs = 2, o.IDs[:2]
	})
	env.writeJobs("own", map[string]map[string]any{
		"old": {"command": "false", "targets": "m1 or I@tier:back", "target_type": "compound"},
		"new": {"command": "false", "targets": "role:db", "target_type": "grain"},
	})
	env.waitForState(env.startRun("old"), "m2", "failed")

	for _, master := range env.salt.Masters {
		env.runSaltCommand(env.ctx, master, "salt-run", "cache.clear_all", "m2")
	}
	env.waitForState(env.startRun("old"), "m2", "failed")
	env.waitForState(env.startRun("new"), "m2", "failed")

	for _, master := range env.salt.Masters {
		env.runSaltCommand(env.ctx, master, "salt-key", "-y", "-d", "m2")
	}
	env.waitForState(env.startRun("old", "m2"), "m2", "unmatched")
	env.must(env.cluster.StopAll())
}

// The new leader has never matched the nodegroup, and can't ask the dead node's master how it defines it. The other
// master's wrong cache is renewed, and so is the first one's when it returns.
func TestNodegroupKeepsMachineWithWrongCacheAfterLeaderDies(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions, o.IDs = 2, o.IDs[:2]
		o.MasterOpts = map[string]any{"nodegroups": map[string]string{"db": "G@role:db", "nested": "N@db or L@a,b"}}
	})
	env.writeJobs("own", map[string]map[string]any{
		"group": {"command": "true", "targets": "nested", "target_type": "nodegroup"},
		"any":   {"command": "true", "targets": "db", "target_type": "nodegroup", "number_of_targets": 1},
	})
	env.waitForState(env.startRun("group"), "m2", "ok")
	env.waitForState(env.startRun("any"), "m2", "ok")

	for _, master := range env.salt.Masters {
		env.must(master.CopyCachedData("m1", "m2"))
	}
	env.must(env.killAndRestart(env.leader(), 0))
	env.must(env.cluster.Nodes[0].Stop(syscall.SIGKILL))
	env.leader()

	env.waitForState(env.startRun("group"), "m2", "ok")
	env.waitForState(env.startRun("any"), "m2", "ok")

	env.must(env.cluster.Nodes[0].Start())
	env.waitForMasters()

	env.waitForState(env.startRun("group"), "m2", "ok")
	env.waitForState(env.startRun("any"), "m2", "ok")
	env.must(env.cluster.StopAll())
}

// Only m1 has the tier "front". Once the pillar is broken, Salt takes both minions for "not back".
func TestBrokenPillarStartsNothingByWhatItLacks(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions, o.IDs = 2, o.IDs[:2]
		o.MasterOpts = map[string]any{"nodegroups": map[string]string{"front": "not I@tier:back"}}
	})
	executionLog := filepath.Join(env.cluster.Dir, "ran")
	jobs := map[string]map[string]any{
		"plain":  {"targets": "not I@tier:back"},
		"direct": {"targets": "m* and not ( I@tier:back or G@role:none )", "use_wrapper": false},
		"group":  {"targets": "N@front"},
		"any":    {"targets": "N@front", "number_of_targets": 1},
	}
	for _, job := range jobs {
		job["target_type"] = "compound"
		job["command"] = "echo >> " + executionLog
	}
	env.writeJobs("own", jobs)
	for name := range jobs {
		env.waitForState(env.startRun(name), "m1", "ok")
	}

	env.must(os.WriteFile(filepath.Join(env.salt.Dir, "pillar", "rig.sls"), []byte("{{ missing.key }}"), 0o600))
	for _, master := range env.salt.Masters {
		env.runSaltCommand(env.ctx, master, "salt", "-t", "30", "*", "saltutil.refresh_pillar", "wait=True")
	}
	for name := range jobs {
		env.waitForState(env.startRun(name), "m1", "not-started", "unreachable", "failed")
	}

	var matched struct{ Unchecked []string }
	env.must(env.cluster.Get(env.ctx, "/jobs/plain/targets", &matched))
	lines, err := os.ReadFile(executionLog)
	if err != nil || len(lines) != len(jobs) || fmt.Sprint(matched.Unchecked) != "[m2]" {
		t.Errorf("%d commands ran (%v), and %q are unchecked; want %d and m2",
			len(lines), err, matched.Unchecked, len(jobs))
	}
	env.must(env.cluster.StopAll())
}
