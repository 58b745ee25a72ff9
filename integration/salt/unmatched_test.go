//go:build system

package salt

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// The masters take m2's data for that of m1, too. What is meant for m2 runs there alone, whatever decides who is meant, with a wrapper or without.
func TestOwnDataHasTheLastWord(t *testing.T) {
	w := begin(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions, o.IDs = 2, o.IDs[:2]
		o.MasterOpts = map[string]any{"nodegroups": map[string]string{"db": "G@role:db"}}
	})
	for _, m := range w.salt.Masters {
		w.must(m.Mistake("m2", "m1"))
	}
	ran, jobs := filepath.Join(w.c.Dir, "ran"), map[string]map[string]any{}
	for kind, targets := range map[string]string{
		"grain": "role:db", "grain_pcre": "role:d.$", "pillar": "tier:back", "pillar_pcre": "tier:b.*k", "compound": "G@role:db and m*", "nodegroup": "db",
	} {
		for _, wrapper := range []bool{true, false} {
			name := fmt.Sprintf("%s-%v", kind, wrapper)
			jobs[name] = map[string]any{
				"command": "echo '" + name + " {{ 1 }}' >> " + ran, "targets": targets, "target_type": kind, "use_wrapper": wrapper, "cwd": "/", "user": "root",
			}
		}
	}
	w.configure("own", jobs)
	runs := map[string]string{}
	for name := range jobs {
		runs[name] = w.start(name)
	}
	for name, run := range runs {
		if m := w.reaches(run, "m2", "ok", "failed", "lost", "not-started", "unreachable", "unmatched"); m.State != "ok" {
			t.Errorf("%s on m2: %+v", name, m)
		}
		want := "unmatched"
		switch name { // it does not hear of it, and nobody is there to tell
		case "nodegroup-true":
			want = "not-started"
		case "nodegroup-false":
			want = "lost"
		}
		if m := w.reaches(run, "m1", "ok", "failed", "lost", "not-started", "unreachable", "unmatched"); m.State != want || !strings.HasPrefix(name, "nodegroup") && !strings.Contains(m.Text, "own data") {
			t.Errorf("%s on m1: %+v", name, m)
		}
	}
	text, err := os.ReadFile(ran)
	w.must(err)
	for name := range jobs {
		if n := bytes.Count(text, []byte(name+" {{ 1 }}\n")); n != 1 {
			t.Errorf("%s ran %d times", name, n)
		}
	}
	w.salted(w.ctx, w.salt.Masters[0], "salt", "m1", "saltutil.refresh_pillar") // as the replicated state tells people
	w.must(rig.WaitFor(w.ctx, 30*time.Second, "the masters to know better", func() error {
		var matched struct {
			Machines []struct{ Machine string }
		}
		err := w.c.Get(w.ctx, "/jobs/grain-true/targets", &matched)
		if err == nil && (len(matched.Machines) != 1 || matched.Machines[0].Machine != "m2") {
			err = fmt.Errorf("it matches %v", matched.Machines)
		}
		return err
	}))
	w.must(w.c.StopAll())
}
