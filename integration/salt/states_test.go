//go:build system

package salt

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// testStates maps file names to Salt states. In them, DIR stands for a directory that belongs to the minion.
var testStates = map[string]string{
	"top.sls": "base: {'web-*': [nginx], 'salt-*': [unchanged]}",
	"nginx.sls": `
nginx-conf:
  file.managed: [{name: DIR/nginx.conf}, {contents: 'password = hunter2'}]`,
	"unchanged.sls": "fine: test.succeed_without_changes",
	"broken.sls": `
before: test.succeed_with_changes
migrate:
  cmd.run: [{name: 'echo "no such table" >&2; exit 7 # hunter2'}]
restart:
  test.succeed_with_changes: [{require: [{cmd: migrate}]}]
verify:
  test.succeed_with_changes: [{require: [{test: restart}]}]
later:
  test.fail_without_changes: [{comment: Failure!}]`,
	"empty.sls":  "# nothing",
	"render.sls": "# hunter2\n{{ missing.name }}",
	"blocking.sls": `
block:
  cmd.run:
    - name: >
        echo blocked >> DIR/ledger; echo >> DIR/began;
        while test -e DIR/hold; do sleep 0.1; done; echo released >> DIR/ledger # hunter2`,
	"parallel.sls": `
"echo 'no rows' >&2; false # hunter2": cmd.run
unchanged: test.succeed_without_changes
quick:
  cmd.run: [{name: 'true'}, {parallel: true}]
block:
  cmd.run:
    - name: 'echo >> DIR/began; while test -e DIR/hold; do sleep 0.1; done # hunter2'
    - parallel: true
    - require: [{cmd: quick}]`,
	"turn.sls": `
turn:
  cmd.run: [{name: 'echo begin >> DIR/ledger; sleep 0.5; echo end >> DIR/ledger'}]`,
	"whose.sls": "{{ opts.id }}-as-{{ salt['cmd.run']('id -u') }}: test.succeed_with_changes",
	"fallback.sls": `
first-mirror:
  cmd.run: [{name: exit 1}]
second-mirror:
  cmd.run: [{name: 'true'}, {onfail: [{cmd: first-mirror}]}, {onfail_stop: false}]`,
	"suicide.sls": `
out-of-memory:
  cmd.run: [{name: 'kill -9 $PPID'}]`,
	"app.sls": `
app-{{ pillar.version }}:
  test.configurable_test_state: [{changes: true}, {result: {{ grains.id != 'web-1' }}}, {comment: Disk full}]`,
	"orch/maintenance.sls": `
apply-nginx:
  salt.state: [{tgt: web-1}, {sls: broken}]`,
}

// interrupted is the output of a run that is killed or times out in the state "block".
const interrupted = "error: stopped while applying cmd.run block\n"

// stateEnv is a cluster on one master with the minions web-1, web-2 and salt-1, which serves testStates.
type stateEnv struct {
	*testEnv
	dir string // has a subdirectory for each minion
}

func newStateEnv(t *testing.T) *stateEnv {
	t.Helper()
	ids := []string{"web-1", "web-2", "salt-1"}
	env := &stateEnv{dir: t.TempDir()}
	env.testEnv = newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "web-1", Machines: 1}},
		func(o *saltrig.Options) {
			o.Masters = 1
			o.Minions = len(ids)
			o.IDs = ids
			o.MinionOpts = map[string]any{ // give up quickly when the master is down
				"auth_tries": 1, "request_channel_timeout": 15, "request_channel_tries": 1,
			}
		})
	for _, id := range ids {
		env.must(os.Mkdir(filepath.Join(env.dir, id), 0o755))
	}
	for name, text := range testStates {
		path := filepath.Join(env.salt.States, name)
		env.must(os.MkdirAll(filepath.Dir(path), 0o755))
		env.must(os.WriteFile(path, []byte(strings.ReplaceAll(text, "DIR", env.dir+"/{{ grains.id }}")+"\n"), 0o644))
	}
	return env
}

