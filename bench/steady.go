package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	steadyStartsPerSecond = 40
	steadyWarmUp          = 30 * time.Second
	steadySamples         = 60 // one per second
)

// measureSteadyLoad measures the CPU and memory use of three nodes that start 40 runs a second. The wrappers are
// simulated in another process.
func measureSteadyLoad(ctx context.Context, b *bench) error {
	var config strings.Builder
	config.WriteString(baseConfig(steadyStartsPerSecond))
	for i := range steadyStartsPerSecond {
		fmt.Fprintf(&config, "tick-%02d: {schedule: '* * * * * *', targets: m-%d, command: 'true', %s}\n",
			i, i, allowOverlap)
	}
	c, err := b.startCluster(ctx, "steady", clusterNodes, config.String(), steadyStartsPerSecond,
		rig.NodeSpec{Publish: rig.PublishAsEvent})
	if err != nil {
		return err
	}
	fleet, err := c.startFleet(ctx, steadyStartsPerSecond, clusterMaxWrappers)
	if err != nil {
		return err
	}
	go forwardLaunches(ctx, c.launches, fleet)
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
