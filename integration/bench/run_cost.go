package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const costRuns = 200

// measureRunCost measures the CPU time that a run uses on its machine in addition to the command itself. It measures
// once with a standby wrapper and once with a new wrapper for each run.
func measureRunCost(ctx context.Context, b *bench) error {
	wrapper, err := filepath.Abs(b.wrapperPath)
	if err != nil {
		return err
	}
	// Wrappers outlive the process that started them. As a subreaper, this process becomes their parent and can collect
	// their CPU time.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("become the parent of wrappers: %w", err)
	}
	commandCPU, err := bareCommandCPU(ctx)
	if err != nil {
		return err
	}
	for _, mode := range []struct {
		description, setting string
		maxRatio             float64
	}{
		{"with a standby wrapper", "waiting_wrappers: true", 6},
		{"with a new wrapper", "waiting_wrappers: false", 30}, // it starts Go's runtime, and makes a TLS handshake
	} {
		cost, err := b.cpuPerRun(ctx, wrapper, mode.setting)
		if err != nil {
			return fmt.Errorf("%s: %w", mode.description, err)
		}
		label := "CPU overhead per run, " + mode.description
		b.table.add(ratioRow(label, cost-commandCPU, commandCPU, "the command, sh -c true", mode.maxRatio))
	}
	return nil
}

// bareCommandCPU returns the average CPU time of the command when it runs without a wrapper.
func bareCommandCPU(ctx context.Context) (time.Duration, error) {
	var sum time.Duration
	for range costRuns {
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", "true")
		if err := cmd.Run(); err != nil {
			return 0, fmt.Errorf("run the command: %w", err)
		}
		sum += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	return sum / costRuns, nil
}

// cpuPerRun returns the average CPU time that all of a machine's processes use for one run, including the command.
func (b *bench) cpuPerRun(ctx context.Context, wrapper, setting string) (time.Duration, error) {
	config := baseConfig(1, "default_wrapper_path: "+wrapper,
		"default_wrapper_logdir: "+filepath.Join(b.dir, "wrapper-log"), setting) +
		"job: {schedule: never, targets: '*', command: 'true'}\n" +
		// frequent enough to keep a standby wrapper
		"often: {schedule: '*/5 * * * * *', targets: '*', command: 'true'}\n"
	n, err := b.startNode(ctx, setting[len(setting)-4:], config, 2, rig.PublishRealWrappers, 0)
	if err != nil {
		return 0, err
	}
	warmedUp := func(s rig.NodeState) bool { return s.Targets > 1 && s.Unfinished == 0 }
	if err := n.waitForState(ctx, "a first run to end", warmedUp); err != nil {
		return 0, err
	}
	for range costRuns {
		if err := n.Call("start", "job", nil); err != nil {
			return 0, n.withLogTail(err)
		}
		allFinished := func(s rig.NodeState) bool { return s.Unfinished == 0 }
		if err := n.waitForState(ctx, "the run to end", allFinished); err != nil {
			return 0, err
		}
	}
	state, err := n.state()
	if err != nil {
		return 0, err
	}
	nodeUsage, err := n.Usage(false)
	if err != nil {
		return 0, err
	}
	stopErr := n.stop()
	cpu, err := b.reapWrappers(ctx, n.dir)
	return (cpu + nodeUsage.ChildCPU) / time.Duration(state.Targets), errors.Join(err, stopErr)
}

// reapWrappers terminates the wrappers of a stopped node and returns the CPU time that they and their commands used.
func (b *bench) reapWrappers(ctx context.Context, dir string) (cpu time.Duration, err error) {
	for _, pid := range findProcesses(dir) {
		if err := syscall.Kill(pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
			return 0, fmt.Errorf("end wrapper %d: %w", pid, err)
		}
	}
	for {
		var usage syscall.Rusage
		pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, &usage)
		switch {
		case errors.Is(err, syscall.ECHILD):
			return cpu, nil
		case err != nil:
			return cpu, fmt.Errorf("wait for wrappers: %w", err)
		case pid > 0:
			cpu += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
		default:
			if err := sleep(ctx, 10*time.Millisecond); err != nil {
				return cpu, fmt.Errorf("wait for wrappers: %w, left: %v", err, slices.Clone(findProcesses(dir)))
			}
		}
	}
}
