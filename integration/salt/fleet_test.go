//go:build system

package salt

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
)

const (
	numSimulated = 200 // machines that the masters accept but the test simulates
	numSilent    = 4   // simulated machines that never respond
)

// fleetCommand runs for two seconds, and fails on every fiftieth simulated machine.
const fleetCommand = `sleep 2; echo "done on $SP_MACHINE_ID"; case $SP_MACHINE_ID in s?50|s?00) exit 3;; esac`

// One run covers 200 simulated machines and all real minions, and spctl start --follow must print each machine's states
// while the run is in progress. The masters accept the simulated machines, but no minion runs for them. The test starts
// their wrappers from the launch on the event bus, as a minion would.
func TestFollowTwoHundredMachines(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}})
	env.acceptSimulatedMachines()
	buses := []*busRecorder{recordBus(t, env.salt, env.salt.Masters[0]), recordBus(t, env.salt, env.salt.Masters[1])}
	// Simulated machines don't answer pings, and a busy host needs a long time to start them all.
	env.setSilenceToPing("10m")
	env.writeJobs("fleet", map[string]map[string]any{
		"fleet": {"command": fleetCommand, "targets": "*", "target_type": "glob", "cwd": "/", "user": "root"},
	})

	follower := env.startAndFollow("fleet")
	launch := waitForJobLaunch(env, buses, "fleet")
	for i := numSilent + 1; i <= numSimulated; i++ {
		env.startSimulatedWrapper(launch, i)
	}
	// The silent machines keep the run unfinished, so these results must be printed while it runs.
	env.must(rig.Await(env.ctx, "the results of the machines that answer", func() error {
		return follower.checkStates(numSilent + 1)
	}))
	env.setSilenceToPing("5s")
	if code := follower.wait(); code != 1 { // some machines fail
		t.Errorf("spctl start --follow exited with %d, want 1", code)
	}
	env.must(follower.checkStates(1))
	env.must(env.cluster.StopAll())
}

// setSilenceToPing sets how long a launched machine may be silent before it is pinged and, if it does not respond,
// marked unreachable.
func (e *testEnv) setSilenceToPing(silence string) {
	e.t.Helper()
	text := "saltpeter_config: {start_window: 15m, silence_to_ping: " + silence + "}\n"
	e.must(os.WriteFile(filepath.Join(e.cluster.Dir, "config", "silence.yaml"), []byte(text), 0o600))
}

func simulatedMachineName(i int) string { return fmt.Sprintf("s%03d", i) }

// acceptSimulatedMachines adds the simulated machines to every master's accepted keys. They all use the key of mn01.
func (e *testEnv) acceptSimulatedMachines() {
	e.t.Helper()
	key, err := os.ReadFile(filepath.Join(e.salt.Minions[0].PKI, "minion.pub"))
	e.must(err)
	for _, master := range e.salt.Masters {
		for i := 1; i <= numSimulated; i++ {
			e.must(os.WriteFile(filepath.Join(master.PKI, "minions", simulatedMachineName(i)), key, 0o644))
		}
	}
}

// startSimulatedWrapper starts the wrapper of simulated machine number i for launch.
func (e *testEnv) startSimulatedWrapper(launch publishedLaunch, i int) {
	e.t.Helper()
	args := []string{
		"launch",
		"--state", filepath.Join(e.cluster.Dir, "machines", simulatedMachineName(i)),
		"--machine", simulatedMachineName(i),
	}
	for _, flag := range []string{"--id", "--cluster", "--urls", "--token", "--pin", "--window"} {
		args = append(args, flag, launch.flagValue(e.t, flag))
	}
	// Each machine gets its own copy of the key, because wrappers that share a key file are treated as one minion that
	// was renamed.
	key, err := os.ReadFile(filepath.Join(e.salt.Minions[0].PKI, "minion.pem"))
	e.must(err)
	keyFile := filepath.Join(e.cluster.Dir, simulatedMachineName(i)+".pem")
	e.must(os.WriteFile(keyFile, key, 0o600))
	args = append(args, "--identity", "salt-key", "--key", keyFile)
	if out, err := exec.CommandContext(e.ctx, e.cluster.Bin.Wrapper, args...).CombinedOutput(); err != nil {
		e.t.Fatalf("wrapper of %s: %v: %s", simulatedMachineName(i), err, out)
	}
}

// followProcess is a running "spctl start --follow" that writes its output to a file.
type followProcess struct {
	cmd        *exec.Cmd
	outputFile string
}

// startAndFollow starts job with "spctl start --follow", as a user would.
func (e *testEnv) startAndFollow(job string) followProcess {
	e.t.Helper()
	out, err := os.Create(filepath.Join(e.cluster.Dir, "follow.log"))
	e.must(err)
	defer out.Close()
	cmd := exec.CommandContext(e.ctx, e.cluster.Bin.CLI, "start", job, "--follow")
	cmd.Env = append(os.Environ(), "SPCTL_ADDR=http://"+e.cluster.Nodes[2].Addr+":8888")
	cmd.Stdout, cmd.Stderr = out, out
	e.must(cmd.Start())
	return followProcess{cmd, out.Name()}
}

// wait waits for spctl to exit and returns its exit code.
func (f followProcess) wait() int {
	_ = f.cmd.Wait() // only the exit code matters
	return f.cmd.ProcessState.ExitCode()
}

// checkStates returns an error unless spctl has printed the launch and the expected result for every real minion, and
// for every simulated machine whose number is at least first.
func (f followProcess) checkStates(first int) error {
	text, err := os.ReadFile(f.outputFile)
	if err != nil {
		return err
	}
	printed := make(map[string][]string)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[1] != "│" {
			printed[fields[0]] = append(printed[fields[0]], strings.Join(fields[1:min(3, len(fields))], " "))
		}
	}
	for i := first; i <= numSimulated+numMinions; i++ {
		machine, want := simulatedMachineName(i), "✓ ok"
		switch {
		case i > numSimulated:
			machine = fmt.Sprintf("m%d", i-numSimulated)
		case i <= numSilent:
			want = "✗ unreachable"
		case i%50 == 0:
			want = "✗ failed"
		}
		if states := printed[machine]; len(states) < 2 || states[0] != "launched" || states[len(states)-1] != want {
			return fmt.Errorf("%s: spctl printed %q, want launched … %s", machine, states, want)
		}
	}
	return nil
}

// waitForJobLaunch waits until the launch of job's newest run appears on one of the buses, and returns it.
func waitForJobLaunch(env *testEnv, buses []*busRecorder, job string) (launch publishedLaunch) {
	env.t.Helper()
	env.must(rig.Await(env.ctx, "the launch of "+job, func() error {
		runs, err := rig.List[rig.Run](env.ctx, env.cluster, "/jobs/"+job+"/runs")
		if err != nil || len(runs) == 0 {
			return fmt.Errorf("there is no run: %w", err)
		}
		id := env.getTarget(runs[0].ID, simulatedMachineName(1)).Launch
		for _, bus := range buses {
			if launch, err = bus.findLaunch(id); err == nil {
				return nil
			}
		}
		return err
	}))
	return launch
}
