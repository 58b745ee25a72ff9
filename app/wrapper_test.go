package app

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/programs"
	"github.com/syscollective/saltpeter/scheduler"
)

// realNode is a standalone node that runs its job j with the real sp_wrapper, in real time.
type realNode struct {
	*App
	t      *testing.T
	dir    string
	config config.Node
	stop   func()
}

// newRealNode prepares a node. In the keys of the job, DIR stands for the test's directory.
func newRealNode(t *testing.T, heartbeat, jobKeys string) *realNode {
	dir, node := setUpNode(t)
	if _, err := programs.Install(dir, "cmd/sp_wrapper", ""); err != nil {
		t.Fatal(err)
	}
	text := "saltpeter_config: {launcher: local, waiting_wrappers: false, default_wrapper_path: DIR/sp_wrapper,\n" +
		"  default_wrapper_logdir: DIR/wrapper-log, heartbeat: " + heartbeat + ",\n" +
		"  lost_after: 1h, silence_to_ping: 10m, start_window: 15m}\n" +
		"j: {targets: local-1, " + jobKeys + "}\n"
	if err := os.WriteFile(dir+"/config/a.yaml", []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600); err != nil {
		t.Fatal(err)
	}
	return &realNode{t: t, dir: dir, config: node}
}

func (n *realNode) start(hooks Hooks) {
	a, stop := startNode(n.t, Options{Node: n.config, Hooks: hooks})
	n.App = a
	n.stop = sync.OnceFunc(stop)
	n.t.Cleanup(n.stop)
	await.True(n.t, "the job to be active", func() bool { return a.state.View().JobCount() > 0 })
}

func (n *realNode) startRun() {
	_, err := n.apiBackend.Start(n.t.Context(), model.Actor{Name: "ann"}, model.StartRequest{Job: "j"})
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *realNode) target() model.Target {
	target, _ := n.state.View().FindTarget(1, "local-1")
	return target
}

// waitForEnd returns the first run's target, once it has ended and its wrapper has exited.
func (n *realNode) waitForEnd() model.Target {
	n.t.Helper()
	await.True(n.t, "the run's end", func() bool { return n.target().State.Final() })
	await.True(n.t, "the wrapper's exit", func() bool {
		processes, _ := filepath.Glob("/proc/[0-9]*/cmdline")
		return !slices.ContainsFunc(processes, func(path string) bool {
			arguments, _ := os.ReadFile(path)
			return strings.Contains(string(arguments), n.dir+"/machines")
		})
	})
	return n.target()
}

// stalledLauncher never finds a run's machines, so nothing is launched.
type stalledLauncher struct{ scheduler.Launcher }

func (stalledLauncher) StandbyKey(*model.Job) string { return "" } // no standby wrappers

func (stalledLauncher) Resolve(
	ctx context.Context, _ model.Job, _ []string, _ bool,
) ([]model.ResolvedMachine, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// G1: a node that is rolled back grants a start again, and only the machine remembers it.
func TestRolledBackNodeRepeatsNoCommand(t *testing.T) {
	n := newRealNode(t, "10m", "schedule: never, command: 'printf x >> DIR/starts'")
	data, backup := n.dir+"/data", n.dir+"/backup"
	n.start(Hooks{WrapLauncher: func(l scheduler.Launcher) scheduler.Launcher { return stalledLauncher{l} }})
	n.startRun()
	n.stop()
	if err := os.CopyFS(backup, os.DirFS(data)); err != nil {
		t.Fatal(err)
	}
	n.start(Hooks{})
	first := n.waitForEnd()
	n.stop()

	if err := errors.Join(os.RemoveAll(data), os.Rename(backup, data)); err != nil {
		t.Fatal(err)
	}
	n.start(Hooks{})
	second := n.waitForEnd()

	starts, _ := os.ReadFile(n.dir + "/starts")
	if string(starts) != "x" || first.State != model.OK || second.State != model.NotStarted {
		t.Errorf("the command ran %d times, as %s and %s; want once, as ok and not-started",
			len(starts), first.State, second.State)
	}
}

// The heartbeats are too rare to repeat the kill, so it must reach the wrapper at once.
func TestRealWrapperMasksSecretAndObeysKill(t *testing.T) {
	n := newRealNode(t, "10m",
		`schedule: never, command: 'echo "is $WORD"; sleep 600', secrets: {WORD: {file: DIR/secret}}`)
	if err := os.WriteFile(n.dir+"/secret", []byte("swordfish\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.start(Hooks{})
	n.startRun()
	await.True(t, "output", func() bool { return n.target().StoredBytes > 0 })

	if _, err := n.apiBackend.Kill(t.Context(), model.Actor{Name: "ann"}, 1, nil); err != nil {
		t.Fatal(err)
	}
	target := n.waitForEnd()

	output, err := n.apiBackend.Output(t.Context(), target.Ref)
	if err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(io.NewSectionReader(output, 0, output.Size()))
	if target.State != model.Killed || !strings.HasPrefix(string(text), "is ***\n") {
		t.Errorf("the target is %s with the output %q, want it killed and the secret masked", target.State, text)
	}
}

// A node that learns of a kill from a snapshot isn't notified of it.
func TestHeartbeatRepeatsMissedKill(t *testing.T) {
	n := newRealNode(t, "1s", "schedule: never, command: 'sleep 600'")
	n.start(Hooks{FSMOptions: func(o *fsm.Options) {
		notify := o.OnChange
		o.OnChange = func(change fsm.Change) {
			change.Kills = nil
			notify(change)
		}
	}})
	n.startRun()
	await.True(t, "the command's start", func() bool { return n.target().StartedMillis != 0 })

	if _, err := n.apiBackend.Kill(t.Context(), model.Actor{Name: "ann"}, 1, nil); err != nil {
		t.Fatal(err)
	}

	if target := n.waitForEnd(); target.State != model.Killed {
		t.Errorf("the target is %s, want killed", target.State)
	}
}
