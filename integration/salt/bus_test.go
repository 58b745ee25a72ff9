//go:build system

package salt

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// eventListenerScript prints every event on a master's event bus as one line of JSON.
const eventListenerScript = `
import json, sys, salt.config, salt.utils.event
opts = salt.config.master_config(sys.argv[1])
with salt.utils.event.get_event("master", sock_dir=opts["sock_dir"], opts=opts, listen=True) as events:
    while True:
        got = events.get_event(wait=0.5, full=True, auto_reconnect=True)
        if got:
            print(json.dumps(got, default=repr), flush=True)
        elif got is None:
            print("null", flush=True)
`

// busRecorder holds the events recorded from a master's event bus.
type busRecorder struct {
	mu        sync.Mutex // guards events
	events    []byte
	connected chan struct{} // closed once the listener has printed its first line
}

// recordBus records the event bus of master until the test ends.
func recordBus(t *testing.T, salt *saltrig.Rig, master saltrig.Master) *busRecorder {
	t.Helper()
	recorder := &busRecorder{connected: make(chan struct{})}
	cmd := exec.Command(salt.Python, "-c", eventListenerScript, filepath.Join(master.Conf, "master"))
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	var reader sync.WaitGroup
	reader.Go(func() {
		lines := bufio.NewReader(stdout)
		for first := true; ; first = false {
			line, err := lines.ReadBytes('\n')
			if err != nil {
				return
			}
			if first {
				close(recorder.connected)
			}
			if !bytes.Equal(line, []byte("null\n")) {
				recorder.mu.Lock()
				recorder.events = append(recorder.events, line...)
				recorder.mu.Unlock()
			}
		}
	})
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		reader.Wait()
		_ = cmd.Wait()
	})
	await.Receive(t, "the event bus of "+master.Name, recorder.connected)
	return recorder
}

func (b *busRecorder) contents() []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return bytes.Clone(b.events)
}

// publishedLaunch is a launch as it appears on the event bus.
type publishedLaunch struct {
	ID      string
	Command string // the template that each minion renders and splits into arguments
}

// waitForLaunch waits until the launch for machine in run appears on the bus, and returns it.
func (b *busRecorder) waitForLaunch(env *testEnv, run, machine string) publishedLaunch {
	env.t.Helper()
	var launch publishedLaunch
	env.must(rig.Await(env.ctx, "the launch on the bus", func() (err error) {
		launch, err = b.findLaunch(env.getTarget(run, machine).Launch)
		return err
	}))
	return launch
}

// findLaunch searches the recorded events for the launch with the given ID.
func (b *busRecorder) findLaunch(id string) (publishedLaunch, error) {
	for line := range bytes.Lines(b.contents()) {
		var event struct {
			Tag  string `json:"tag"`
			Data struct {
				JID string            `json:"jid"`
				Arg []json.RawMessage `json:"arg"`
			} `json:"data"`
		}
		if json.Unmarshal(line, &event) != nil || id == "" || event.Data.JID != id ||
			!strings.HasSuffix(event.Tag, "/new") {
			continue
		}
		for _, arg := range event.Data.Arg {
			var kwargs struct {
				Cmd string `json:"cmd"`
			}
			if json.Unmarshal(arg, &kwargs) == nil && kwargs.Cmd != "" {
				return publishedLaunch{id, kwargs.Cmd}, nil
			}
		}
		return publishedLaunch{}, fmt.Errorf("no command in %s", line)
	}
	return publishedLaunch{}, fmt.Errorf("launch %q is not there", id)
}

// flagValue returns the value of a flag on the launch's command line.
func (l publishedLaunch) flagValue(t *testing.T, flag string) string {
	t.Helper()
	_, after, found := strings.Cut(l.Command, " "+flag+" ")
	value, _, _ := strings.Cut(after, " ")
	if !found || value == "" {
		t.Fatalf("no %s in %s", flag, l.Command)
	}
	return strings.Trim(value, "'")
}

// getTarget returns a machine's target in run from the replicated state, or the zero value if there is none yet.
func (e *testEnv) getTarget(run, machine string) rig.Target {
	e.t.Helper()
	targets, err := rig.List[rig.Target](e.ctx, e.cluster, "/runs/"+run+"/machines")
	e.must(err)
	for _, target := range targets {
		if target.Machine == machine {
			return target
		}
	}
	return rig.Target{}
}

// waitForState waits until a machine's target in run is in one of the given states, and returns the target.
func (e *testEnv) waitForState(run, machine string, states ...string) rig.Target {
	e.t.Helper()
	var target rig.Target
	e.must(rig.Await(e.ctx, run+" on "+machine+" to be "+strings.Join(states, " or "), func() error {
		target = e.getTarget(run, machine)
		for _, state := range states {
			if target.State == state {
				return nil
			}
		}
		return fmt.Errorf("it is %q %q", target.State, target.Text)
	}))
	return target
}

// writeJobs writes jobs to the configuration file name.yaml and waits until they are active. The file contains JSON,
// which is valid YAML. Jobs without a schedule get "@yearly", so in practice they only run manually.
func (e *testEnv) writeJobs(name string, jobs map[string]map[string]any) {
	e.t.Helper()
	for _, job := range jobs {
		if job["schedule"] == nil {
			job["schedule"] = "@yearly"
		}
	}
	text, err := json.Marshal(jobs)
	e.must(err)
	e.must(os.WriteFile(filepath.Join(e.cluster.Dir, "config", name+".yaml"), text, 0o600))
	e.must(rig.Await(e.ctx, "active jobs", func() error {
		for job := range jobs {
			var got struct{}
			if err := e.cluster.Get(e.ctx, "/jobs/"+job, &got); err != nil {
				return err
			}
		}
		return nil
	}))
}

// startRun starts a manual run of job and returns the run's ID.
func (e *testEnv) startRun(job string, machines ...string) (run string) {
	e.t.Helper()
	run, err := e.operator.StartManualRun(e.ctx, job, machines...)
	e.must(err)
	if run == "" {
		e.t.Fatalf("%s was not started", job)
	}
	return run
}

// waitForMinion waits until a minion that was restarted responds through master.
func (e *testEnv) waitForMinion(master saltrig.Master, id string) {
	e.t.Helper()
	e.must(rig.Await(e.ctx, id+" to respond", func() error {
		return exec.CommandContext(e.ctx, filepath.Join(e.salt.Bin, "salt"), "-c", master.Conf, id, "test.ping").Run()
	}))
}

// runSaltCommand runs one of Salt's programs with the configuration of master, and returns its output.
func (e *testEnv) runSaltCommand(ctx context.Context, master saltrig.Master, program string, args ...string) string {
	e.t.Helper()
	cmd := exec.CommandContext(ctx, filepath.Join(e.salt.Bin, program), append([]string{"-c", master.Conf}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		e.t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
	return string(out)
}
