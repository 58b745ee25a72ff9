package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	steadyStartsPerSecond = 40
	steadyWarmUp          = 30 * time.Second
	steadySamples         = 60 // one per second
)

// steadyJobs is the number of jobs in steadyConfig.
const steadyJobs = steadyStartsPerSecond + 1

// steadyConfig returns the configuration for 40 starts a second. The job without a schedule owns the generated history.
func steadyConfig() string {
	var config strings.Builder
	config.WriteString(baseConfig(steadyStartsPerSecond, "history_targets: 40000000"))
	config.WriteString(fleetJob + ": {schedule: never, targets: '*', command: 'true'}\n")
	for i := range steadyStartsPerSecond {
		fmt.Fprintf(&config, "tick-%02d: {schedule: '* * * * * *', targets: m-%d, command: 'true', %s}\n",
			i, i, allowOverlap)
	}
	return config.String()
}

// startSteadyCluster starts three nodes that start 40 runs a second, and a fleet with a new wrapper for each. If
// month is not nil, the nodes get that history first.
func (b *bench) startSteadyCluster(ctx context.Context, name string, month *monthHistory) (*benchCluster, error) {
	c, err := b.startCluster(ctx, name, clusterNodes, steadyConfig(), steadyJobs,
		rig.NodeSpec{Publish: rig.PublishAsEvent})
	if err != nil {
		return nil, err
	}
	if month != nil {
		if err := c.restoreMonth(ctx, *month, steadyJobs); err != nil {
			return nil, err
		}
		if err := c.resumeAfterRestore(ctx); err != nil {
			return nil, err
		}
	}
	_, err = b.startFleetFor(ctx, c.nodes, steadyStartsPerSecond, 0)
	return c, err
}

// measureSteadyLoad measures the CPU and memory use of three nodes that start 40 runs a second.
func measureSteadyLoad(ctx context.Context, b *bench) error {
	c, err := b.startSteadyCluster(ctx, "steady", nil)
	if err != nil {
		return err
	}
	if err := sleep(ctx, steadyWarmUp); err != nil {
		return err
	}
	stopProfile := c.startProfile("steady")
	var rss []float64
	var runsPerSecond, cores float64
	for range steadySamples {
		slice, err := measureSlice(ctx, c, time.Second)
		if err != nil {
			return err
		}
		runsPerSecond += slice.runsPerSecond / steadySamples
		cores += slice.cores / steadySamples
		total, err := c.totalRSS()
		if err != nil {
			return err
		}
		rss = append(rss, float64(total))
	}
	b.table.add(row{label: "runs finished per second", value: fmt.Sprintf("%.1f", runsPerSecond)})
	b.table.add(row{label: "  memory (RSS) of all three nodes, median", value: formatMiB(median(rss))})
	b.table.add(row{label: "  their share of one core", value: fmt.Sprintf("%.1f %%", cores*100)})
	return stopProfile()
}

// measureSteadyLoadWithHistory compares the CPU use of a cluster with a month of history with that of an empty one.
// Both run at the same time, so that other load on the host affects them alike. It then kills the first one's leader.
func measureSteadyLoadWithHistory(ctx context.Context, b *bench) error {
	month := largeRunsMonth()
	full, err := b.startSteadyCluster(ctx, "full", &month)
	if err != nil {
		return err
	}
	empty, err := b.startSteadyCluster(ctx, "empty", nil)
	if err != nil {
		return err
	}
	if err := sleep(ctx, steadyWarmUp); err != nil {
		return err
	}
	stopProfile := full.startProfile("full")
	var withHistory, baseline timeSlice
	var g errgroup.Group
	g.Go(func() (err error) {
		withHistory, err = measureSlice(ctx, full, steadySamples*time.Second)
		return err
	})
	g.Go(func() (err error) {
		baseline, err = measureSlice(ctx, empty, steadySamples*time.Second)
		return err
	})
	if err := errors.Join(g.Wait(), stopProfile(), empty.stop()); err != nil {
		return err
	}
	b.table.add(row{
		label: "runs finished per second", value: formatRate(withHistory.runsPerSecond),
		baseline: formatRate(baseline.runsPerSecond) + " (empty nodes)",
	})
	b.table.add(row{
		label: "  share of one core", value: fmt.Sprintf("%.1f %%", withHistory.cores*100),
		baseline: fmt.Sprintf("%.1f %%", baseline.cores*100), ratio: withHistory.cores / baseline.cores,
		budget: "≤ 1.15 ×", withinBudget: withHistory.cores <= 1.15*baseline.cores,
	})
	leader, err := full.waitForLeader(ctx)
	if err != nil {
		return err
	}
	start := time.Now()
	if err := leader.restartLeader(ctx); err != nil {
		return err
	}
	elapsed := time.Since(start)
	b.table.add(row{
		label: "the killed leader is back after", value: formatDuration(elapsed),
		budget: "≤ 5 s", withinBudget: elapsed <= 5*time.Second,
	})
	return nil
}

// totalRSS returns the resident bytes of all nodes together.
func (c *benchCluster) totalRSS() (total int64, err error) {
	for _, n := range c.nodes {
		rss, err := rig.ReadStatusBytes(n.PID(), "VmRSS")
		if err != nil {
			return 0, err
		}
		total += rss
	}
	return total, nil
}
