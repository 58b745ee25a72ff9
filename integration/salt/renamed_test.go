//go:build system

package salt

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// This test renames a minion while it runs a long command and a frequent job, and leaves its old key accepted. The long
// command must succeed. Each run of the frequent job must execute only once, although the job matches both names.
func TestRenamedMinionRunsEachJobOnce(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions = 2
		o.IDs = o.IDs[:2]
	})
	env.setStandbyWrappers(true)
	newJob := func(schedule, commandSuffix string) map[string]any { // matches only mn02, under both of its names
		command := `echo "$SP_JOB_INSTANCE $SP_MACHINE_ID" >> ` + filepath.Join(env.cluster.Dir, "ran") + commandSuffix
		return map[string]any{"schedule": schedule, "targets": "m[2-9]", "target_type": "glob", "command": command}
	}
	releaseFile := filepath.Join(env.cluster.Dir, "release")
	env.writeJobs("renamed", map[string]map[string]any{
		"queue": newJob("*/5 * * * * *", ""),
		"long":  newJob("@yearly", "; until [ -e "+releaseFile+" ]; do sleep 0.2; done"),
	})
	env.waitForExecutions("queue", "m2", 2)
	longRun := env.startRun("long")
	env.waitForState(longRun, "m2", "started")
	env.renameMinion(env.salt.Minions[1], "m7")
	env.waitForExecutions("queue", "m7", 4)
	env.must(os.WriteFile(releaseFile, nil, 0o644))
	target := env.waitForState(longRun, "m2", "ok", "failed", "lost", "not-started", "unreachable")
	if target.State != "ok" {
		t.Errorf("target of the long command = %+v, want ok", target)
	}
	text, err := os.ReadFile(filepath.Join(env.cluster.Dir, "ran"))
	env.must(err)
	executions := map[string]int{}
	for line := range strings.Lines(string(text)) {
		run := strings.Fields(line)[0]
		executions[run]++
		if executions[run] > 1 {
			t.Errorf("%s was executed %d times, want at most once:\n%s", run, executions[run], text)
		}
	}
	env.must(env.cluster.StopAll())
}

// waitForExecutions waits until job has executed at least minRuns times under the given machine name.
func (e *testEnv) waitForExecutions(job, machine string, minRuns int) {
	e.t.Helper()
	e.must(rig.Await(e.ctx, job+" to run on "+machine, func() error {
		text, err := os.ReadFile(filepath.Join(e.cluster.Dir, "ran"))
		n := 0
		for line := range bytes.Lines(text) {
			if bytes.HasPrefix(line, []byte(job+"_")) && bytes.HasSuffix(line, []byte(" "+machine+"\n")) {
				n++
			}
		}
		if n < minRuns {
			err = errors.Join(err, fmt.Errorf("it did %d times", n))
		}
		return err
	}))
}

// renameMinion changes a minion's ID as an administrator would, and makes the masters accept its key under newID too.
func (e *testEnv) renameMinion(minion saltrig.Minion, newID string) {
	e.t.Helper()
	conf := filepath.Join(minion.Conf, "minion")
	text, err := os.ReadFile(conf)
	e.must(err)
	oldSetting := fmt.Appendf(nil, "%q: %q", "id", minion.ID)
	if !bytes.Contains(text, oldSetting) {
		e.t.Fatalf("%s does not contain %s", conf, oldSetting)
	}
	e.must(e.salt.Stop(minion.Name))
	e.must(os.WriteFile(conf, bytes.Replace(text, oldSetting, fmt.Appendf(nil, "%q: %q", "id", newID), 1), 0o600))
	key, err := os.ReadFile(filepath.Join(minion.PKI, "minion.pub"))
	e.must(err)
	for _, master := range e.salt.Masters {
		e.must(os.WriteFile(filepath.Join(master.PKI, "minions", newID), key, 0o600))
	}
	e.must(e.salt.Start(minion.Name))
}
