package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	floodGiB           = 10
	floodOutputLimit   = 1 << 20  // the default output_limit
	floodThrottledRate = 64 << 10 // bytes per second once half of the output limit is stored
	floodWindowSeconds = 4        // period over which a rate is averaged
)

// measureFlood measures the cost to a node of a command that writes 10 GiB of output.
func measureFlood(ctx context.Context, b *bench) error {
	wrapper, err := filepath.Abs(b.wrapperPath)
	if err != nil {
		return err
	}
	if _, err := os.Stat(wrapper); err != nil {
		return err
	}
	command := fmt.Sprintf("head -c %dG /dev/zero", floodGiB)
	start := time.Now()
	if err := exec.CommandContext(ctx, "sh", "-c", command+" | cat >/dev/null").Run(); err != nil {
		return fmt.Errorf("write to a pipe: %w", err)
	}
	pipeTime := time.Since(start)
	config := baseConfig(1, "default_wrapper_path: "+wrapper,
		"default_wrapper_logdir: "+filepath.Join(b.dir, "wrapper-log")) +
		"job: {schedule: '0 0 0 1 1 * 2099', targets: '*', command: '" + command + "'}\n"
	n, err := b.startNode(ctx, "flood", config, 1, rig.PublishRealWrappers, 0)
	if err != nil {
		return err
	}
	stateBefore, err := n.state()
	if err != nil {
		return err
	}
	usageBefore, err := n.Usage(false)
	if err != nil {
		return err
	}
	start = time.Now()
	out, peakRate, err := n.runFloodJob(ctx)
	if err != nil {
		return n.withLogTail(err)
	}
	elapsed := time.Since(start)
	stateAfter, err := n.state()
	if err != nil {
		return err
	}
	usageAfter, err := n.Usage(false)
	if err != nil {
		return err
	}
	logBytes := float64(stateAfter.LogBytes - stateBefore.LogBytes)
	b.table.add(row{
		label:        fmt.Sprintf("raft log for %d GiB", floodGiB),
		value:        formatMiB(logBytes),
		baseline:     formatMiB(float64(out.Stored)) + " (output stored)",
		ratio:        logBytes / float64(out.Stored),
		budget:       "< 5 MB",
		withinBudget: logBytes < 5e6,
	})
	b.table.add(row{
		label:        "  peak rate after half of the limit",
		value:        formatKiB(peakRate) + "/s",
		budget:       "≤ 64 KiB/s + ¼",
		withinBudget: peakRate <= 1.25*floodThrottledRate,
	})
	complete := out.State == "ok" && out.Stored+out.Truncated == floodGiB<<30
	b.table.add(row{
		label:        "  stored plus dropped",
		value:        fmt.Sprintf("%d bytes, %s", out.Stored+out.Truncated, out.State),
		budget:       "all",
		withinBudget: complete,
	})
	b.table.add(row{label: "  CPU of the node", value: formatDuration(usageAfter.CPU - usageBefore.CPU)})
	b.table.add(row{
		label:    "  time of the command",
		value:    formatDuration(elapsed),
		baseline: formatDuration(pipeTime) + " (a bare pipe)",
		ratio:    float64(elapsed) / float64(pipeTime),
	})
	return n.stop()
}

// runFloodJob starts the job that floods the node with output, and waits for it to end. It returns the final output
// counts and the peak rate at which output was stored, in bytes per second. The rate is sampled only after the stored
// output has reached half of its limit.
func (n *benchNode) runFloodJob(ctx context.Context) (out rig.TargetOutput, peakRate float64, err error) {
	var run uint64
	if err := n.Call("start", "job", &run); err != nil {
		return out, 0, err
	}
	var samples []uint64 // stored bytes, sampled every second once half of the limit is reached
	nextSample := time.Now()
	for {
		if err := n.Call("output", run, &out); err != nil {
			return out, 0, err
		}
		if state, known := model.ParseTargetState(out.State); known && state.Final() {
			break
		}
		if out.Stored >= floodOutputLimit/2 && !time.Now().Before(nextSample) {
			samples = append(samples, out.Stored)
			nextSample = time.Now().Add(time.Second)
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return out, 0, err
		}
	}
	for i := floodWindowSeconds; i < len(samples); i++ {
		peakRate = max(peakRate, float64(samples[i]-samples[i-floodWindowSeconds])/floodWindowSeconds)
	}
	return out, peakRate, nil
}
