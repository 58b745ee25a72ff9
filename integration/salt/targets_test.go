//go:build system

package salt

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// waitForRunEnd waits for a run to end and returns it with its targets.
func (e *testEnv) waitForRunEnd(runID string) finishedRun {
	e.t.Helper()
	var run finishedRun
	e.must(rig.Await(e.ctx, runID+" to end", func() error {
		if err := e.cluster.Get(e.ctx, "/runs/"+runID, &run.Run); err != nil {
			return err
		}
		if run.Ended == nil {
			return fmt.Errorf("it is %s", run.State)
		}
		return nil
	}))
	var err error
	run.Machines, err = rig.List[timedTarget](e.ctx, e.cluster, "/runs/"+runID+"/machines")
	e.must(err)
	return run
}

// useOnlyMaster configures minion to connect only to master, and restarts the minion.
func (e *testEnv) useOnlyMaster(minion, master string) error {
	minionIndex := slices.IndexFunc(e.salt.Minions, func(m saltrig.Minion) bool { return m.Name == minion })
	masterIndex := slices.IndexFunc(e.salt.Masters, func(m saltrig.Master) bool { return m.Name == master })
	path := filepath.Join(e.salt.Minions[minionIndex].Conf, "minion")
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	conf := map[string]any{}
	if err := json.Unmarshal(text, &conf); err != nil {
		return err
	}
	conf["master"] = []string{e.salt.Masters[masterIndex].Address}
	if text, err = json.Marshal(conf); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(path, text, 0o600), e.salt.Kill(minion), e.salt.Start(minion))
}

// replaceFile writes a file in one step, so that Salt never reads half of it.
func (e *testEnv) replaceFile(path, text string) {
	e.t.Helper()
	temporary := filepath.Join(e.salt.Dir, "replacement")
	e.must(os.MkdirAll(filepath.Dir(path), 0o755))
	e.must(os.WriteFile(temporary, []byte(text), 0o644))
	e.must(os.Rename(temporary, path))
}

// defineNodegroup sets a nodegroup on the masters. They need no restart, because Salt's clients expand nodegroups.
func (e *testEnv) defineNodegroup(name, definition string, masters ...saltrig.Master) {
	e.t.Helper()
	for _, master := range masters {
		path := filepath.Join(master.Conf, "master.d", "nodegroups.conf")
		e.replaceFile(path, fmt.Sprintf("nodegroups: {%s: %q}\n", name, definition))
	}
}

// loggingCommand returns a command that records its run and its machine for machinesThatExecuted.
func (e *testEnv) loggingCommand() string {
	return `echo "$SP_JOB_INSTANCE $SP_MACHINE_ID" >> ` + filepath.Join(e.cluster.Dir, "ran")
}

// machinesThatExecuted returns the sorted machines on which a run executed loggingCommand, once for each execution.
func (e *testEnv) machinesThatExecuted(runID string) (machines []string) {
	e.t.Helper()
	text, err := os.ReadFile(filepath.Join(e.cluster.Dir, "ran"))
	if !errors.Is(err, os.ErrNotExist) {
		e.must(err)
	}
	for line := range strings.Lines(string(text)) {
		if machine, ok := strings.CutPrefix(line, runID+" "); ok {
			machines = append(machines, strings.TrimSpace(machine))
		}
	}
	slices.Sort(machines)
	return machines
}

// This test checks which machines a run includes and which of them run the command. It covers a minion that is down, a
// minion that uses only one master, and target expressions that can't be resolved.
func TestTargetSelection(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, nil)
	env.must(env.useOnlyMaster("mn05", "m2"))
	env.must(env.salt.Kill("mn06"))
	env.waitForMinion(env.salt.Masters[1], "m5")
	jobs := map[string]map[string]any{
		"one-master": {"targets": "m5", "target_type": "list"},
		"some":       {"targets": "m*", "target_type": "glob", "number_of_targets": 2},
		"tenth":      {"targets": "m[1-5]", "target_type": "pcre", "batch_size": "10%"},
		"ghosts":     {"targets": "role:db", "target_type": "grain"},
		"nodegroup":  {"targets": "nowhere", "target_type": "nodegroup"},
		"compound":   {"targets": "G@role:web and (", "target_type": "compound"},
		"range":      {"targets": "%web", "target_type": "range"},
	}
	for _, job := range jobs {
		job["command"] = "sleep 0.5"
		job["cwd"] = "/"
		job["user"] = "root"
	}
	env.writeJobs("who", jobs)
	runs := map[string]string{}
	for name := range jobs {
		runs[name] = env.startRun(name)
	}
	machinesByState := func(job string) (ok, unreachable []string) {
		run := env.waitForRunEnd(runs[job])
		for _, target := range run.Machines {
			switch target.State {
			case "ok":
				ok = append(ok, target.Machine)
			case "unreachable":
				unreachable = append(unreachable, target.Machine)
			default:
				t.Errorf("%s: %s is %s (%s), want ok or unreachable", job, target.Machine, target.State, target.Text)
			}
		}
		return ok, unreachable
	}
	for _, tc := range []struct {
		job      string
		ok, down int
	}{{"one-master", 1, 0}, {"some", 2, 0}, {"tenth", 5, 0}, {"ghosts", 2, 1}} {
		if ok, down := machinesByState(tc.job); len(ok) != tc.ok || len(down) != tc.down {
			t.Errorf("%s: ok %v, unreachable %v; want %d and %d", tc.job, ok, down, tc.ok, tc.down)
		}
	}
	tenth := env.waitForRunEnd(runs["tenth"]).Machines
	slices.SortFunc(tenth, func(a, b timedTarget) int { return a.Started.Compare(b.Started) })
	for i := 1; i < len(tenth); i++ {
		if tenth[i-1].Ended.IsZero() || tenth[i].Started.Before(tenth[i-1].Ended) {
			t.Errorf("%s started before %s had ended", tenth[i].Machine, tenth[i-1].Machine)
		}
	}

	cmd := exec.CommandContext(env.ctx, env.cluster.Bin.CLI, "config", "check", "--online",
		filepath.Join(env.cluster.Dir, "config"))
	cmd.Env = append(os.Environ(), "SPCTL_ADDR=http://"+env.cluster.Nodes[2].Addr+":8888")
	output, err := cmd.CombinedOutput()
	t.Logf("spctl config check --online: %v\n%s", err, output)
	for _, name := range []string{"nodegroup", "compound", "range"} {
		if run := env.waitForRunEnd(runs[name]); run.State != "launch-failed" || run.Text == "" {
			t.Errorf("%s is %s with text %q, want launch-failed with a reason", name, run.State, run.Text)
		} else {
			t.Logf("%s: %s", name, run.Text)
		}
		if !strings.Contains(string(output), name) {
			t.Errorf("config check --online does not mention %s", name)
		}
	}
	if cmd.ProcessState.ExitCode() != 8 {
		t.Errorf("config check --online exited with %d, want 8", cmd.ProcessState.ExitCode())
	}
	env.must(env.cluster.StopAll())
}
