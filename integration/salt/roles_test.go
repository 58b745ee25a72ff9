//go:build system

package salt

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
	"github.com/syscollective/saltpeter/internal/model"
)

// newRoleEnv returns two masters and two minions. The job "role" runs on the holder of a pillar role, which is m1.
func newRoleEnv(t *testing.T, saltLaunch string) *testEnv {
	root, err := rig.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions, o.IDs = 2, o.IDs[:2]
		o.States = filepath.Join(root, "deploy", "salt")
	})
	env.runSaltCommand(env.ctx, env.salt.Masters[0], "salt", "-t", "60", "*", "saltutil.sync_modules")
	settings := "saltpeter_config: {salt_launch: " + saltLaunch + "}"
	env.must(os.WriteFile(filepath.Join(env.cluster.Dir, "config", "launch.yaml"), []byte(settings), 0o600))
	env.setHolders("['m1']")
	env.refreshPillars(env.salt.Masters...)
	env.writeRoleJob("@yearly")
	env.assertRoleRun("m1", "")
	return env
}

// setHolders changes the pillar's source. holders is a Jinja expression for a list of IDs.
func (e *testEnv) setHolders(holders string) {
	text := fmt.Sprintf("duty: {{ 'primary' if grains.id in %s else 'standby' }}\n", holders)
	e.replaceFile(filepath.Join(e.salt.Dir, "pillar", "rig.sls"), text)
}

func (e *testEnv) refreshPillars(masters ...saltrig.Master) {
	for _, master := range masters {
		e.runSaltCommand(e.ctx, master, "salt", "-t", "60", "*", "saltutil.refresh_pillar", "wait=True")
	}
}

// assertRoleRun starts the job "role". wantFailure is a part of a machine's text, or "" if the run must be ok.
func (e *testEnv) assertRoleRun(wantExecuted, wantFailure string) {
	e.t.Helper()
	run := e.waitForRunEnd(e.startRun("role"))
	executed := strings.Join(e.machinesThatExecuted(run.ID), " ")
	hasText := func(t timedTarget) bool { return strings.Contains(t.Text, wantFailure) }
	isAsWanted := slices.ContainsFunc(run.Machines, hasText) && (run.State == "ok") == (wantFailure == "")
	if executed != wantExecuted || !isAsWanted {
		e.t.Errorf("the command ran on %q in %+v; want %q and %q", executed, run, wantExecuted, wantFailure)
	}
}

func TestRoleThatHighstateMovesFailsUntilRefresh(t *testing.T) {
	t.Parallel()
	for _, launch := range []string{"cmd.run_all", model.SaltLaunchModule} {
		t.Run(launch, func(t *testing.T) {
			t.Parallel()
			env := newRoleEnv(t, launch)
			env.setHolders("['m2']")

			env.runSaltCommand(env.ctx, env.salt.Masters[0], "salt", "-t", "60", "*", "state.single", "test.nop", "x")

			env.assertRoleRun("", "whether m2 matches the targets: its minion says no")
			env.refreshPillars(env.salt.Masters...)
			env.assertRoleRun("m2", "")
			env.must(env.cluster.StopAll())
		})
	}
}

func TestMastersWithDifferentSourcesRunNeitherHolder(t *testing.T) {
	t.Parallel()
	env := newRoleEnv(t, "cmd.run_all")

	env.setHolders(fmt.Sprintf("['m2' if opts.interface == '%s' else 'm1']", env.salt.Masters[0].Address))
	env.refreshPillars(env.salt.Masters...)

	env.assertRoleRun("", "give the masters the same pillar sources")
	env.must(env.cluster.StopAll())
}
