//go:build system

package salt

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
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
	w.configure("fleet", map[string]map[string]any{"fleet": {"command": fleetCommand, "targets": "*", "target_type": "glob", "cwd": "/", "user": "root"}})

	told := w.follow("fleet")
	p := launchOn(w, buses, "fleet")
	for i := silent + 1; i <= played; i++ {
		w.play(p, i)
	}
	lines := told()
	state := func(machine string) (states []string, last time.Time) {
		for _, l := range lines {
			if f := strings.Fields(l.text); len(f) > 1 && f[0] == machine && f[1] != "│" {
				states, last = append(states, strings.Join(f[1:min(3, len(f))], " ")), l.at
			}
		}
		return states, last
	}
	end := lines[len(lines)-1].at
	early := 0
	for i := 1; i <= played+minions; i++ {
		machine, want := playedName(i), "✓ ok"
		switch {
		case i > played:
			machine = fmt.Sprintf("m%d", i-played)
		case i <= silent:
			want = "✗ unreachable"
		case i%50 == 0:
			want = "✗ failed"
		}
		states, last := state(machine)
		if len(states) < 2 || states[0] != "launched" || states[len(states)-1] != want {
			t.Errorf("%s: was told as %q, want launched … %s", machine, states, want)
		}
		if end.Sub(last) > 5*time.Second {
			early++
		}
	}
	if early < played+minions-silent {
		t.Errorf("%d ends were told 5 s before the run's", early)
	}
	t.Logf("%d machines, %d lines, the last %s after the first", played+minions, len(lines), end.Sub(lines[0].at).Round(time.Millisecond))
	w.must(w.c.StopAll())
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

// toldLine is what spctl wrote, and when.
type toldLine struct {
	at   time.Time
	text string
}

// follow starts a job by spctl, as a person would; told waits for its end and gives what it said.
func (w *world) follow(job string) (told func() []toldLine) {
	w.t.Helper()
	cmd := exec.CommandContext(w.ctx, w.c.Bin.CLI, "start", job, "--follow")
	cmd.Env = append(os.Environ(), "SPCTL_ADDR=http://"+w.c.Nodes[2].Addr+":8888")
	r, out := io.Pipe()
	cmd.Stdout, cmd.Stderr = out, out
	w.must(cmd.Start())
	var lines []toldLine
	var reading sync.WaitGroup
	reading.Go(func() {
		for s := bufio.NewScanner(r); s.Scan(); {
			lines = append(lines, toldLine{time.Now(), s.Text()})
		}
	})
	return func() []toldLine {
		w.t.Helper()
		err := cmd.Wait()
		w.must(out.Close())
		reading.Wait()
		if cmd.ProcessState.ExitCode() != 1 { // some machines fail
			w.t.Errorf("spctl start --follow: %v", err)
		}
		if len(lines) == 0 {
			w.t.Fatal("spctl start --follow said nothing")
		}
		return lines
	}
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
