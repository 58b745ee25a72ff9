//go:build system

package salt

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// A secret from the pillar reaches the command unchanged, or the command doesn't start. It is in no job cache,
// returner or event, and not in Saltpeter's files.
func TestPillarSecrets(t *testing.T) {
	t.Parallel()
	returnerFile := filepath.Join(t.TempDir(), "returned.json")
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Masters = 1
		o.Minions = 1
		o.IDs = o.IDs[:1]
		o.MinionOpts = map[string]any{
			"cache_jobs": true, "return": "rawfile_json", "rawfile_json.filename": returnerFile,
		}
	})
	events := recordBus(t, env.salt, env.salt.Masters[0])
	token, control := "token"+rand.Text(), "control"+rand.Text()
	const specialChars = "é \"a\" 'b' \\n $c <&> {{ 1 }} 🔑\r\nsecond line\n"
	pillar, err := json.Marshal(map[string]any{
		"app": map[string]any{"token": token, "list": []any{"first", 12345678901}},
		"007": "bond", "on": "switch", "-a b=é, #c": specialChars, "long": strings.Repeat("x", 140_000),
	})
	env.must(err)
	sls := filepath.Join(env.salt.Dir, "pillar", "rig.sls")
	env.must(os.WriteFile(sls, append([]byte("#!json\n"), pillar...), 0o600))

	receivedFile := filepath.Join(t.TempDir(), "received")
	newJob := func(keys ...string) map[string]any {
		secrets, command := map[string]any{}, "printf '%s|'"
		for i, key := range keys {
			secrets[fmt.Sprint("S", i)] = map[string]string{"pillar": key}
			command += fmt.Sprintf(` "$S%d"`, i)
		}
		command += " >" + receivedFile + "; echo $S0"
		return map[string]any{"command": command, "targets": "m1", "cwd": "/", "secrets": secrets}
	}
	env.writeJobs("pillar", map[string]map[string]any{
		"right":   newJob("app:token", "app:list:1", "007", "on", "-a b=é, #c"),
		"missing": newJob("007", "app:none"),
		"mapping": newJob("app"),
		"long":    newJob("long"),
	})
	runJob := func(job string) rig.Target {
		return env.waitForState(env.startRun(job), "m1", "ok", "failed", "not-started", "unreachable", "lost")
	}
	assertNotStarted := func(job, want string) {
		if got := runJob(job); got.State != "not-started" || !strings.Contains(got.Text, want) {
			t.Errorf("%s: got %+v, want not-started with %q", job, got, want)
		}
	}

	if got := runJob("right"); got.State != "ok" || got.Stored != len("***\n") {
		t.Fatalf("got %+v, want ok with masked output", got)
	}
	got, err := os.ReadFile(receivedFile)
	env.must(err)
	if want := token + "|12345678901|bond|switch|" + specialChars + "|"; string(got) != want {
		t.Errorf("the command got %q, want %q", got, want)
	}
	assertNotStarted("missing", "secret S1: the machine's pillar has no text at app:none")
	assertNotStarted("mapping", "secret S0: the machine's pillar has no text at app")
	assertNotStarted("long", "secret S0: is too long")
	top := filepath.Join(env.salt.Dir, "pillar", "top.sls")
	env.must(os.WriteFile(top, []byte("base:\n  '*': [rig, absent]\n"), 0o600))
	assertNotStarted("right", "pillar has errors")

	// The control word shows that the search would find a result in each place.
	env.runSaltCommand(env.ctx, env.salt.Masters[0], "salt", "--timeout=60", "m1", "test.echo", control)
	env.must(rig.Await(env.ctx, "the control word on the event bus", func() error {
		if !bytes.Contains(events.contents(), []byte(`"return": "`+control)) {
			return fmt.Errorf("no event has %s", control)
		}
		return nil
	}))
	if newSearcher(token).foundIn(events.contents()) {
		t.Error("the secret is on the event bus")
	}
	stores := []string{
		filepath.Join(env.salt.Dir, "m1", "cache", "jobs"),
		filepath.Join(env.salt.Dir, "mn01", "cache", "minion_jobs"),
		filepath.Dir(returnerFile),
	}
	for _, dir := range stores {
		env.must(rig.Await(env.ctx, "the control word in "+dir, func() error {
			if found, _, err := newSearcher(control).searchDir(dir); len(found) == 0 {
				return fmt.Errorf("it is not there (%w)", err)
			}
			return nil
		}))
	}
	for _, dir := range append(stores, filepath.Join(env.salt.Dir, "mn01"), env.cluster.Dir) {
		if found, _, err := newSearcher(token).searchDir(dir); err != nil || len(found) > 0 {
			t.Errorf("the secret is in %v (%v)", found, err)
		}
	}
	env.must(env.cluster.StopAll())
}
