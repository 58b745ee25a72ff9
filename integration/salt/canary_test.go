//go:build system

package salt

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// logEverything sets the most verbose log level on masters and minions.
func logEverything(o *saltrig.Options) {
	o.MasterOpts = map[string]any{"log_level_logfile": "all"}
	o.MinionOpts = map[string]any{"log_level_logfile": "all"}
}

func secretJob(secret, targets string, overrides map[string]any) map[string]any {
	job := map[string]any{
		"command": fmt.Sprintf(`[ "$TOP_SECRET" = '%s' ] && echo it is known; sleep 4`, secret),
		"env":     map[string]any{"TOP_SECRET": secret},
		"targets": targets, "target_type": "list", "cwd": "/", "user": "root",
	}
	for k, v := range overrides {
		job[k] = v
	}
	return job
}

// A secret in a job's command and environment must reach only the command. It must not appear in Salt's job cache,
// event bus or logs, in the command line of any other process, in Saltpeter's logs or file names, or in a wrapper's
// files. As a control, the same search must find a marker that is passed to Salt and is also the name of a job.
//
// A secret that the machine reads locally (the secrets key) must not appear anywhere, even though the command prints
// it.
func TestSecretsDoNotLeak(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, logEverything)
	secret, marker := "canary"+rand.Text(), "planted"+rand.Text()
	var buses []*busRecorder
	for _, master := range env.salt.Masters {
		buses = append(buses, recordBus(t, env.salt, master))
	}
	localSecret, secretFile := "hidden"+rand.Text(), filepath.Join(t.TempDir(), "secret")
	env.must(os.WriteFile(secretFile, []byte(localSecret+"\n"), 0o600))
	env.writeJobs("secret", map[string]map[string]any{
		"hider": {
			"command":     `echo "it is $HIDDEN"; sleep 2`,
			"targets":     "m1,m2",
			"target_type": "list",
			"cwd":         "/",
			"user":        "root",
			"secrets":     map[string]any{"HIDDEN": map[string]any{"file": secretFile}},
		},
		"secretive":   secretJob(secret, "m1,m2,m3,m4,m5,m6", nil),
		"nowhere":     secretJob(secret, "m1,m2", map[string]any{"wrapper_path": "/nonexistent/sp_wrapper"}),
		"no-such-job": secretJob(secret, "m3", map[string]any{"user": "no-such-user"}),
		marker:        {"command": "true", "targets": "m1", "target_type": "list", "cwd": "/", "user": "root"},
	})
	secretWatcher := startProcessWatcher(newSearcher(secret), env.cluster.Bin.Wrapper)
	markerWatcher := startProcessWatcher(newSearcher(marker), env.cluster.Bin.Wrapper)
	run := env.startRun("secretive")
	for _, id := range env.salt.IDs() {
		env.waitForState(run, id, "started", "ok")
	}
	env.must(env.salt.Kill("mn05")) // while its command is running
	env.assertSecretNotOnDisk(secret, "while commands run")
	localSecretRun := env.startRun("hider")
	noWrapperRun, noUserRun := env.startRun("nowhere"), env.startRun("no-such-job")
	env.plantMarker(marker)
	for _, id := range env.salt.IDs() {
		got := env.waitForState(run, id, "ok", "failed", "lost", "unreachable", "not-started")
		if got.State != "ok" || got.Stored != len("it is known\n") {
			t.Errorf("target on %s = %+v, want ok with the expected output size", id, got)
		}
	}
	noUserTarget := env.waitForState(noUserRun, "m3", "ok", "failed", "not-started")
	if noUserTarget.State != "not-started" && noUserTarget.State != "failed" {
		t.Errorf("target with an unknown user = %+v, want not-started or failed", noUserTarget)
	}
	for _, id := range []string{"m1", "m2"} {
		got := env.waitForState(noWrapperRun, id, "ok", "failed", "not-started", "unreachable")
		if got.State != "not-started" {
			t.Errorf("target on %s without a wrapper = %+v, want not-started", id, got)
		}
	}
	found, allowedHits, scans := secretWatcher.stop()
	t.Logf("%d looks at all processes; the commands' own had the secret %d times", scans, allowedHits)
	if len(found) > 0 || allowedHits == 0 {
		t.Errorf("secret seen %d times in the commands (want > 0) and elsewhere (want none): %s",
			allowedHits, strings.Join(found, "\n"))
	}
	if found, _, _ := markerWatcher.stop(); len(found) == 0 {
		t.Error("the marker passed to Salt was not seen in any command line")
	}
	env.assertSecretNotOnDisk(secret, "afterwards")
	for _, id := range []string{"m1", "m2"} {
		got := env.waitForState(localSecretRun, id, "ok", "failed", "not-started")
		if got.State != "ok" || got.Stored != len("it is ***\n") {
			t.Errorf("target on %s = %+v, want ok with the secret masked", id, got)
		}
	}
	// The local secret must not even be in Saltpeter's own state and configuration.
	for _, dir := range []string{env.salt.Dir, env.cluster.Dir} {
		if found, _, err := newSearcher(localSecret).searchDir(dir); err != nil || len(found) > 0 {
			t.Errorf("the machine's local secret was found in %s (error %v)", strings.Join(found, "\n"), err)
		}
	}
	for i, bus := range buses {
		if text := bus.contents(); newSearcher(secret).foundIn(text) || !newSearcher(marker).foundIn(text) {
			t.Errorf("event bus of %s: has secret = %v, has marker = %v; want false, true",
				env.salt.Masters[i].Name, newSearcher(secret).foundIn(text), newSearcher(marker).foundIn(text))
		}
	}
	env.assertMarkerOnDisk(marker)
}

