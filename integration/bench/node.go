package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

// configLoadTimeout limits how long a node may take to activate its configuration.
const configLoadTimeout = time.Minute

// allowOverlap is the job setting that lets runs of one job overlap.
const allowOverlap = "allow_overlap: i know what i am doing!"

// manualJob lets a measurement wait for a configuration before its wrappers are connected.
const manualJob = "manual: {schedule: never, targets: m-0, command: 'true'}\n"

// longTimeouts are settings that keep a node from giving up on machines whose simulated wrappers are slow to connect.
var longTimeouts = []string{"start_window: 15m", "silence_to_ping: 10m"}

// baseConfig returns the saltpeter_config section that every node's configuration begins with. It defines the given
// number of simulated machines. Each element of extra is added as one more line.
func baseConfig(machines int, extra ...string) string {
	if !slices.ContainsFunc(extra, func(l string) bool { return strings.HasPrefix(l, "default_wrapper_path:") }) {
		extra = append(extra, "default_wrapper_path: /bin/true")
	}
	return "saltpeter_config:\n  launcher: local\n  auth: none\n  local_minions: [" +
		strings.Join(rig.MachineNames(machines), ", ") + "]\n  " + strings.Join(extra, "\n  ") + "\n"
}

// startProcess starts a child process that runs in the named role, such as "node" or "fleet". The parameters are those
// of [rig.Start]. If the process is still running when the measurement ends, runMeasurement kills it.
func (b *bench) startProcess(
	ctx context.Context, role string, spec, ready any, onEvent func(string, json.RawMessage), log *os.File,
) (*rig.Proc, error) {
	program := b.nodeProgram
	if role == "fleet" && b.usesOldWrappers {
		program = b.oldProgram
	}
	p, err := rig.Start(ctx, program, role, spec, ready, onEvent, log)
	if err == nil {
		b.procs = append(b.procs, p)
	}
	return p, err
}

// benchNode is a node that runs in a child process and has its own directory.
type benchNode struct {
	*rig.Proc
	rig.NodeInfo
	dir      string
	spec     rig.NodeSpec
	log      *os.File
	bench    *bench
	launches chan rig.LaunchInfo // receives the node's launches in PublishAsEvent mode
}

// startNode starts a standalone node with the given configuration in a new directory. It waits until the node is the
// leader and has the given number of active jobs. The publish and outputBytes parameters set the Publish and Output
// fields of its [rig.NodeSpec].
func (b *bench) startNode(
	ctx context.Context, name, config string, jobs int, publish string, outputBytes int,
) (*benchNode, error) {
	return b.startNodeWithSpec(ctx, name, config, jobs, rig.NodeSpec{Publish: publish, Output: outputBytes})
}

// startNodeWithSpec is like startNode, but accepts any spec for a standalone node. It sets spec.Dir.
func (b *bench) startNodeWithSpec(
	ctx context.Context, name, config string, jobs int, spec rig.NodeSpec,
) (*benchNode, error) {
	dir := filepath.Join(b.dir, name)
	spec.Dir = dir
	if err := os.MkdirAll(filepath.Join(dir, "config"), 0o700); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "config", "bench.yaml"), []byte(config), 0o600); err != nil {
		return nil, err
	}
	n := &benchNode{
		dir:      dir,
		spec:     spec,
		bench:    b,
		launches: make(chan rig.LaunchInfo, 1<<14),
	}
	if err := n.start(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, configLoadTimeout)
	defer cancel()
	return n, n.waitForState(ctx, "the jobs to be active",
		func(s rig.NodeState) bool { return s.Serving && s.Jobs == jobs })
}

// start starts the node's process. It can be called again after the process has exited.
func (n *benchNode) start(ctx context.Context) (err error) {
	n.log, err = os.OpenFile(filepath.Join(n.dir, "node.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	n.Proc, err = n.bench.startProcess(ctx, "node", n.spec, &n.NodeInfo, n.handleEvent, n.log)
	return n.withLogTail(err)
}

func (n *benchNode) handleEvent(name string, body json.RawMessage) {
	var launch rig.LaunchInfo
	if name != "launch" || json.Unmarshal(body, &launch) != nil {
		return
	}
	select {
	case n.launches <- launch:
	default: // the channel is full because launches are no longer being read
	}
}

// withLogTail appends the end of the node's log to err. It returns nil if err is nil.
func (n *benchNode) withLogTail(err error) error {
	if err == nil {
		return nil
	}
	text, readErr := os.ReadFile(n.log.Name())
	if readErr != nil {
		return errors.Join(err, readErr)
	}
	return fmt.Errorf("%w\n%s", err, text[max(0, len(text)-2000):])
}

func (n *benchNode) state() (s rig.NodeState, err error) {
	err = n.Call("state", nil, &s)
	return s, n.withLogTail(err)
}

// waitForState polls the node until its state satisfies condition. The description is used in the error message.
func (n *benchNode) waitForState(ctx context.Context, description string, condition func(rig.NodeState) bool) error {
	for {
		s, err := n.state()
		if err != nil {
			return err
		}
		if condition(s) {
			return nil
		}
		if err := sleep(ctx, 10*time.Millisecond); err != nil {
			return n.withLogTail(fmt.Errorf("wait for %s: %w: %+v", description, err, s))
		}
	}
}

// startProfile profiles the node until the returned function is called. It does nothing without the -profile flag.
func (n *benchNode) startProfile(name string) (stop func() error) {
	if n.bench.profileDir == "" {
		return func() error { return nil }
	}
	if err := n.Call("profile", filepath.Join(n.bench.profileDir, name+".cpu"), nil); err != nil {
		return func() error { return err }
	}
	return func() error {
		return errors.Join(n.Call("profile", "", nil),
			n.Call("heap", filepath.Join(n.bench.profileDir, name+".heap"), nil))
	}
}

func (n *benchNode) stop() error { return errors.Join(n.Stop(), n.log.Close()) }

// sleep waits for d. It returns the context's error if ctx ends first.
func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
