//go:build system

package salt

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
)

// salt1 runs the program "salt" on the first master, and returns its output.
func (e *stateEnv) salt1(args ...string) string {
	e.t.Helper()
	return e.runSaltCommand(e.ctx, e.salt.Masters[0], "salt", append([]string{"-t", "60"}, args...)...)
}

// writeFile writes a file below the Salt rig's directory, and creates the directories above it.
func (e *stateEnv) writeFile(name, text string) {
	e.t.Helper()
	path := filepath.Join(e.salt.Dir, name)
	e.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text+"\n"), 0o755)))
}

// restartMinionWith restarts a minion with further settings, which replace those of an earlier call.
func (e *stateEnv) restartMinionWith(name, settings string) {
	e.t.Helper()
	e.writeFile(name+"/conf/minion.d/test.conf", settings)
	e.must(errors.Join(e.salt.Kill(name), e.salt.Start(name)))
}

// waitForPing waits until the minion answers.
func (e *stateEnv) waitForPing(id string) {
	e.t.Helper()
	e.must(rig.Await(e.ctx, id+" to answer", func() error {
		program := filepath.Join(e.salt.Bin, "salt")
		return exec.CommandContext(e.ctx, program, "-c", e.salt.Masters[0].Conf, "-t", "60", id, "test.ping").Run()
	}))
}

// web-2 is a second minion below the configuration of web-1, and no salt-call is in its PATH.
func TestFunctionRunsAsItsOwnMinion(t *testing.T) {
	t.Parallel()
	env := newStateEnv(t)
	second := filepath.Join(env.salt.Dir, "mn01/conf/second")
	env.must(errors.Join(os.Symlink(filepath.Join(env.salt.Dir, "mn02"), second),
		os.Remove(filepath.Join(env.salt.Dir, "mn02/bin/salt-call"))))
	env.writeFile("extra/modules/local.py", "def greet():\n    return 'hello from ' + __opts__['id']")
	env.writeFile("extra/executors/exclaim.py", "def execute(opts, data, func, args, kwargs):\n"+
		"    return 'hello!' if data['fun'] == 'test.version' else None")
	settings := fmt.Sprintf("{root_dir: %s, module_dirs: [%s/extra], module_executors: [exclaim, direct_call]}",
		second, env.salt.Dir)
	env.restartMinionWith("mn02", settings)
	env.waitForPing("web-2")
	job := func(function string) map[string]any { return map[string]any{"function": function, "targets": "web-2"} }
	env.writeJobs("states", map[string]map[string]any{
		"whose": job("state.apply whose"), "module": job("local.greet"), "executor": job("test.version"),
		"chosen": job("state.apply whose -c " + env.salt.Minions[0].Conf),
		"secret": {
			"command": `test "$ID" = web-2`, "targets": "web-2",
			"secrets": map[string]any{"ID": map[string]any{"pillar": "rigid"}},
		},
	})
	run := func(job string, wantCode int, wantOutput string) {
		t.Helper()
		env.assertResult(env.startRun(job), "web-2", wantCode, wantOutput)
	}

	run("whose", 0, "changed test.succeed_with_changes web-2-as-0\n")
	run("module", 0, `local:\s+hello from web-2\n`)
	run("executor", 0, `local:\s+hello!\n`)
	run("secret", 0, "")
	run("chosen", 0, "changed test.succeed_with_changes web-1-as-0\n")

	t.Log("the configuration now belongs to another minion")
	otherConfig, err := os.ReadFile(filepath.Join(env.salt.Minions[0].Conf, "minion"))
	env.must(err)
	env.writeFile("mn02/conf/minion.d/test.conf", string(otherConfig))
	run("whose", 1, "error: nothing was run, because .*/mn02/conf/minion belongs to the minion web-1\n")
	target := env.waitForState(env.startRun("secret"), "web-2", "not-started", "ok", "failed")
	if !strings.Contains(target.Text, "configuration of the minion web-1") {
		t.Errorf("the job with a pillar secret is %s (%s), want it refused", target.State, target.Text)
	}

	t.Log("the minion has an unprivileged user and sudo_user")
	env.writeFile("mn02/bin/sudo", "#!/bin/sh\nshift 3; exec "+env.salt.Bin+`/salt-call "$@"`) // -u root salt-call
	env.restartMinionWith("mn02", "{sudo_user: root}")
	env.waitForPing("web-2")
	env.writeFile("mn02/conf/minion.d/test.conf", "{sudo_user: root, user: nobody}")
	run("whose", 0, "changed test.succeed_with_changes web-2-as-0\n")
	env.must(env.cluster.StopAll())
}