// plantMarker puts marker where the searches must find it. It passes marker to Salt through each master, and runs the
// job that is named marker.
func (e *testEnv) plantMarker(marker string) {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(e.ctx, await.Limit)
	defer cancel()
	for _, master := range e.salt.Masters {
		e.runSaltCommand(ctx, master, "salt", "--timeout=60", "m6", "cmd.run", "sleep 2; echo "+marker)
	}
	e.waitForState(e.startRun(marker), "m1", "ok")
}

// assertSecretNotOnDisk searches the files of Salt and Saltpeter for secret. It skips the contents of Saltpeter's state
// and configuration, which are expected to contain the secret.
func (e *testEnv) assertSecretNotOnDisk(secret, when string) {
	e.t.Helper()
	except := []string{filepath.Join(e.cluster.Dir, "config"), filepath.Join(e.cluster.Dir, "bin")}
	for _, n := range e.cluster.Nodes {
		except = append(except, filepath.Join(n.Dir, "data"))
	}
	total := 0
	for _, dir := range []string{e.salt.Dir, e.cluster.Dir} {
		found, files, err := newSearcher(secret).searchDir(dir, except...)
		e.must(err)
		total += files
		if len(found) > 0 {
			e.t.Errorf("%s, the secret was found in %s", when, strings.Join(found, "\n"))
		}
	}
	e.t.Logf("%s: searched %d files", when, total)
}

// assertMarkerOnDisk checks that the search finds the planted marker in a minion's log, in the masters' job caches and
// logs, and in the nodes' job logs.
func (e *testEnv) assertMarkerOnDisk(marker string) {
	e.t.Helper()
	dirs := map[string]string{"minion's log": filepath.Join(e.salt.Dir, "mn06", "logs")}
	for _, master := range e.salt.Masters {
		dirs["job cache of "+master.Name] = filepath.Join(e.salt.Dir, master.Name, "cache", "jobs")
		dirs["log of "+master.Name] = filepath.Join(e.salt.Dir, master.Name, "logs")
	}
	for _, n := range e.cluster.Nodes {
		dirs["job logs of "+n.Name] = filepath.Join(n.Dir, "log")
	}
	for description, dir := range dirs {
		// Logs are written a moment after the run has ended.
		e.must(rig.Await(e.ctx, "the marker in the "+description, func() error {
			found, _, err := newSearcher(marker).searchDir(dir)
			if err == nil && len(found) == 0 {
				return fmt.Errorf("no file in %s has it", dir)
			}
			return err
		}))
	}
	journal := filepath.Join(e.salt.Dir, "mn01", "sp_wrapper")
	if _, err := os.Stat(journal); err != nil {
		e.t.Errorf("the wrapper's directory was not searched: %v", err)
	}
}