// spctl runs spctl against the third node, and returns its standard output. It ignores the exit code.
func (e *stateEnv) spctl(args ...string) string {
	e.t.Helper()
	cmd := exec.CommandContext(e.ctx, e.cluster.Bin.CLI, args...)
	cmd.Env = append(os.Environ(), "SPCTL_ADDR=http://"+e.cluster.Nodes[2].Addr+":8888")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() == 2) {
		e.t.Fatalf("spctl %q: %v: %s", args, err, stderr.String())
	}
	return string(out)
}

// assertResult waits until a run has ended on a machine, and checks its exit code and its whole output against a
// regular expression.
func (e *stateEnv) assertResult(run, machine string, wantCode int, wantOutput string) {
	e.t.Helper()
	target := e.waitForState(run, machine, "ok", "failed", "timeout", "killed", "not-started", "unreachable", "lost")
	output := e.spctl("logs", run, "--machine", machine, "--raw")
	if *target.Code != wantCode || !regexp.MustCompile(`\A(?:`+wantOutput+`)\z`).MatchString(output) {
		e.t.Errorf("%s on %s: exit code %d (%s) with output\n%s\nwant %d with\n%s",
			run, machine, *target.Code, target.Text, output, wantCode, wantOutput)
	}
	if strings.Contains(output, "hunter2") {
		e.t.Errorf("%s on %s: the output has a secret from a diff, command or source file", run, machine)
	}
}

// startBlocking calls start, which must apply the state "blocking" on web-1, and waits until that state runs. The state
// ends when release is called.
func (e *stateEnv) startBlocking(start func()) (release func()) {
	e.t.Helper()
	hold, began := filepath.Join(e.dir, "web-1", "hold"), filepath.Join(e.dir, "web-1", "began")
	e.must(errors.Join(os.WriteFile(hold, nil, 0o644), os.RemoveAll(began)))
	start()
	e.must(rig.Await(e.ctx, "the blocking state", func() error {
		_, err := os.Stat(began)
		return err
	}))
	return func() {
		e.must(os.Remove(hold))
		if text, _ := os.ReadFile(began); len(text) != 1 {
			e.t.Errorf("the blocking state began %d times, want once", len(text))
		}
	}
}

// waitForStateRuns waits until Salt knows of the given number of active or waiting state runs on web-1.
func (e *stateEnv) waitForStateRuns(want int) {
	e.t.Helper()
	e.must(rig.Await(e.ctx, "the state runs", func() error {
		jobs, err := filepath.Glob(filepath.Join(e.salt.Dir, "mn01", "cache", "proc", "*"))
		found := 0
		for _, job := range jobs {
			if text, _ := os.ReadFile(job); strings.Contains(string(text), "state.apply") {
				found++
			}
		}
		if found != want {
			return errors.Join(err, fmt.Errorf("%d are running, want %d", found, want))
		}
		return nil
	}))
}

