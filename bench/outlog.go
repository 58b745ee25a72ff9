package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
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
