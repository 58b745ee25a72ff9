package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	standbyMachines = 4000
	standbySeconds  = 60 // how long the job is due every second on all machines

	bareStandbySeconds = 10 // the same for the baseline
)

// measureStandby runs the "waiting" measurement. It measures the starts of a job that is due every second on thousands
// of machines, each of which has a standby wrapper.
func measureStandby(ctx context.Context, b *bench) error {
	bare, err := b.measureBareStandbys(ctx)
	if err != nil {
		return err
	}
	seconds := cmp.Or(b.count, standbySeconds)
	n, err := b.startNode(ctx, "waiting", baseConfig(standbyMachines)+manualJob, 1, rig.PublishStandby, 0)
	if err != nil {
		return err
	}
	fleet, err := b.startFleetFor(ctx, []*benchNode{n}, standbyMachines, 0)
	if err != nil {
		return err
	}
	if err := fleet.connectStandbys(ctx); err != nil {
		return n.withLogTail(err)
	}
	firstTick := time.Now().Add(overloadSetUpTime).Truncate(time.Second)
	single := &benchCluster{nodes: []*benchNode{n}, dir: n.dir}
	config, jobs := everySecondConfig(firstTick, seconds)
	if err := single.activateConfig(ctx, baseConfig(standbyMachines)+config, jobs); err != nil {
		return err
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
	counts, countErr := fleet.countsSince(nil)
	delays, err := fleet.delays("all")
	if err := errors.Join(countErr, err); err != nil {
		return err
	}
	want := standbyMachines * seconds
	b.table.add(row{
		label:        fmt.Sprintf("starts on 4,000 machines, a job each second for %d s", seconds),
		value:        fmt.Sprint(len(delays)),
		baseline:     fmt.Sprint(want) + " due",
		ratio:        float64(len(delays)) / float64(want),
		budget:       "all",
		withinBudget: len(delays) == want,
	})
	b.table.add(row{
		label:        "  duplicated / started by the launcher",
		value:        fmt.Sprintf("%d / %d", counts[rig.Duplicates], counts[rig.NewWrappers]),
		budget:       "0 duplicated",
		withinBudget: counts[rig.Duplicates] == 0,
	})
	b.table.add(row{
		label: "  from scheduled time to command: p50 / p99 / max",
		value: formatDelays(delays), baseline: formatDelays(bare) + ", bare server",
		ratio: float64(percentile(delays, 50)) / float64(percentile(bare, 50)),
	})
	b.table.add(row{
		label: "  cores of the node", value: fmt.Sprintf("%.2f", (after.CPU-before.CPU).Seconds()/float64(seconds)),
	})
	b.table.add(row{
		label: "  node memory: all wrappers idle / at the end",
		value: formatMiB(float64(idle.AnonRSS)) + " / " + formatMiB(float64(after.AnonRSS)),
	})
	b.table.add(generatorRow(counts, time.Since(firstTick)))
	return stopProfile()
}

// everySecondConfig returns the YAML for a start on all machines in each of the given seconds from first on, and the
// number of jobs in it. There is one job for each minute that the period touches.
func everySecondConfig(first time.Time, seconds int) (config string, jobs int) {
	for _, schedule := range schedulesOfSeconds(first, seconds) {
		config += fmt.Sprintf("all-%d: {schedule: '%s', timezone: UTC, targets: '*', command: 'true', %s}\n",
			jobs, schedule, allowOverlap)
		jobs++
	}
	return config, jobs
}

// measureBareStandbys returns the delays of the same wrappers with a server that grants every start at once.
func (b *bench) measureBareStandbys(ctx context.Context) ([]time.Duration, error) {
	var endpoint rig.BareEndpoint
	server, err := b.startProcess(ctx, "bare-standby", nil, &endpoint, nil, nil)
	if err != nil {
		return nil, err
	}
	spec := rig.FleetSpec{Addrs: []string{endpoint.Addr}, Pin: endpoint.Pin, Seed: make([]byte, ed25519.SeedSize)}
	fleet, err := b.startFleet(ctx, spec, standbyMachines, nil)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(fleet.connectStandbys(ctx), server.Call("launch", bareStandbySeconds, nil)); err != nil {
		return nil, err
	}
	waitErr := fleet.waitForCount(ctx, rig.Results, standbyMachines*bareStandbySeconds)
	delays, err := fleet.delays("all")
	return delays, errors.Join(waitErr, err, b.killProcesses())
}
