package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	outputTargets        = 2048
	outputBytesPerTarget = 1 << 20
)

// measureRestartWithOutput runs the "outlog" measurement. It measures the restart of a node that stores 2 GiB of
// output.
func measureRestartWithOutput(ctx context.Context, b *bench) error {
	emptyRestartTime, err := b.timeEmptyRestart(ctx)
	if err != nil {
		return err
	}
	settings := append([]string{"output_total: 4GiB"}, longTimeouts...)
	n, err := b.startNode(ctx, "outlog",
		baseConfig(outputTargets, settings...)+"job: {schedule: '0 0 0 1 1 * 2099', targets: '*', command: 'true'}\n",
		1, rig.PublishInstantResults, outputBytesPerTarget)
	if err != nil {
		return err
	}
	start := time.Now()
	if err := n.Call("start", "job", nil); err != nil {
		return n.withLogTail(err)
	}
	runFinished := func(s rig.NodeState) bool { return s.Targets == outputTargets && s.Unfinished == 0 }
	if err := n.waitForState(ctx, "the output", runFinished); err != nil {
		return err
	}
	elapsed := time.Since(start)
	state, err := n.state()
	if err != nil {
		return err
	}
	size, readTime, err := readAllFiles(filepath.Join(n.dir, "data", "segments", "output"))
	if err != nil {
		return err
	}
	b.table.add(row{label: "output stored, without gateway", value: formatMiB(float64(size)/elapsed.Seconds()) + "/s"})
	b.table.add(row{
		label: "  in segments", value: formatMiB(float64(size)), baseline: formatDuration(readTime) + " (to read them)",
	})
	b.addSnapshotRows(state.Snapshots)
	return b.addRestartRows(ctx, n, emptyRestartTime, formatMiB(float64(size))+" of output",
		func(s rig.NodeState) bool { return s.Targets == outputTargets })
}

// readAllFiles reads every file in dir and returns their total size and the time that reading took.
func readAllFiles(dir string) (size int64, elapsed time.Duration, err error) {
	start := time.Now()
	entries, err := os.ReadDir(dir)
	if err != nil {
		return 0, 0, err
	}
	for _, e := range entries {
		f, err := os.Open(filepath.Join(dir, e.Name()))
		if err != nil {
			return 0, 0, err
		}
		n, err := io.Copy(io.Discard, f)
		f.Close()
		if err != nil {
			return 0, 0, fmt.Errorf("read %s: %w", e.Name(), err)
		}
		size += n
	}
	return size, time.Since(start), nil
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
	if err := n.addMedianRestartRow(ctx, isRestored); err != nil {
		return err
	}
	b.addMemoryRows("after a restart", usage)
	return n.stop()
}

func (b *bench) addMemoryRows(when string, u rig.Usage) {
	b.table.add(row{
		label: "RSS " + when, value: formatMiB(float64(u.RSS)), budget: "< 300 MiB", withinBudget: u.RSS < 300<<20,
	})
	b.table.add(row{label: "  anonymous (the rest is the mapped log)", value: formatMiB(float64(u.AnonRSS))})
	b.table.add(row{label: "  heap in use", value: formatMiB(float64(u.HeapInUse))})
}
