package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	clusterNodes          = 3
	clusterHistoryTargets = 100_000 // the history_targets setting
	clusterSlices         = 10

	runsOffered       = 1000 // jobs that are due in every second
	runsSliceDuration = 10 * time.Second
	runsMachines      = 16
)

// measureClusterRuns measures how many runs per second a three-node cluster takes from their creation to their result.
// As with Salt, such frequent jobs get standby wrappers.
func measureClusterRuns(ctx context.Context, b *bench) error {
	offered := runsOffered
	if b.count > 0 {
		offered = b.count
	}
	var config strings.Builder
	config.WriteString(baseConfig(runsMachines, fmt.Sprintf("history_targets: %d", clusterHistoryTargets)))
	for i := range offered {
		fmt.Fprintf(&config, "job-%04d: {schedule: '* * * * * *', targets: m-%d, command: 'true', %s}\n",
			i, i%runsMachines, allowOverlap)
	}
	c, err := b.startCluster(ctx, "runs", clusterNodes, baseConfig(1)+manualJob, 1,
		rig.NodeSpec{Publish: rig.PublishStandby})
	if err != nil {
		return err
	}
	fleet, err := b.startFleetFor(ctx, c.nodes, runsMachines, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(fleet.connectStandbys(ctx), c.activateConfig(ctx, config.String(), offered)); err != nil {
		return err
	}
	start := time.Now()
	sliceDuration := runsSliceDuration
	if b.longRun {
		sliceDuration = time.Minute
	}
	// The second and the last of the ten slices are compared, so the history must be full in both.
	filling, err := measureSlice(ctx, c,
		max(time.Duration(clusterHistoryTargets/offered)*time.Second-sliceDuration, runsSliceDuration))
	if err != nil {
		return err
	}
	stopProfile := c.startProfile("cluster-runs")
	var slices []timeSlice
	for range clusterSlices {
		s, err := measureSlice(ctx, c, sliceDuration)
		if err != nil {
			return err
		}
		slices = append(slices, s)
	}
	if err := stopProfile(); err != nil {
		return err
	}
	b.addClusterRunRows(filling, slices, sliceDuration, float64(offered))
	counts, err := fleet.countsSince(nil)
	if err != nil {
		return err
	}
	b.table.add(generatorRow(counts, time.Since(start)))
	unfinished, err := c.unfinishedRuns(ctx)
	if err != nil {
		return err
	}
	b.table.add(row{label: "runs unfinished at the end", value: fmt.Sprint(unfinished)})
	// Kill the nodes, because runs that are still in progress no longer matter.
	var errs []error
	for _, n := range c.nodes {
		errs = append(errs, n.Kill(), n.log.Close())
	}
	return errors.Join(errs...)
}

func (b *bench) addClusterRunRows(filling timeSlice, slices []timeSlice, sliceDuration time.Duration, offered float64) {
	second := slices[1]
	last := slices[len(slices)-1]
	b.table.add(row{
		label:        "runs per second through three nodes, while the history fills",
		value:        formatRate(filling.runsPerSecond),
		baseline:     formatRate(offered) + " (offered)",
		ratio:        filling.runsPerSecond / offered,
		budget:       "≥ " + formatRate(offered),
		withinBudget: filling.runsPerSecond >= 0.99*offered,
	})
	b.table.add(row{
		label:        "  p99 lateness of the claims",
		value:        formatDuration(filling.p99Lateness),
		budget:       "< 250 ms",
		withinBudget: filling.p99Lateness < 250*time.Millisecond,
	})
	b.table.add(row{
		label:        "with a full history, last of ten slices",
		value:        formatRate(last.runsPerSecond),
		baseline:     formatRate(filling.runsPerSecond) + " (at first)",
		ratio:        last.runsPerSecond / filling.runsPerSecond,
		budget:       "≥ 0.9 ×",
		withinBudget: last.runsPerSecond >= 0.9*filling.runsPerSecond,
	})
	b.table.add(row{
		label:        "  p99 lateness of the claims",
		value:        formatDuration(last.p99Lateness),
		budget:       "< 250 ms",
		withinBudget: last.p99Lateness < 250*time.Millisecond,
	})
	b.table.add(row{
		label:        "  compared with the second slice",
		value:        formatDuration(last.p99Lateness),
		baseline:     formatDuration(second.p99Lateness),
		ratio:        float64(last.p99Lateness) / float64(second.p99Lateness),
		budget:       "≤ 1.3 ×",
		withinBudget: float64(last.p99Lateness) <= 1.3*float64(second.p99Lateness),
	})
	b.table.add(row{label: "  in each slice", value: formatLateness(slices)})
	b.table.add(row{
		label:    "  cores of the three nodes",
		value:    fmt.Sprintf("%.2f", last.cores),
		baseline: fmt.Sprintf("%.2f (second slice)", second.cores),
		ratio:    last.cores / second.cores,
	})
	minutes := (sliceDuration * time.Duration(len(slices)-2)).Minutes()
	b.table.add(row{
		label:    "  memory of the largest node",
		value:    formatMiB(float64(last.rss)),
		baseline: formatMiB(float64(second.rss)) + " (second slice)",
		ratio:    float64(last.rss) / float64(second.rss),
	})
	b.table.add(row{
		label: "  its slope", value: fmt.Sprintf("%+.1f MiB a minute", float64(last.rss-second.rss)/(1<<20)/minutes),
	})
}

// formatLateness lists, for each time slice of a measurement, how late runs were created (99th percentile, in
// milliseconds). The list shows whether an outlier is part of a trend.
func formatLateness(slices []timeSlice) string {
	var list strings.Builder
	for _, s := range slices {
		fmt.Fprintf(&list, "%d ", s.p99Lateness.Milliseconds())
	}
	return list.String() + "ms"
}
