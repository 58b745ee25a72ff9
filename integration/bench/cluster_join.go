package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	joinRunsPerSecond = 200 // jobs that are due every second
	joinOutputReaders = 4
	joinEarlyReads    = 32 // outputs that are read from the new node while it is copying
)

// measureClusterJoin measures what a new follower costs a cluster that stores 2 GiB of output and starts 200 runs per
// second. It also compares the outputs that the follower serves with the leader's: some while the follower is copying,
// and all afterwards.
func measureClusterJoin(ctx context.Context, b *bench) error {
	var config strings.Builder
	settings := append([]string{"output_total: 4GiB", "history_runs: 100", "lost_after: 15m"}, longTimeouts...)
	config.WriteString(baseConfig(outputTargets, settings...))
	fmt.Fprintf(&config, "%s: {schedule: '0 0 0 1 1 * 2099', targets: '*', command: 'true'}\n", rig.OutputJob)
	for i := range joinRunsPerSecond {
		fmt.Fprintf(&config, "tick-%03d: {schedule: '* * * * * *', targets: m-%d, command: 'true', %s}\n",
			i, i, allowOverlap)
	}
	c, err := b.startCluster(ctx, "join", clusterNodes-1, config.String(), joinRunsPerSecond+1,
		rig.NodeSpec{Publish: rig.PublishInstantResults, Output: outputBytesPerTarget})
	if err != nil {
		return err
	}
	run, err := c.runOutputJob(ctx)
	if err != nil {
		return err
	}
	leader, err := c.waitForLeader(ctx)
	if err != nil {
		return err
	}
	want, err := leader.outputHashes(ctx, run, outputTargets)
	if err != nil {
		return err
	}
	plainCopy, err := b.timePlainCopy(leader.outputDir())
	if err != nil {
		return err
	}
	baseline, err := c.claimsDuring(func() error { return sleep(ctx, 20*time.Second) })
	if err != nil {
		return err
	}
	var join joinResult
	stopProfile := c.startProfile("join")
	duringJoin, err := c.claimsDuring(func() (err error) {
		join, err = c.joinAndCopy(ctx, leader, run, want)
		return err
	})
	if err = errors.Join(err, stopProfile()); err != nil {
		return err
	}
	mismatches, err := join.node.countMismatchedOutputs(ctx, run, want, outputTargets)
	if err != nil {
		return err
	}
	b.table.add(row{label: "time until a new node votes", value: formatDuration(join.timeToVote)})
	b.table.add(row{
		label:        "  time until it has copied 2 GiB of output",
		value:        formatDuration(join.timeToCopy),
		baseline:     formatDuration(plainCopy) + " (a plain copy over TLS)",
		ratio:        float64(join.timeToCopy) / float64(plainCopy),
		budget:       "≤ 5 ×",
		withinBudget: join.timeToCopy <= 5*plainCopy,
	})
	b.table.add(row{
		label:  fmt.Sprintf("  sha256 mismatches in %d outputs read from it meanwhile", joinEarlyReads),
		value:  fmt.Sprint(join.mismatches),
		budget: "0", withinBudget: join.mismatches == 0,
	})
	b.table.add(row{
		label: "  sha256 mismatches in all outputs afterwards",
		value: fmt.Sprint(mismatches), budget: "0", withinBudget: mismatches == 0,
	})
	p99 := percentile(duringJoin.CommitDelays, 99)
	baselineP99 := percentile(baseline.CommitDelays, 99)
	b.table.add(row{
		label:    "  p99 lateness of claims meanwhile",
		value:    formatDuration(p99),
		baseline: formatDuration(baselineP99) + " (before)",
		ratio:    float64(p99) / float64(baselineP99),
	})
	return c.stop()
}

// timePlainCopy returns how long a plain copy of a directory over TLS takes.
func (b *bench) timePlainCopy(dir string) (time.Duration, error) {
	dest := filepath.Join(b.dir, "copy")
	start := time.Now()
	err := rig.CopyOverTLS(dir, dest)
	elapsed := time.Since(start)
	return elapsed, errors.Join(err, os.Remove(dest))
}

type joinResult struct {
	node                   *benchNode
	timeToVote, timeToCopy time.Duration
	mismatches             int // among the outputs that were read while the node was copying
}

