package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	joinRunsPerSecond = 200 // jobs that are due every second
	joinOutputReaders = 4
)

// measureClusterJoin measures what a new follower costs a cluster that stores 2 GiB of output and starts 200 runs per
// second. It also compares every output that the follower serves with the leader's, both while the follower is copying
// the output and afterwards.
func measureClusterJoin(ctx context.Context, b *bench) error {
	var config strings.Builder
	settings := append([]string{"output_total: 4GiB", "history_runs: 100"}, longTimeouts...)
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
	want, err := leader.outputHashes(ctx, run)
	if err != nil {
		return err
	}
	baseline, err := c.claimsDuring(func() error { return sleep(ctx, 10*time.Second) })
	if err != nil {
		return err
	}
	var timeToVote, timeToCopy time.Duration
	var mismatchesDuring, mismatchesAfter int
	duringJoin, err := c.claimsDuring(func() (err error) {
		start := time.Now()
		newNode, err := c.addNode(ctx)
		if err != nil {
			return err
		}
		if err := c.waitForVoters(ctx, clusterNodes); err != nil {
			return err
		}
		timeToVote = time.Since(start)
		if mismatchesDuring, err = newNode.countMismatchedOutputs(ctx, run, want); err != nil {
			return err
		}
		if err := newNode.waitForSegments(ctx, leader); err != nil {
			return err
		}
		timeToCopy = time.Since(start)
		mismatchesAfter, err = newNode.countMismatchedOutputs(ctx, run, want)
		return err
	})
	if err != nil {
		return err
	}
	b.table.add(row{label: "time until a new node votes", value: formatDuration(timeToVote)})
	b.table.add(row{label: "  time until it has copied 2 GiB of output", value: formatDuration(timeToCopy)})
	b.table.add(row{
		label:        fmt.Sprintf("  sha256 mismatches in %d outputs read from it meanwhile", len(want)),
		value:        fmt.Sprint(mismatchesDuring),
		budget:       "0",
		withinBudget: mismatchesDuring == 0,
	})
	b.table.add(row{
		label: "  sha256 mismatches afterwards",
		value: fmt.Sprint(mismatchesAfter), budget: "0", withinBudget: mismatchesAfter == 0,
	})
	p99 := percentile(duringJoin.CommitDelays, 99)
	baselineP99 := percentile(baseline.CommitDelays, 99)
	b.table.add(row{
		label:    fmt.Sprintf("  p99 lateness of %d claims meanwhile", duringJoin.Runs),
		value:    formatDuration(p99),
		baseline: formatDuration(baselineP99) + " (before)",
		ratio:    float64(p99) / float64(baselineP99),
	})
	return c.stop()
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

// outputHashes reads every output of a run through this node's API and returns the SHA-256 hashes by machine name.
func (n *benchNode) outputHashes(ctx context.Context, run string) (map[string]string, error) {
	api, err := n.newClient()
	if err != nil {
		return nil, err
	}
	defer api.Close()
	hashes := make([]string, outputTargets)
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
	h := sha256.New()
	if err := api.Output(ctx, run, machine, 0, false, h); err != nil {
		return "", fmt.Errorf("output of %s: %w", machine, err)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// countMismatchedOutputs returns the number of machines whose output, as this node serves it, does not have the hash in
// want.
func (n *benchNode) countMismatchedOutputs(ctx context.Context, run string, want map[string]string) (int, error) {
	got, err := n.outputHashes(ctx, run)
	if err != nil {
		return 0, err
	}
	mismatches := 0
	for machine, sum := range want {
		if got[machine] != sum {
			mismatches++
		}
	}
	return mismatches, nil
}

// waitForSegments waits until the node's output segments are at least as large as the leader's.
func (n *benchNode) waitForSegments(ctx context.Context, leader *benchNode) error {
	for {
		want, _, err := readAllFiles(filepath.Join(leader.dir, "data", "segments", "output"))
		if err != nil {
			return err
		}
		got, _, err := readAllFiles(filepath.Join(n.dir, "data", "segments", "output"))
		if err != nil {
			return err
		}
		if got >= want {
			return nil
		}
		if err := sleep(ctx, 500*time.Millisecond); err != nil {
			return n.withLogTail(fmt.Errorf("wait for %d bytes of output (have %d): %w", want, got, err))
		}
	}
}
