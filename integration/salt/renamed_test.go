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
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// A minion gets another name while a command runs there and a frequent job goes on, and its old key stays accepted: the long command ends well, and
// each run of the frequent job is executed once, though it matches both names.
func TestRenamedMinion(t *testing.T) {
	w := begin(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) { o.Minions, o.IDs = 2, o.IDs[:2] })
	w.waiting(true)
	job := func(schedule, then string) map[string]any { // only mn02 matches, under each of its names
		return map[string]any{"schedule": schedule, "targets": "m[2-9]", "target_type": "glob", "command": `echo "$SP_JOB_INSTANCE $SP_MACHINE_ID" >> ` + filepath.Join(w.c.Dir, "ran") + then}
	}
	w.configure("renamed", map[string]map[string]any{"queue": job("*/5 * * * * *", ""), "long": job("@yearly", "; sleep 30")})
	w.ran("queue", "m2", 2)
	long := w.start("long")
	w.reaches(long, "m2", "started")
	w.rename(w.salt.Minions[1], "m7")
	w.ran("queue", "m7", 4)
	if m := w.reaches(long, "m2", "ok", "failed", "lost", "not-started", "unreachable"); m.State != "ok" {
		t.Errorf("the long command: %+v", m)
	}
	text, err := os.ReadFile(filepath.Join(w.c.Dir, "ran"))
	w.must(err)
	times := map[string]int{}
	for line := range strings.Lines(string(text)) {
		run := strings.Fields(line)[0]
		if times[run]++; times[run] > 1 {
			t.Errorf("%s was executed %d times:\n%s", run, times[run], text)
		}
	}
	w.must(w.c.StopAll())
}

// ran waits until runs of a job were executed under a machine's name.
func (w *world) ran(job, machine string, runs int) {
	w.t.Helper()
	w.must(rig.WaitFor(w.ctx, 2*time.Minute, job+" to run on "+machine, func() error {
		text, err := os.ReadFile(filepath.Join(w.c.Dir, "ran"))
		n := 0
		for line := range bytes.Lines(text) {
			if bytes.HasPrefix(line, []byte(job+"_")) && bytes.HasSuffix(line, []byte(" "+machine+"\n")) {
				n++
			}
		}
		if n < runs {
			err = errors.Join(err, fmt.Errorf("it did %d times", n))
		}
		return err
	}))
}

// rename gives a minion another id, as an administrator does, and has the masters accept its key under that, too.
func (w *world) rename(m saltrig.Minion, id string) {
	w.t.Helper()
	conf := filepath.Join(m.Conf, "minion")
	text, err := os.ReadFile(conf)
	w.must(err)
	was := fmt.Appendf(nil, "%q: %q", "id", m.ID)
	if !bytes.Contains(text, was) {
		w.t.Fatalf("%s names no %s", conf, was)
	}
	w.must(w.salt.Stop(m.Name))
	w.must(os.WriteFile(conf, bytes.Replace(text, was, fmt.Appendf(nil, "%q: %q", "id", id), 1), 0o600))
	key, err := os.ReadFile(filepath.Join(m.PKI, "minion.pub"))
	w.must(err)
	for _, master := range w.salt.Masters {
		w.must(os.WriteFile(filepath.Join(master.PKI, "minions", id), key, 0o600))
	}
	w.must(w.salt.Start(m.Name))
}
