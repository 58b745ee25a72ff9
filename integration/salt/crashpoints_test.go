//go:build system

package salt

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/crash"
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// launchCrashPoints are the crash points that a launch through Salt passes, in order. They cover target resolution, the
// time between claim and publish, the time between publish and grant, and running wrappers.
var launchCrashPoints = []string{
	"resolve.before:kill", "resolve.before:stop", "resolve.after:kill",
	"propose.after.LaunchBatch:kill", "publish.before:kill", "publish.before:stop",
	"publish.after:kill", "publish.after:stop", "claim.before:stop", "claim.after:kill",
	"apply.before.StartTarget:kill", "reply.before.start:kill", "reply.before.start:stop", "grant.after:stop",
	"journal.after:kill", "exec.after:kill", "commit.after.Report:kill", "reply.before.report:stop",
	"result.before:kill",
}

// This test kills and pauses leaders and wrappers at the crash points of a launch, with real minions as machines. It
// uses the same crash points and checks as "make crashpoints".
func TestCrashPointsOnSalt(t *testing.T) {
	t.Parallel()
	ids := []string{"m1", "m2", "m3"}
	saltRig := saltrig.Start(t, saltrig.Options{Masters: 2, Minions: len(ids), IDs: ids})
	dir, err := os.MkdirTemp("", "sp-salt")
	if err != nil {
		t.Fatal(err)
	}
	sweep := crash.Sweep{
		Dir:         dir,
		Seed:        1,
		ChainLength: len(launchCrashPoints),
		Parallel:    1,
		Log:         t.Output(),
		// A real minion needs up to a second of processor time for each job, and answers a ping only after its backlog.
		Slowdown: 8,
		Timeouts: "  start_window: 35\n  silence_to_ping: 5\n  ping_timeout: 25\n  lost_after: 45\n",
		Prepare: func(c *rig.Cluster) error {
			c.UseSalt = true
			for i, n := range c.Nodes {
				n.Args = append(n.Args, saltArgs(c, saltRig, i)...)
			}
			return c.WriteConfig()
		},
	}
	for _, point := range launchCrashPoints {
		crashCase, err := crash.ParseCase(point + ":3")
		if err != nil {
			t.Fatal(err)
		}
		sweep.Cases = append(sweep.Cases, crashCase)
	}
	results, err := sweep.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var table bytes.Buffer
	failed := crash.Report(&table, results, sweep.Seed)
	t.Log("\n" + table.String())
	if failed > 0 {
		t.Fatalf("%d cases failed; files are kept in %s", failed, dir)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Error(err)
	}
}

// slowWrapperScript logs each wrapper start, and delays the first wrapper until a file named "go" exists. Like a real
// wrapper, the delayed one runs in its own session.
const slowWrapperScript = `#!/bin/sh
echo start >> %[1]s/wrappers
if mkdir %[1]s/held 2> /dev/null; then
  setsid sh -c 'until [ -e %[1]s/go ]; do sleep 0.1; done; shift; %[2]s run "$@"; echo $? > %[1]s/refused' ` +
	`sh "$@" < /dev/null > /dev/null 2>&1 &
  exit 0
fi
exec %[2]s "$@"
`

// A restarted minion forgets which publications it has seen, so the next publication with the same ID starts a second
// wrapper. Only one of the two wrappers may run the command.
func TestMinionRestartedBetweenPublishes(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions = 1
		o.IDs = o.IDs[:1]
	})
	pathOf := func(name string) string { return filepath.Join(env.cluster.Dir, name) }
	waitForLines := func(name string, want int) {
		t.Helper()
		env.must(rig.Await(env.ctx, fmt.Sprintf("%d lines in %s", want, name), func() error {
			text, err := os.ReadFile(pathOf(name))
			if n := strings.Count(string(text), "\n"); n != want {
				return fmt.Errorf("there are %d: %w", n, err)
			}
			return nil
		}))
	}
	env.must(os.WriteFile(pathOf("slow.sh"),
		fmt.Appendf(nil, slowWrapperScript, env.cluster.Dir, env.cluster.Bin.Wrapper), 0o755))
	env.writeJobs("slow", map[string]map[string]any{
		"slow": {
			"command":      "echo $$ >> " + pathOf("ran"),
			"targets":      "m1",
			"target_type":  "list",
			"cwd":          "/",
			"user":         "root",
			"wrapper_path": pathOf("slow.sh"),
		},
	})
	run := env.startRun("slow")
	waitForLines("wrappers", 1)
	env.must(env.salt.Kill("mn01"))
	env.must(env.salt.Start("mn01"))
	waitForLines("wrappers", 2)
	target := env.waitForState(run, "m1", "ok", "failed", "not-started", "unreachable", "lost")
	if target.State != "ok" {
		t.Errorf("target after the second wrapper ran = %+v, want ok", target)
	}
	env.must(os.WriteFile(pathOf("go"), nil, 0o644))
	waitForLines("refused", 1)
	waitForLines("ran", 1)
	target = env.getTarget(run, "m1")
	if target.State != "ok" || target.Presumed || target.TwoHosts {
		t.Errorf("target after the first wrapper connected = %+v, want ok, not presumed, one host", target)
	}
	env.must(env.cluster.StopAll())
}
