package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	standbyMachines = 4000
	standbySeconds  = 60 // how long the job is due every second on all machines

	bareStandbySeconds = 10 // the same for the baseline

	standbyConnectTime = 15 * time.Second // for the node to start, and the wrappers to connect
)

// measureStandby runs the "waiting" measurement. It measures the starts of a job that is due every second on thousands
// of machines, each of which has a standby wrapper.
func measureStandby(ctx context.Context, b *bench) error {
	bare, err := b.measureBareStandbys(ctx)
	if err != nil {
		return err
	}
	seconds := cmp.Or(b.count, standbySeconds)
	firstTick := time.Now().UTC().Add(standbyConnectTime).Truncate(time.Second)
	jobsConfig, jobs := everySecondConfig(firstTick, seconds)
	n, err := b.startNode(ctx, "waiting", baseConfig(standbyMachines)+jobsConfig, jobs, rig.PublishStandby, 0)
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
	stopProfile := n.startProfile("waiting")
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
	if err := sleep(ctx, time.Duration(seconds+1)*time.Second); err != nil {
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
	want := standbyMachines * seconds
	b.table.add(row{
		label:        fmt.Sprintf("starts on 4,000 machines, a job each second for %d s", seconds),
		value:        fmt.Sprint(stats.Starts),
		baseline:     fmt.Sprint(want) + " due",
		ratio:        float64(stats.Starts) / float64(want),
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
		value: formatGrantDelays(stats), baseline: formatGrantDelays(bare) + ", bare server",
		ratio: float64(stats.P50) / float64(bare.P50),
	})
	b.table.add(row{
		label: "  cores of the node", value: fmt.Sprintf("%.2f", (after.CPU-before.CPU).Seconds()/float64(seconds)),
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
	return errors.Join(stopProfile(), fleet.Stop(), n.stop())
}

// everySecondConfig returns the YAML for a start on all machines in each of the given seconds from first on, and the
// number of jobs in it. There is one job for each minute that the period touches.
func everySecondConfig(first time.Time, seconds int) (config string, jobs int) {
	for seconds > 0 {
		count := min(seconds, 60-first.Second())
		config += fmt.Sprintf(
			"all-%d: {schedule: '%d-%d %d %d * * *', timezone: UTC, targets: '*', command: 'true', %s}\n",
			jobs, first.Second(), first.Second()+count-1, first.Minute(), first.Hour(), allowOverlap)
		first = first.Add(time.Duration(count) * time.Second)
		seconds -= count
		jobs++
	}
	return config, jobs
}

// measureBareStandbys measures the same simulated wrappers against a server that grants every start at once.
func (b *bench) measureBareStandbys(ctx context.Context) (stats rig.StandbyStats, err error) {
	var endpoint rig.BareEndpoint
	server, err := b.startProcess(ctx, "bare-standby", nil, &endpoint, nil, nil)
	if err != nil {
		return stats, err
	}
	spec := rig.FleetSpec{Addrs: []string{endpoint.Addr}, Pin: endpoint.Pin, Seed: make([]byte, ed25519.SeedSize)}
	fleet, err := b.startProcess(ctx, "fleet", spec, nil, nil, os.Stderr)
	if err != nil {
		return stats, err
	}
	if err := fleet.Call("wait", standbyMachines, nil); err != nil {
		return stats, err
	}
	if err := server.Call("launch", bareStandbySeconds, nil); err != nil {
		return stats, err
	}
	if err := sleep(ctx, time.Second); err != nil { // the last second of the period
		return stats, err
	}
	if err := errors.Join(fleet.Call("taken", nil, &stats), fleet.Stop(), server.Stop()); err != nil {
		return stats, err
	}
	if want := standbyMachines * bareStandbySeconds; stats.Starts != want {
		return stats, fmt.Errorf("the bare server granted %d of %d starts", stats.Starts, want)
	}
	return stats, nil
}

func formatGrantDelays(stats rig.StandbyStats) string {
	return formatDuration(stats.P50) + " / " + formatDuration(stats.P99) + " / " + formatDuration(stats.Max)
}
