package main

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	largeStateMachines = 10_000
	largeStateRuns     = 100
)

// measureLargeState runs the "record" measurement. It measures the memory use, snapshots and restart time of a node
// whose replicated state has a million finished targets. A target is one machine's part of a run. Each one records its
// result and the wrapper that was allowed to start it.
func measureLargeState(ctx context.Context, b *bench) error {
	emptyRestartTime, err := b.timeEmptyRestart(ctx)
	if err != nil {
		return err
	}
	config := baseConfig(largeStateMachines, longTimeouts...) +
		"job: {schedule: '0 0 0 1 1 * 2099', targets: '*', command: 'true', " + allowOverlap + "}\n"
	n, err := b.startNode(ctx, "record", config, 1, rig.PublishInstantResults, 0)
	if err != nil {
		return err
	}
	stopProfile := n.startProfile("record")
	start := time.Now()
	for i := range largeStateRuns {
		if err := n.Call("start", "job", nil); err != nil {
			return n.withLogTail(err)
		}
		err := n.waitForState(ctx, "the run's end",
			func(s rig.NodeState) bool { return s.Targets >= (i+1)*largeStateMachines && s.Unfinished == 0 })
		if err != nil {
			return err
		}
	}
	rate := largeStateRuns * largeStateMachines / time.Since(start).Seconds()
	if err := stopProfile(); err != nil {
		return err
	}
	state, err := n.state()
	if err != nil {
		return err
	}
	peakRSS, err := rig.ReadStatusBytes(n.PID(), "VmHWM")
	if err != nil {
		return err
	}
	usage, err := n.Usage(true)
	if err != nil {
		return err
	}
	b.table.add(row{label: "targets claimed and ended, without gateway", value: formatRate(rate)})
	b.addMemoryRows("after that", usage)
	b.table.add(row{label: "  RSS, peak", value: formatMiB(float64(peakRSS))})
	b.addSnapshotRows(state.Snapshots)
	return b.addRestartRows(ctx, n, emptyRestartTime, "1,000,000 targets",
		func(s rig.NodeState) bool { return s.Targets == largeStateRuns*largeStateMachines })
}

func (b *bench) addMemoryRows(when string, u rig.Usage) {
	b.table.add(row{
		label: "RSS " + when, value: formatMiB(float64(u.RSS)), budget: "< 300 MiB", withinBudget: u.RSS < 300<<20,
	})
	b.table.add(row{label: "  anonymous (the rest is the mapped log)", value: formatMiB(float64(u.AnonRSS))})
	b.table.add(row{label: "  heap in use", value: formatMiB(float64(u.HeapInUse))})
}

func (b *bench) addSnapshotRows(snapshots []rig.SnapshotStats) {
	if len(snapshots) == 0 {
		b.table.add(row{label: "snapshot", value: "none was taken", budget: "< 5 ms", withinBudget: false})
		return
	}
	var longest time.Duration
	for _, s := range snapshots {
		longest = max(longest, s.Pause)
	}
	last := snapshots[len(snapshots)-1]
	b.table.add(row{
		label:        fmt.Sprintf("pause for a snapshot, longest of %d", len(snapshots)),
		value:        formatDuration(longest),
		budget:       "< 5 ms",
		withinBudget: longest < 5*time.Millisecond,
	})
	b.table.add(row{
		label: fmt.Sprintf("  last: written with %d targets", last.Targets),
		value: formatDuration(last.Write) + ", " + formatMiB(float64(last.Bytes)),
	})
}

// addRestartRows kills and restarts the node twice, and reports the slower restart and the memory use afterwards. Then
// it stops the node.
func (b *bench) addRestartRows(
	ctx context.Context, n *benchNode, emptyRestartTime time.Duration, description string,
	isRestored func(rig.NodeState) bool,
) error {
	var slowest time.Duration
	for range 2 {
		elapsed, err := n.restart(ctx, isRestored)
		if err != nil {
			return err
		}
		slowest = max(slowest, elapsed)
	}
	usage, err := n.Usage(true)
	if err != nil {
		return err
	}
	b.table.add(row{
		label:        "kill -9 and start with " + description,
		value:        formatDuration(slowest),
		baseline:     formatDuration(emptyRestartTime) + " (an empty node)",
		ratio:        float64(slowest) / float64(emptyRestartTime),
		budget:       "< 10 s",
		withinBudget: slowest < 10*time.Second,
	})
	b.addMemoryRows("after a restart", usage)
	return n.stop()
}

// restart kills the node and starts it again. It returns the time until the node leads and isRestored accepts its
// state.
func (n *benchNode) restart(ctx context.Context, isRestored func(rig.NodeState) bool) (time.Duration, error) {
	if err := n.Kill(); err != nil {
		return 0, err
	}
	if err := n.log.Close(); err != nil {
		return 0, err
	}
	start := time.Now()
	if err := n.start(ctx); err != nil {
		return 0, err
	}
	err := n.waitForState(ctx, "the state to be reloaded",
		func(s rig.NodeState) bool { return s.Serving && isRestored(s) })
	return time.Since(start), err
}

// timeEmptyRestart returns the restart time of a node whose replicated state is empty.
func (b *bench) timeEmptyRestart(ctx context.Context) (time.Duration, error) {
	n, err := b.startNode(ctx, "empty", baseConfig(1), 0, rig.PublishNothing, 0)
	if err != nil {
		return 0, err
	}
	elapsed, err := n.restart(ctx, func(rig.NodeState) bool { return true })
	if err != nil {
		return 0, err
	}
	return elapsed, n.stop()
}
