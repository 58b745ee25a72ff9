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
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// A secret from the pillar reaches the command unchanged, or the command doesn't start. It is in no job cache,
// returner or event, and not in Saltpeter's files.
func TestPillarSecrets(t *testing.T) {
	returned := filepath.Join(t.TempDir(), "returned.json")
	w := begin(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Masters, o.Minions, o.IDs = 1, 1, o.IDs[:1]
		o.MinionOpts = map[string]any{
			"cache_jobs": true, "return": "rawfile_json", "rawfile_json.filename": returned,
		}
	})
	events := record(t, w.salt, w.salt.Masters[0])
	token, control := "token"+rand.Text(), "control"+rand.Text()
	const awkward = "é \"a\" 'b' \\n $c <&> {{ 1 }} 🔑\r\nsecond line\n"
	pillar, err := json.Marshal(map[string]any{
		"app": map[string]any{"token": token, "list": []any{"first", 12345678901}},
		"007": "bond", "on": "switch", "-a b=é, #c": awkward, "long": strings.Repeat("x", 140_000),
	})
	w.must(err)
	sls := filepath.Join(w.salt.Dir, "pillar", "rig.sls")
	w.must(os.WriteFile(sls, append([]byte("#!json\n"), pillar...), 0o600))

	received := filepath.Join(t.TempDir(), "received")
	job := func(keys ...string) map[string]any {
		secrets, command := map[string]any{}, "printf '%s|'"
		for i, key := range keys {
			secrets[fmt.Sprint("S", i)] = map[string]string{"pillar": key}
			command += fmt.Sprintf(` "$S%d"`, i)
		}
		command += " >" + received + "; echo $S0"
		return map[string]any{"command": command, "targets": "m1", "cwd": "/", "secrets": secrets}
	}
	w.configure("pillar", map[string]map[string]any{
		"right":   job("app:token", "app:list:1", "007", "on", "-a b=é, #c"),
		"missing": job("007", "app:none"),
		"mapping": job("app"),
		"long":    job("long"),
	})
	run := func(job string) rig.Target {
		return w.reaches(w.start(job), "m1", "ok", "failed", "not-started", "unreachable", "lost")
	}
	wantRefusal := func(job, want string) {
		if got := run(job); got.State != "not-started" || !strings.Contains(got.Text, want) {
			t.Errorf("%s: got %+v, want not-started with %q", job, got, want)
		}
	}

	if got := run("right"); got.State != "ok" || got.Stored != len("***\n") {
		t.Fatalf("got %+v, want ok with masked output", got)
	}
	got, err := os.ReadFile(received)
	w.must(err)
	if want := token + "|12345678901|bond|switch|" + awkward + "|"; string(got) != want {
		t.Errorf("the command got %q, want %q", got, want)
	}
	wantRefusal("missing", "secret S1: the machine's pillar has no text at app:none")
	wantRefusal("mapping", "secret S0: the machine's pillar has no text at app")
	wantRefusal("long", "secret S0: is too long")
	top := filepath.Join(w.salt.Dir, "pillar", "top.sls")
	w.must(os.WriteFile(top, []byte("base:\n  '*': [rig, absent]\n"), 0o600))
	wantRefusal("right", "pillar has errors")

	// The control word shows that the search would find a result in each place.
	w.salted(w.ctx, w.salt.Masters[0], "salt", "--timeout=60", "m1", "test.echo", control)
	w.must(rig.WaitFor(w.ctx, time.Minute, "the control word on the event bus", func() error {
		if !bytes.Contains(events.all(), []byte(`"return": "`+control)) {
			return fmt.Errorf("no event has %s", control)
		}
		return nil
	}))
	if searchFor(token).in(events.all()) {
		t.Error("the secret is on the event bus")
	}
	stores := []string{
		filepath.Join(w.salt.Dir, "m1", "cache", "jobs"),
		filepath.Join(w.salt.Dir, "mn01", "cache", "minion_jobs"),
		filepath.Dir(returned),
	}
	for _, dir := range stores {
		w.must(rig.WaitFor(w.ctx, time.Minute, "the control word in "+dir, func() error {
			if found, _, err := searchFor(control).below(dir); len(found) == 0 {
				return fmt.Errorf("it is not there (%w)", err)
			}
			return nil
		}))
	}
	for _, dir := range append(stores, filepath.Join(w.salt.Dir, "mn01"), w.c.Dir) {
		if found, _, err := searchFor(token).below(dir); err != nil || len(found) > 0 {
			t.Errorf("the secret is in %v (%v)", found, err)
		}
	}
	w.must(w.c.StopAll())
}
