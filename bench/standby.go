package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	standbyMachines = 4000
	standbySeconds  = 60 // how long the job is due every second on all machines
)

// measureStandby runs the "waiting" measurement. It measures the starts of a job that is due every second on thousands
// of machines, each of which has a standby wrapper.
func measureStandby(ctx context.Context, b *bench) error {
	firstTick := time.Now().UTC().Add(45 * time.Second).Truncate(time.Minute).Add(time.Minute)
	config := baseConfig(standbyMachines) +
		fmt.Sprintf("all: {schedule: '* %d %d * * *', timezone: UTC, targets: '*', command: 'true', %s}\n",
			firstTick.Minute(), firstTick.Hour(), allowOverlap)
	n, err := b.startNode(ctx, "waiting", config, 1, rig.PublishStandby, 0)
	if err != nil {
		return err
	}
	fleet, err := n.startFleet(ctx, standbyMachines, 1)
	if err != nil {
		return err
	}
	if err := fleet.Call("wait", standbyMachines, nil); err != nil {
		return n.withLogTail(err)
	}
	if time.Now().After(firstTick) {
		return errors.New("the wrappers did not connect in time")
	}
	idle, err := n.Usage(true)
	if err != nil {
		return err
	}
	if err := sleep(ctx, time.Until(firstTick)); err != nil {
		return err
	}
	before, err := n.Usage(false)
	if err != nil {
		return err
	}
	if err := sleep(ctx, standbySeconds*time.Second+time.Second); err != nil {
		return err
	}
	if err := n.waitForState(ctx, "the runs to end",
		func(s rig.NodeState) bool { return s.Unfinished == 0 }); err != nil {
		return err
	}
	after, err := n.Usage(false)
	if err != nil {
		return err
	}
	var fallbackLaunches int64
	if err := n.Call("unhanded", nil, &fallbackLaunches); err != nil {
		return err
	}
	var stats rig.StandbyStats
	if err := fleet.Call("taken", nil, &stats); err != nil {
		return err
	}
	const want = standbyMachines * standbySeconds
	b.table.add(row{
		label:        "starts on 4,000 machines, a job each second for a minute",
		value:        fmt.Sprint(stats.Starts),
		baseline:     fmt.Sprint(want) + " due",
		ratio:        float64(stats.Starts) / want,
		budget:       "all",
		withinBudget: stats.Starts == want,
	})
	b.table.add(row{
		label:        "  duplicated / started by the launcher",
		value:        fmt.Sprintf("%d / %d", stats.Duplicates, fallbackLaunches),
		budget:       "0 duplicated",
		withinBudget: stats.Duplicates == 0,
	})
	b.table.add(row{
		label: "  from scheduled time to grant: p50 / p99 / max",
		value: formatDuration(stats.P50) + " / " + formatDuration(stats.P99) + " / " + formatDuration(stats.Max),
	})
	b.table.add(row{
		label: "  cores of the node", value: fmt.Sprintf("%.2f", (after.CPU-before.CPU).Seconds()/standbySeconds),
	})
	b.table.add(row{
		label: "  node memory: all wrappers idle / at the end",
		value: formatMiB(float64(idle.AnonRSS)) + " / " + formatMiB(float64(after.AnonRSS)),
	})
	if stats.Disconnects > 0 {
		b.table.add(row{
			label: "  wrappers that lost their connection",
			value: fmt.Sprintf("%d: %.80s", stats.Disconnects, stats.FirstError),
		})
	}
	return errors.Join(fleet.Stop(), n.stop())
}
