package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	wrapperStartRounds = 21
	wrapperStartBudget = 15 * time.Millisecond
	wrapperRSSBudget   = 12 << 20
	wrapperSizeBudget  = 9 << 20
)

// measureWrapper measures the startup time of sp_wrapper, its memory use while a command runs, and the size of its
// binary.
func measureWrapper(ctx context.Context, b *bench) error {
	wrapper, err := filepath.Abs(b.wrapperPath)
	if err != nil {
		return err
	}
	info, err := os.Stat(wrapper)
	if err != nil {
		return err
	}
	if err := b.addWrapperStartRows(ctx, wrapper); err != nil {
		return err
	}
	if err := b.addWrapperMemoryRow(ctx, wrapper); err != nil {
		return err
	}
	b.table.add(row{
		label:        "file",
		value:        formatMiB(float64(info.Size())),
		budget:       "< 9 MiB",
		withinBudget: info.Size() < wrapperSizeBudget,
	})
	return nil
}

// addWrapperStartRows measures the startup of wrappers, one at a time. They connect to a port that accepts connections
// but never responds.
func (b *bench) addWrapperStartRows(ctx context.Context, wrapper string) error {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer ln.Close()
	var versionTimes, detachTimes, firstByteTimes []time.Duration
	for i := range wrapperStartRounds {
		start := time.Now()
		if err := exec.CommandContext(ctx, wrapper, "version").Run(); err != nil {
			return fmt.Errorf("ask the wrapper's version: %w", err)
		}
		versionTimes = append(versionTimes, time.Since(start))
		detached, firstByte, err := b.timeWrapperStart(ctx, wrapper, ln, i)
		if err != nil {
			return err
		}
		detachTimes = append(detachTimes, detached)
		firstByteTimes = append(firstByteTimes, firstByte)
	}
	baseline := percentile(versionTimes, 50)
	for _, series := range []struct {
		label string
		times []time.Duration
	}{{"from exec to detached", detachTimes}, {"from exec to the first byte on the network", firstByteTimes}} {
		p50 := percentile(series.times, 50)
		b.table.add(row{
			label:        series.label + ", p50",
			value:        formatDuration(p50),
			baseline:     formatDuration(baseline) + " (its version)",
			ratio:        float64(p50) / float64(baseline),
			budget:       "< 15 ms",
			withinBudget: p50 < wrapperStartBudget,
		})
		b.table.add(row{
			label: "  min / p90",
			value: formatDuration(percentile(series.times, 0)) + " / " + formatDuration(percentile(series.times, 90)),
		})
	}
	return nil
}

// timeWrapperStart starts a wrapper and returns the times until it has detached and until its first byte arrives on ln.
// It then kills the wrapper, which would otherwise keep looking for a leader.
func (b *bench) timeWrapperStart(
	ctx context.Context, wrapper string, ln net.Listener, i int,
) (detached, firstByte time.Duration, err error) {
	start := time.Now()
	readErr := make(chan error, 1)
	go func() {
		conn, err := ln.Accept()
		if err == nil {
			_, err = conn.Read(make([]byte, 1))
			firstByte = time.Since(start)
			conn.Close()
		}
		readErr <- err
	}()
	cmd := exec.CommandContext(ctx, wrapper, "launch",
		"--id", model.LaunchIDAt(start).String(),
		"--machine", rig.MachineName(i),
		"--cluster", "00000000-0000-4000-8000-000000000000",
		"--urls", "wss://"+ln.Addr().String(),
		"--token", "none",
		"--pin", hex.EncodeToString(make([]byte, 32)),
		"--window", "100ms",
		"--identity", "token",
		"--state", filepath.Join(b.dir, "state", rig.MachineName(i)))
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, 0, fmt.Errorf("start the wrapper: %w: %s", err, out)
	}
	detached = time.Since(start)
	if err := <-readErr; err != nil {
		return 0, 0, err
	}
	// Make sure that this wrapper has exited, so that it does not compete with the next one.
	for pids := b.timedWrapperPIDs(); len(pids) > 0; pids = b.timedWrapperPIDs() {
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited already
		}
		if err := sleep(ctx, 5*time.Millisecond); err != nil {
			return 0, 0, err
		}
	}
	return detached, firstByte, nil
}

// timedWrapperPIDs returns the process IDs of the running wrappers that timeWrapperStart started.
func (b *bench) timedWrapperPIDs() []int { return findProcesses(filepath.Join(b.dir, "state")) }

// addWrapperMemoryRow measures the peak RSS of a wrapper while its command runs.
func (b *bench) addWrapperMemoryRow(ctx context.Context, wrapper string) error {
	config := baseConfig(1, "default_wrapper_path: "+wrapper,
		"default_wrapper_logdir: "+filepath.Join(b.dir, "wrapper-log")) +
		"job: {schedule: '0 0 0 1 1 * 2099', targets: '*', command: 'seq 100000; sleep 5'}\n"
	n, err := b.startNode(ctx, "wrapper", config, 1, rig.PublishRealWrappers, 0)
	if err != nil {
		return err
	}
	var run uint64
	if err := n.Call("start", "job", &run); err != nil {
		return n.withLogTail(err)
	}
	var out rig.TargetOutput
	for out.Stored < 400_000 { // most of the output of seq
		if err := n.Call("output", run, &out); err != nil {
			return n.withLogTail(err)
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
	peakRSS := int64(0)
	for _, pid := range findProcesses(n.dir) {
		cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if err != nil || !strings.HasPrefix(string(cmdline), "sp_wrapper\x00") {
			continue
		}
		rss, err := rig.ReadStatusBytes(pid, "VmHWM")
		if err != nil {
			return err
		}
		peakRSS = max(peakRSS, rss)
	}
	b.table.add(row{
		label:        "RSS while its command runs, peak",
		value:        formatMiB(float64(peakRSS)),
		budget:       "< 12 MiB",
		withinBudget: peakRSS > 0 && peakRSS < wrapperRSSBudget,
	})
	for out.State != "ok" {
		if err := n.Call("output", run, &out); err != nil {
			return n.withLogTail(err)
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
	return n.stop()
}
