package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// faultResult is the outcome of one fault.
type faultResult struct {
	fault
	node         string
	term         uint64 // Raft's term before the victim was chosen
	injected     bool
	from, to     time.Time     // from the injection until all three nodes were healthy again
	longestPause time.Duration // longest interval in which no command started
	endedInPause int           // number of long runs that ended during longestPause
	nodeExited   bool          // whether the node exited, by itself or because of a signal
	mayExit      bool          // whether the fault allows the node to exit by itself
	violations   []string
}

// host is a node together with its network and disk.
type host struct {
	*rig.Node
	net  *network
	disk *disk
}

const (
	// exitTimeout is how long a node may take to exit on an idle host, by itself or after a signal.
	exitTimeout = 20 * time.Second
	// watchdogTimeout is the shortest freeze that a node may take for a hung disk. Its watchdog counts ten ticks, a
	// second apart.
	watchdogTimeout = 9 * time.Second
)

// injectFault injects a fault and then reverts it. It returns an error only if either step fails. Wrong behavior of a
// node is recorded as a violation instead.
func (t *stressTest) injectFault(ctx context.Context, result *faultResult, h *host) error {
	switch result.kind {
	case faultKill:
		return t.restartNode(ctx, result, h, syscall.SIGKILL)
	case faultTerminate:
		return t.restartNode(ctx, result, h, syscall.SIGTERM)
	case faultStop:
		if err := h.Signal(syscall.SIGSTOP); err != nil {
			return err
		}
		t.waitOutFault(ctx, result)
		return h.Signal(syscall.SIGCONT)
	case faultPartition, faultDropIncoming, faultDropOutgoing:
		if err := h.net.partition(result.kind != faultDropOutgoing, result.kind != faultDropIncoming); err != nil {
			return err
		}
		t.waitOutFault(ctx, result)
		return h.net.heal()
	case faultShortFreeze:
		return t.freezeDisk(ctx, result, h)
	case faultLongFreeze:
		return t.freezeDiskUntilStall(ctx, result, h)
	case faultDiskFull:
		return t.fillDisk(ctx, result, h)
	case faultSyncError:
		return t.failSyncs(ctx, result, h)
	case faultNewAddress:
		return t.changeAddresses(ctx, result, h)
	case faultAllNewAddresses:
		return t.changeAddresses(ctx, result, t.hosts...)
	case faultDivergedConfig:
		return t.divergeConfig(ctx, result, h)
	}
	return fmt.Errorf("no fault %q", result.kind)
}

// waitOutFault blocks until the fault's duration has passed or ctx is done.
func (t *stressTest) waitOutFault(ctx context.Context, result *faultResult) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(result.from.Add(result.duration))):
	}
}

func (r *faultResult) addViolation(format string, args ...any) {
	r.violations = append(r.violations, fmt.Sprintf(format, args...))
}

func (t *stressTest) restartNode(ctx context.Context, result *faultResult, h *host, sig syscall.Signal) error {
	if err := t.stopNode(result, h, sig); err != nil {
		return err
	}
	t.waitOutFault(ctx, result)
	return h.Start()
}

// stopNode sends sig to a node and waits for it to exit. It records a violation if the node does not exit in time, or
// exits with an error after SIGTERM.
func (t *stressTest) stopNode(result *faultResult, h *host, sig syscall.Signal) error {
	start := time.Now()
	err := h.Stop(sig)
	if elapsed := time.Since(start); err == nil && elapsed > t.opts.timeLimit(exitTimeout) {
		err = fmt.Errorf("%s needed %s to exit", h.Name, elapsed)
	}
	if err != nil {
		result.addViolation("%v", err)
		if err := h.Stop(syscall.SIGKILL); err != nil {
			return err
		}
	}
	result.nodeExited = true
	if code := h.Proc.ProcessState.ExitCode(); sig == syscall.SIGTERM && code != 0 {
		result.addViolation("%s ended with %s after SIGTERM", h.Name, h.Proc.ProcessState)
	}
	return nil
}

// freezeDisk freezes the node's disk for less than the watchdog's timeout. The node must survive, unless a slow host
// prolongs the freeze.
func (t *stressTest) freezeDisk(ctx context.Context, result *faultResult, h *host) error {
	if err := h.disk.freeze(result.duration); err != nil {
		return err
	}
	select {
	case <-h.disk.thawed:
	case <-ctx.Done():
		h.disk.thaw()
	}
	result.mayExit = time.Since(result.from) >= watchdogTimeout
	return ctx.Err()
}

// freezeDiskUntilStall freezes the node's disk until its watchdog reports that. The node must then exit. If it is
// blocked in a write, it can do so only after the disk has thawed.
func (t *stressTest) freezeDiskUntilStall(ctx context.Context, result *faultResult, h *host) error {
	logStart := len(h.Log())
	limit := t.opts.timeLimit(result.duration)
	if err := h.disk.freeze(limit); err != nil {
		return err
	}
	err := rig.WaitFor(ctx, limit, "the watchdog", func() error {
		if !strings.Contains(h.Log()[logStart:], "node stalled") {
			return fmt.Errorf("%s has logged no stall", h.Name)
		}
		return nil
	})
	h.disk.thaw()
	if err != nil {
		result.addViolation("%v", err)
		return ctx.Err()
	}
	return restartIfExited(result, h, t.opts.timeLimit(exitTimeout), true)
}

// fillDisk fills the node's disk and frees it again. The node may either survive or exit.
func (t *stressTest) fillDisk(ctx context.Context, result *faultResult, h *host) error {
	result.mayExit = true
	if err := h.disk.fill(); err != nil {
		return err
	}
	t.waitOutFault(ctx, result)
	if err := h.disk.removeBallast(); err != nil {
		return err
	}
	return restartIfExited(result, h, time.Second, false)
}

// failSyncs makes every fsync and fdatasync call of the node fail until the node exits, and then restarts it. It
// injects the errors with strace. Programs that the node starts are not affected, because strace detaches from a child
// when it calls exec.
func (t *stressTest) failSyncs(ctx context.Context, result *faultResult, h *host) error {
	t.traceCount++
	tracePath := filepath.Join(t.cluster.Dir, fmt.Sprintf("trace.%d", t.traceCount))
	strace := exec.Command("strace", "-f", "-b", "execve", "-qq", "-p", fmt.Sprint(h.Pid()),
		"-e", "trace=fdatasync,fsync", "-e", "signal=none", "-e", "inject=fdatasync,fsync:error=EIO", "-o", tracePath)
	if err := strace.Start(); err != nil {
		return err
	}
	err := restartIfExited(result, h, t.opts.timeLimit(exitTimeout), true)
	_ = strace.Process.Signal(syscall.SIGTERM)
	_ = strace.Wait() // strace exits when the traced process does
	return errors.Join(err, ctx.Err())
}

// restartIfExited waits up to timeout for the node to exit by itself, and restarts it if it does. It records a
// violation if the node exits with code 0, or if mustExit is set and the node keeps running.
func restartIfExited(result *faultResult, h *host, timeout time.Duration, mustExit bool) error {
	select {
	case <-h.Exited:
	case <-time.After(timeout):
		if mustExit {
			result.addViolation("%s lives on", h.Name)
		}
		return nil
	}
	result.nodeExited = true
	if code := h.Proc.ProcessState.ExitCode(); code == 0 {
		result.addViolation("%s ended with success", h.Name)
	}
	return h.Start()
}
