//go:build system

package salt

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

const (
	played = 200 // minions that Salt knows and the test plays
	silent = 4   // of them, who never answer
)

// fleetCommand lasts for a while, and fails on every fiftieth of the played ones.
const fleetCommand = `sleep 2; echo "done on $SP_MACHINE_ID"; case $SP_MACHINE_ID in s?50|s?00) exit 3;; esac`

// 200 played machines and all real minions are in one run, and spctl start --follow tells each one's states while the run goes on. The
// played ones are accepted by the masters but have no minion: the test starts their wrappers with what stands on the bus, as
// a minion would.
func TestTwoHundredMachinesAreFollowed(t *testing.T) {
	w := begin(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}})
	w.accept()
	buses := []*bus{record(t, w.salt, w.salt.Masters[0]), record(t, w.salt, w.salt.Masters[1])}
	w.setSilenceToPing("10m") // played machines answer no ping, and a busy host takes long to start them all
	w.configure("fleet", map[string]map[string]any{"fleet": {"command": fleetCommand, "targets": "*", "target_type": "glob", "cwd": "/", "user": "root"}})

	f := w.follow("fleet")
	p := launchOn(w, buses, "fleet")
	for i := silent + 1; i <= played; i++ {
		w.play(p, i)
	}
	// The silent machines keep the run unfinished, so these results must be printed while it runs.
	w.must(rig.WaitFor(w.ctx, 2*time.Minute, "the results of the machines that answer", func() error {
		return f.checkStates(silent + 1)
	}))
	w.setSilenceToPing("5s")
	if code := f.wait(); code != 1 { // some machines fail
		t.Errorf("spctl start --follow exited with %d, want 1", code)
	}
	w.must(f.checkStates(1))
	w.must(w.c.StopAll())
}

// setSilenceToPing sets how long a launched machine may be silent before it is pinged, and found unreachable.
func (w *world) setSilenceToPing(silence string) {
	w.t.Helper()
	text := "saltpeter_config: {start_window: 15m, silence_to_ping: " + silence + "}\n"
	w.must(os.WriteFile(filepath.Join(w.c.Dir, "config", "silence.yaml"), []byte(text), 0o600))
}

func playedName(i int) string { return fmt.Sprintf("s%03d", i) }

// accept has all masters accept the played minions. They share the key of mn01.
func (w *world) accept() {
	w.t.Helper()
	key, err := os.ReadFile(filepath.Join(w.salt.Minions[0].PKI, "minion.pub"))
	w.must(err)
	for _, m := range w.salt.Masters {
		for i := 1; i <= played; i++ {
			w.must(os.WriteFile(filepath.Join(m.PKI, "minions", playedName(i)), key, 0o644))
		}
	}
}

// play starts the wrapper of a played machine.
func (w *world) play(p published, i int) {
	w.t.Helper()
	args := []string{"launch", "--state", filepath.Join(w.c.Dir, "machines", playedName(i)), "--machine", playedName(i)}
	for _, flag := range []string{"--id", "--cluster", "--urls", "--token", "--pin", "--window"} {
		args = append(args, flag, p.field(w.t, flag))
	}
	// Each gets its own copy of the key: wrappers with the same key file count as one minion that was renamed.
	key, err := os.ReadFile(filepath.Join(w.salt.Minions[0].PKI, "minion.pem"))
	w.must(err)
	keyFile := filepath.Join(w.c.Dir, playedName(i)+".pem")
	w.must(os.WriteFile(keyFile, key, 0o600))
	args = append(args, "--identity", "salt-key", "--key", keyFile)
	if out, err := exec.CommandContext(w.ctx, w.c.Bin.Wrapper, args...).CombinedOutput(); err != nil {
		w.t.Fatalf("wrapper of %s: %v: %s", playedName(i), err, out)
	}
}

// follower is a running "spctl start --follow", which prints to a file.
type follower struct {
	cmd *exec.Cmd
	log string
}

// follow starts a job with spctl, as a person would.
func (w *world) follow(job string) follower {
	w.t.Helper()
	out, err := os.Create(filepath.Join(w.c.Dir, "follow.log"))
	w.must(err)
	defer out.Close()
	cmd := exec.CommandContext(w.ctx, w.c.Bin.CLI, "start", job, "--follow")
	cmd.Env = append(os.Environ(), "SPCTL_ADDR=http://"+w.c.Nodes[2].Addr+":8888")
	cmd.Stdout, cmd.Stderr = out, out
	w.must(cmd.Start())
	return follower{cmd, out.Name()}
}

// wait returns spctl's exit code.
func (f follower) wait() int {
	_ = f.cmd.Wait() // the exit code says enough
	return f.cmd.ProcessState.ExitCode()
}

// checkStates returns an error unless spctl has printed the launch and the expected result of every real minion, and of
// the played machines from number first on.
func (f follower) checkStates(first int) error {
	text, err := os.ReadFile(f.log)
	if err != nil {
		return err
	}
	printed := make(map[string][]string)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[1] != "│" {
			printed[fields[0]] = append(printed[fields[0]], strings.Join(fields[1:min(3, len(fields))], " "))
		}
	}
	for i := first; i <= played+minions; i++ {
		machine, want := playedName(i), "✓ ok"
		switch {
		case i > played:
			machine = fmt.Sprintf("m%d", i-played)
		case i <= silent:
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

// launchOn waits for the launch of a job's newest run on one of the buses.
func launchOn(w *world, buses []*bus, job string) (p published) {
	w.t.Helper()
	w.must(rig.WaitFor(w.ctx, 30*time.Second, "the launch of "+job, func() error {
		runs, err := rig.List[rig.Run](w.ctx, w.c, "/jobs/"+job+"/runs")
		if err != nil || len(runs) == 0 {
			return fmt.Errorf("there is no run: %w", err)
		}
		id := w.machine(runs[0].ID, playedName(1)).Launch
		for _, b := range buses {
			if p, err = b.find(id); err == nil {
				return nil
			}
		}
		return err
	}))
	return p
}