func TestStateJobs(t *testing.T) {
	t.Parallel()
	env := newStateEnv(t)
	job := func(function string) map[string]any { return map[string]any{"function": function, "targets": "web-1"} }
	limited := job("state.apply blocking")
	limited["timeout"] = 20
	env.writeJobs("states", map[string]map[string]any{
		"nginx": job("state.apply nginx queue=True"), "drift": job("state.sls nginx test=True"),
		"broken": job("state.apply broken"), "render": job("state.apply render"), "absent": job("state.apply nope"),
		"blocking": job("state.apply blocking"), "limited": limited, "typo": job("state.aply"),
		"local-orch": job("state.orchestrate nope"), "empty": job("state.apply empty"), "no-top": job("state.apply"),
		"echo":     job(`test.echo "a * $SP_MACHINE_ID"`),
		"fallback": job("state.apply fallback"), "half-handled": job("state.apply fallback,broken"),
		"parallel": job("state.apply parallel"), "suicide": job("state.apply suicide"),
		"swallowed": job("state.apply nginx --return test=True"),
	})
	run := func(job string, wantCode int, wantOutput string) (id string) {
		t.Helper()
		id = env.startRun(job)
		env.assertResult(id, "web-1", wantCode, wantOutput)
		return id
	}
	const blocked = "changed cmd.run block\n"

	run("swallowed", 1, "error: nothing was run, because salt-call took the dry run's test argument .*\n")
	run("drift", 3, "would change file.managed nginx-conf\n")
	env.assertJobCacheEntry(run("nginx", 0, "changed file.managed nginx-conf\n"), true)
	run("nginx", 0, "")
	run("drift", 0, "")
	run("broken", 2, "changed test.succeed_with_changes before\n2 states not run because others failed\n"+
		"failed test.fail_without_changes later: Failure!\nfailed cmd.run migrate: exit code 7: no such table\n")
	if strings.HasPrefix(env.salt.Version, "3008") { // it rejects the states of earlier versions
		run("fallback", 1, "error: The onfail_stop statement .* needs to be formed as a list\n")
	} else {
		run("fallback", 0, "changed cmd.run second-mirror\nfailed cmd.run first-mirror: exit code 1\n")
		run("half-handled", 2, "(?s).*failed cmd.run migrate: .*")
	}
	run("suicide", 1, `error: salt-call ended while applying cmd.run out-of-memory \(exit code -1\): signal: killed\n`)
	run("render", 1, "error: Rendering SLS 'base:render' failed: Jinja variable 'missing' is undefined.*\n")
	env.assertJobCacheEntry(run("absent", 1, "error: No matching sls found for 'nope' in env 'base'\n"), false)
	run("local-orch", 1, "error: No matching sls found for 'nope' in env 'base'\n")
	run("empty", 1, "error: there are no states to apply\n")
	env.must(os.Remove(filepath.Join(env.salt.States, "top.sls")))
	run("no-top", 1, "error: No Top file .*\n")
	run("typo", 255, "(?s).*'state.aply' is not available.*")
	run("echo", 0, `local:\s+a \* web-1\n`)

	t.Log("the minion restarts and the leader dies in the middle")
	var id string
	release := env.startBlocking(func() { id = env.startRun("blocking") })
	env.must(errors.Join(env.salt.Kill("mn01"), env.salt.Start("mn01")))
	env.must(env.killAndRestart(env.leader(), 0))
	release()
	env.assertResult(id, "web-1", 0, blocked)

	t.Log("a kill and a timeout")
	release = env.startBlocking(func() { id = env.startRun("blocking") })
	env.must(env.operator.Kill(env.ctx, id))
	env.assertResult(id, "web-1", 143, interrupted)
	release()
	release = env.startBlocking(func() { id = env.startRun("limited") })
	env.assertResult(id, "web-1", 124, interrupted)
	release()
	release = env.startBlocking(func() { id = env.startRun("parallel") })
	env.must(env.operator.Kill(env.ctx, id))
	const finished = "changed cmd.run quick\nfailed cmd.run echo…: exit code 1: no rows\n"
	env.assertResult(id, "web-1", 143, finished+interrupted)
	release()
	run("nginx", 0, "") // the ended runs don't block later ones

	t.Log("the pillar has errors")
	top := filepath.Join(env.salt.Dir, "pillar", "top.sls")
	env.must(os.WriteFile(top, []byte("base:\n  '*': [rig, absent]\n"), 0o600))
	run("nginx", 5, "error: Pillar failed to render with the following messages: .*'absent'.*\n")
	env.must(env.cluster.StopAll())
}

// A standby wrapper can start a job without the master, but salt-call then gets no states.
func TestStateJobWithMasterDown(t *testing.T) {
	t.Parallel()
	env := newStateEnv(t)
	gate := filepath.Join(env.dir, "gate")
	env.must(os.WriteFile(gate, nil, 0o644))
	env.writeJobs("states", map[string]map[string]any{"nginx": {
		"function": `state.apply "$(while test -e ` + gate + `; do sleep 0.1; done; echo nginx)"`,
		"targets":  "web-1", "timeout": 60,
	}})
	run := env.startRun("nginx")
	env.waitForState(run, "web-1", "started")
	env.must(env.salt.Kill("m1"))
	env.must(os.Remove(gate))
	if !strings.HasPrefix(env.salt.Version, "3006") { // a newer salt-call keeps waiting
		env.assertResult(run, "web-1", 124, "error: stopped while starting salt-call, .* the master\n")
	} else {
		env.assertResult(run, "web-1", 1, `(salt-call: .*\n)*error: no usable result from salt-call.*[Mm]aster.*\n`)
	}
	env.must(env.cluster.StopAll())
}

