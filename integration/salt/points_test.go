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

	"github.com/syscollective/saltpeter/integration/crash"
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// launchPoints lie on the way of a launch through Salt, in its order: while targets are resolved, between claim and publish,
// between publish and grant, and while wrappers run.
var launchPoints = []string{
	"resolve.before:kill", "resolve.before:stop", "resolve.after:kill",
	"propose.after.LaunchBatch:kill", "publish.before:kill", "publish.before:stop",
	"publish.after:kill", "publish.after:stop", "claim.before:stop", "claim.after:kill",
	"apply.before.StartTarget:kill", "reply.before.start:kill", "reply.before.start:stop", "grant.after:stop",
	"journal.after:kill", "exec.after:kill", "commit.after.Report:kill", "reply.before.report:stop", "result.before:kill",
}

// Leaders and wrappers are killed and stopped at the seams of a launch, with real minions as machines. The points and the checks are
// those of make crashpoints.
func TestCrashPointsOnSalt(t *testing.T) {
	ids := []string{"m1", "m2", "m3"}
	r := saltrig.Start(t, saltrig.Options{Masters: 2, Minions: len(ids), IDs: ids})
	dir, err := os.MkdirTemp("", "sp-salt")
	if err != nil {
		t.Fatal(err)
	}
	s := crash.Sweep{Dir: dir, Seed: 1, Length: len(launchPoints), Side: 1, Pace: 3, Log: t.Output(), Prepare: func(c *rig.Cluster) error {
		c.Salt = true
		for i, n := range c.Nodes {
			n.Args = append(n.Args, saltArgs(c, r, i)...)
		}
		return c.WriteConfig()
	}}
	for _, p := range launchPoints {
		c, err := crash.ParseCase(p + ":3")
		if err != nil {
			t.Fatal(err)
		}
		s.Cases = append(s.Cases, c)
	}
	results, err := s.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var table bytes.Buffer
	failed := crash.Report(&table, results, s.Seed)
	t.Log("\n" + table.String())
	if failed > 0 {
		t.Fatalf("%d cases failed; files are kept in %s", failed, dir)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Error(err)
	}
}

// slowWrapper notes each start, and lets the first wrapper wait, in a session of its own as wrappers have, until the file go is there.
const slowWrapper = `#!/bin/sh
echo start >> %[1]s/wrappers
if mkdir %[1]s/held 2> /dev/null; then
  setsid sh -c 'until [ -e %[1]s/go ]; do sleep 0.1; done; shift; %[2]s run "$@"; echo $? > %[1]s/refused' sh "$@" < /dev/null > /dev/null 2>&1 &
  exit 0
fi
exec %[2]s "$@"
`

// A minion that is restarted forgets which publications it has seen, so the next one under the same id starts a second wrapper.
// One of them executes.
func TestMinionRestartedBetweenPublishes(t *testing.T) {
	w := begin(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}})
	in := func(name string) string { return filepath.Join(w.c.Dir, name) }
	lines := func(name string, want int) {
		t.Helper()
		w.must(rig.WaitFor(w.ctx, time.Minute, fmt.Sprintf("%d lines in %s", want, name), func() error {
			b, err := os.ReadFile(in(name))
			if n := strings.Count(string(b), "\n"); n != want {
				return fmt.Errorf("there are %d: %w", n, err)
			}
			return nil
		}))
	}
	w.must(os.WriteFile(in("slow.sh"), fmt.Appendf(nil, slowWrapper, w.c.Dir, w.c.Bin.Wrapper), 0o755))
	w.configure("slow", map[string]map[string]any{
		"slow": {"command": "echo $$ >> " + in("ran"), "targets": "m1", "target_type": "list", "cwd": "/", "user": "root", "wrapper_path": in("slow.sh")},
	})
	run := w.start("slow")
	lines("wrappers", 1)
	w.must(w.salt.Kill("mn01"))
	w.must(w.salt.Start("mn01"))
	lines("wrappers", 2)
	if m := w.reaches(run, "m1", "ok", "failed", "not-started", "unreachable", "lost"); m.State != "ok" {
		t.Errorf("by the second wrapper: %+v", m)
	}
	w.must(os.WriteFile(in("go"), nil, 0o644))
	lines("refused", 1)
	lines("ran", 1)
	if m := w.machine(run, "m1"); m.State != "ok" || m.Presumed || m.TwoHosts {
		t.Errorf("after the first wrapper came, too: %+v", m)
	}
	w.must(w.c.StopAll())
}