func TestNothingStartsInBlackout(t *testing.T) {
	t.Parallel()
	env := newStateEnv(t)
	env.setStandbyWrappers(true)
	env.writeJobs("states", map[string]map[string]any{
		"frequent": {"command": "tr '\\0' ' ' < /proc/$PPID/cmdline", "targets": "web-1", "schedule": "*/3 * * * * *"},
		"deploy":   {"function": "state.apply turn", "targets": "web-1"},
		"echo":     {"function": "test.echo hello", "targets": "web-1"},
	})
	waitForFrequentRun := func(state, text string) {
		t.Helper()
		after := env.newestRun("frequent")
		env.must(rig.Await(env.ctx, "a run that is "+state, func() error {
			runs, err := rig.List[rig.Run](env.ctx, env.cluster, "/jobs/frequent/runs")
			for _, run := range runs {
				if run.ID <= after || run.State == "running" || run.State == "pending" {
					continue
				}
				target := env.getTarget(run.ID, "web-1")
				if target.State == state && strings.Contains(target.Text+env.spctl("logs", run.ID, "--raw"), text) {
					return nil
				}
			}
			return errors.Join(err, errors.New("there is none"))
		}))
	}
	const refusal = "error: nothing was run, because the minion is in blackout: see minion_blackout in its "

	t.Log("salt-call has the blackout before the minion does")
	waitForFrequentRun("ok", "sp_wrapper waiting")
	env.writeFile("pillar/top.sls", "base: {'*': [blackout]}")
	env.writeFile("pillar/blackout.sls", "{minion_blackout: true, minion_blackout_whitelist: [test.echo]}")
	env.assertResult(env.startRun("deploy"), "web-1", 1, refusal+"pillar\n")
	env.assertResult(env.startRun("echo"), "web-1", 0, `local:\s+hello\n`)

	t.Log("the minion refreshes its pillar while a wrapper is waiting")
	env.salt1("web-1", "saltutil.refresh_pillar")
	waitForFrequentRun("not-started", "blackout")
	env.writeFile("pillar/blackout.sls", "{minion_blackout: false}")
	env.salt1("web-1", "saltutil.refresh_pillar")
	waitForFrequentRun("ok", "sp_wrapper waiting")

	t.Log("the minion restarts with a blackout in its grains")
	env.writeFile("mn01/conf/grains", "minion_blackout: true")
	env.assertResult(env.startRun("echo"), "web-1", 1, refusal+"grains\n")
	env.restartMinionWith("mn01", "{}")
	waitForFrequentRun("not-started", "blackout")

	if _, err := os.Stat(filepath.Join(env.dir, "web-1", "ledger")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a state was applied: %v", err)
	}
	env.must(env.cluster.StopAll())
}

// assertJobCacheEntry finds a run's return in the master's job cache as the manual says, and checks its "success".
func (e *stateEnv) assertJobCacheEntry(run string, wantSuccess bool) {
	e.t.Helper()
	saltRun := func(result any, args ...string) {
		args = append(args, "--out=json", "-c", e.salt.Masters[0].Conf)
		out, err := exec.CommandContext(e.ctx, filepath.Join(e.salt.Bin, "salt-run"), args...).Output()
		e.must(err)
		if err := json.Unmarshal(out, result); err != nil {
			e.t.Fatalf("salt-run %q: %v: %s", args, err, out)
		}
	}
	var jobs map[string]any
	saltRun(&jobs, "jobs.list_jobs", "search_metadata={saltpeter_run: "+run+"}")
	if len(jobs) != 1 {
		e.t.Fatalf("the job cache has %d jobs for %s, want 1", len(jobs), run)
	}

	for jid := range jobs {
		var job struct {
			Result map[string]struct{ Success *bool }
		}
		saltRun(&job, "jobs.list_job", jid)
		if success := job.Result["web-1"].Success; success == nil || *success != wantSuccess {
			e.t.Errorf("%s: the return has no success: %t", run, wantSuccess)
		}
	}
}

func TestFunctionThatReturnsFalseGetsNoReboot(t *testing.T) {
	t.Parallel()
	env := newStateEnv(t)
	reboot := map[string]any{"command": "echo pretending to reboot", "timeout": "5s"}
	env.writeJobs("states", map[string]map[string]any{
		"ask":   {"function": "test.false", "targets": "web-1"},
		"patch": {"function": "test.false", "targets": "web-1", "batch_size": 1, "reboot": reboot},
	})

	env.assertResult(env.startRun("ask"), "web-1", 0, `local:\s+False\n`)
	env.assertResult(env.startRun("patch"), "web-1", 1, `error: test.false returned False\n$`)
}