// joinAndCopy adds a node, and waits until it has the leader's output. want holds the hashes of the run's outputs.
func (c *benchCluster) joinAndCopy(
	ctx context.Context, leader *benchNode, run string, want map[string]string,
) (join joinResult, err error) {
	start := time.Now()
	if join.node, err = c.addNode(ctx); err != nil {
		return join, err
	}
	if err := c.waitForVoters(ctx, clusterNodes); err != nil {
		return join, err
	}
	join.timeToVote = time.Since(start)
	if join.mismatches, err = join.node.countMismatchedOutputs(ctx, run, want, joinEarlyReads); err != nil {
		return join, err
	}
	err = join.node.waitForSegments(ctx, leader)
	join.timeToCopy = time.Since(start)
	return join, err
}

// runOutputJob fills the cluster with job output. It runs rig.OutputJob, waits for the run to end, and returns the
// run's ID. It also adds the write throughput to the results table.
func (c *benchCluster) runOutputJob(ctx context.Context) (string, error) {
	leader, err := c.waitForLeader(ctx)
	if err != nil {
		return "", err
	}
	start := time.Now()
	if err := leader.Call("start", rig.OutputJob, nil); err != nil {
		return "", leader.withLogTail(err)
	}
	api, err := leader.newClient()
	if err != nil {
		return "", err
	}
	defer api.Close()
	for {
		runs, err := api.Runs(ctx, url.Values{"job": {rig.OutputJob}}, 1)
		if err != nil {
			return "", err
		}
		if len(runs.Items) == 1 && runs.Items[0].Ended != 0 {
			c.bench.table.add(row{
				label: "output written through two nodes",
				value: formatMiB(outputTargets*outputBytesPerTarget/time.Since(start).Seconds()) + "/s",
			})
			return runs.Items[0].ID, nil
		}
		if err := sleep(ctx, 200*time.Millisecond); err != nil {
			return "", fmt.Errorf("wait for the output: %w", err)
		}
	}
}

// outputHashes reads a run's outputs on the first count machines through this node's API, and returns their SHA-256
// hashes by machine name.
func (n *benchNode) outputHashes(ctx context.Context, run string, count int) (map[string]string, error) {
	api, err := n.newClient()
	if err != nil {
		return nil, err
	}
	defer api.Close()
	hashes := make([]string, count)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(joinOutputReaders)
	for i := range hashes {
		g.Go(func() (err error) {
			hashes[i], err = hashOutput(ctx, api, run, rig.MachineName(i))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, n.withLogTail(err)
	}
	byMachine := make(map[string]string, len(hashes))
	for i, hash := range hashes {
		byMachine[rig.MachineName(i)] = hash
	}
	return byMachine, nil
}

func hashOutput(ctx context.Context, api *client.Client, run, machine string) (string, error) {
	var output bytes.Buffer
	if err := api.Output(ctx, run, machine, 0, false, &output); err != nil {
		return "", fmt.Errorf("output of %s: %w", machine, err)
	}
	return fmt.Sprintf("%d bytes, %x", output.Len(), sha256.Sum256(output.Bytes())), nil
}

// countMismatchedOutputs reads count outputs from this node, and returns how many don't have the hash in want.
func (n *benchNode) countMismatchedOutputs(
	ctx context.Context, run string, want map[string]string, count int,
) (int, error) {
	got, err := n.outputHashes(ctx, run, count)
	if err != nil {
		return 0, err
	}
	mismatches := 0
	for machine, sum := range got {
		if want[machine] != sum {
			fmt.Fprintf(os.Stderr, "output of %s: got %s, want %s\n", machine, sum, want[machine])
			mismatches++
		}
	}
	return mismatches, nil
}

// outputDir returns the directory of the node's output segments.
func (n *benchNode) outputDir() string { return filepath.Join(n.dir, "data", "segments", "output") }

// waitForSegments waits until the node's output segments are at least as large as the leader's.
func (n *benchNode) waitForSegments(ctx context.Context, leader *benchNode) error {
	for {
		got, want := totalSegmentSize(n.outputDir()), totalSegmentSize(leader.outputDir())
		if got >= want {
			return nil
		}
		if err := sleep(ctx, 100*time.Millisecond); err != nil {
			return n.withLogTail(fmt.Errorf("wait for %d bytes of output (have %d): %w", want, got, err))
		}
	}
}

// totalSegmentSize returns the size of the segment files in a directory. What doesn't exist yet or any more counts as
// empty. Index files don't count, because a node writes them only with its next snapshot.
func totalSegmentSize(dir string) (total int64) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && filepath.Ext(entry.Name()) == ".seg" {
			total += info.Size()
		}
	}
	return total
}