var yamlExample = regexp.MustCompile("(?ms)^```yaml\n(.*?)^```$")

// TestStatesManual runs the jobs and commands of docs/salt-states.md.
func TestStatesManual(t *testing.T) {
	t.Parallel()
	env := newStateEnv(t)
	page, err := os.ReadFile("../../docs/salt-states.md")
	env.must(err)
	jobs := ""
	for _, example := range yamlExample.FindAllStringSubmatch(string(page), -1) {
		jobs += example[1]
	}
	jobs = strings.Replace(jobs, "splay: 20m", "splay: 2s", 1)
	jobs = regexp.MustCompile(`schedule: '.*'`).ReplaceAllString(jobs, "schedule: never")
	env.must(os.WriteFile(filepath.Join(env.cluster.Dir, "config", "manual.yaml"), []byte(jobs), 0o644))
	env.must(rig.Await(env.ctx, "the jobs", func() error {
		return env.cluster.Get(env.ctx, "/jobs/orchestrate", new(api.Job))
	}))
	// On a real master, the minion and the master share their configuration directory.
	masterFile := filepath.Join(env.salt.Masters[0].Conf, "master")
	env.must(os.Symlink(masterFile, filepath.Join(env.salt.Dir, "mn03", "conf", "master")))

	// The rig's pillar needs grains that the master itself lacks.
	env.must(os.WriteFile(filepath.Join(env.salt.Dir, "pillar", "top.sls"), []byte("base: {'web-*': [rig]}"), 0o600))

	// runCommand runs a command that the page must contain, and returns its output with single spaces.
	runCommand := func(command string, extraArgs ...string) string {
		t.Helper()
		if !strings.Contains(string(page), command) {
			t.Errorf("the page does not have the command %q", command)
		}
		out := env.spctl(append(strings.Fields(command)[1:], extraArgs...)...)
		return regexp.MustCompile(` +`).ReplaceAllString(out, " ")
	}
	assertMatches := func(output string, patterns ...string) {
		t.Helper()
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(output) {
				t.Errorf("output does not match %q:\n%s", pattern, output)
			}
		}
	}

	env.spctl("start", "drift", "--follow")
	assertMatches(runCommand("spctl states --result would-change"),
		`would-change file.managed nginx-conf 1 .* web-1, web-2`)
	assertMatches(env.spctl("why", "drift"), "would change file.managed nginx-conf")

	env.spctl("start", "highstate", "--follow")
	assertMatches(runCommand("spctl states nginx --since 30d --machine web-1"),
		`\nchanged file.managed nginx-conf 1 .* web-1 -`)
	assertMatches(runCommand("spctl states --since 18:00", "--since", "1h"),
		`\nchanged file.managed nginx-conf 1 .* web-1, web-2`)

	runCommand("spctl start deploy VERSION=1.10", "--follow")
	var run api.Run
	env.must(json.Unmarshal([]byte(env.spctl("runs", "show", env.newestRun("deploy"), "-o", "json")), &run))
	if run.Counts["failed"] != 1 || run.Counts["ok"]+run.Counts["not-started"] != 1 {
		t.Errorf("deploy has the counts %v, want a failure on web-1", run.Counts)
	}
	assertMatches(env.spctl("runs", "show", run.ID), `failed +test.configurable_test_state +app-1.10 +web-1 +Disk full`)

	env.spctl("start", "orchestrate", "--follow")
	env.assertResult(env.newestRun("orchestrate"), "salt-1", 2,
		"changed salt.state apply-nginx\n"+
			"failed salt.state apply-nginx: web-1: failed cmd.run migrate: exit code 7: no such table\n")
	assertMatches(runCommand("spctl states --result failed,error"), `app-1.10 1 .* web-1 Disk full`,
		`apply-nginx 1 .* salt-1`)
	env.must(env.cluster.StopAll())
}

func (e *stateEnv) newestRun(job string) string {
	return strings.TrimSpace(e.spctl("runs", job, "--limit", "1", "-o", "name"))
}
