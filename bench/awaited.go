package main

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	awaitedMachines = 2000
	// awaitedDuration is long enough to ping each awaited machine twice.
	awaitedDuration = 2 * time.Minute
)

// measureCatchUpWaiting measures what it costs a leader to wait for 2,000 offline machines that missed a run. The job
// has the catch_up setting, so the leader keeps pinging the machines, but none comes back.
//
// The baseline is a node whose job missed the same machines at the same time, but without catch_up. Both nodes use the
// real Salt client with a fake master.
func measureCatchUpWaiting(ctx context.Context, b *bench) error {
	tick := time.Now().UTC().Add(20 * time.Second)
	awaiting, err := b.startNodeWithOfflineMinions(ctx, "awaiting", tick, "24h")
	if err != nil {
		return err
	}
	baseline, err := b.startNodeWithOfflineMinions(ctx, "baseline", tick, "false")
	if err != nil {
		return err
	}
	nodes := []*benchNode{awaiting, baseline}
	for _, n := range nodes {
		hasEnded := func(s rig.NodeState) bool { return s.Targets == awaitedMachines && s.Unfinished == 0 }
		if err := n.waitForState(ctx, "the scheduled run to end", hasEnded); err != nil {
			return err
		}
	}
	// Let the leader's housekeeping for the finished run pass.
	if err := sleep(ctx, 15*time.Second); err != nil {
		return err
	}
	stopProfile := awaiting.startProfile("awaited")
	costs, err := measureIdleCosts(ctx, nodes, awaitedDuration)
	if err != nil {
		return err
	}
	if err := stopProfile(); err != nil {
		return err
	}
	got, base := costs[0], costs[1]
	if got.pinged-base.pinged < awaitedMachines {
		return fmt.Errorf("the node pinged %d machines and the baseline %d, so not all %d are awaited",
			got.pinged, base.pinged, awaitedMachines)
	}
	b.table.add(row{
		label:        "2,000 awaited machines, share of one core",
		value:        fmt.Sprintf("%.2f %%", got.load*100),
		baseline:     fmt.Sprintf("%.2f %% (none awaited)", base.load*100),
		ratio:        got.load / base.load,
		budget:       "< 1 %",
		withinBudget: got.load < 0.01,
	})
	b.table.add(row{
		label:        "log entries in two minutes",
		value:        fmt.Sprint(got.entries),
		baseline:     fmt.Sprint(base.entries),
		budget:       "0",
		withinBudget: got.entries == 0,
	})
	b.table.add(row{
		label: "machines pinged in two minutes", value: fmt.Sprint(got.pinged), baseline: fmt.Sprint(base.pinged),
	})
	return nil
}

// startNodeWithOfflineMinions starts a node whose Salt minions are all switched off. The node has a single job, which
// is due once, at the time given by tick. catchUp is the value of the job's catch_up setting.
func (b *bench) startNodeWithOfflineMinions(
	ctx context.Context, name string, tick time.Time, catchUp string,
) (*benchNode, error) {
	config := "saltpeter_config: {launcher: salt, auth: none}\n" +
		fmt.Sprintf("nightly: {schedule: '%s', targets: 'm-*', command: 'true', unreachable: ignore, catch_up: %s}\n",
			tick.Format("5 4 15 2 1 * 2006"), catchUp)
	return b.startNodeWithSpec(ctx, name, config, 1, rig.NodeSpec{OfflineMinions: awaitedMachines})
}

// idleCost is the work that an idle node did during a measurement: its CPU use, the log entries it wrote and the
// machines it pinged.
type idleCost struct {
	load    float64 // fraction of a core
	entries int64   // log entries
	pinged  int64   // machines
}

// measureIdleCosts observes all nodes during the same period, and returns their costs in the same order.
func measureIdleCosts(ctx context.Context, nodes []*benchNode, duration time.Duration) ([]idleCost, error) {
	costs := make([]idleCost, len(nodes))
	addCounters := func(sign int64) error {
		for i, n := range nodes {
			usage, err := n.Usage(false)
			if err != nil {
				return err
			}
			state, err := n.state()
			if err != nil {
				return err
			}
			costs[i].load += float64(sign) * usage.CPU.Seconds() / duration.Seconds()
			costs[i].entries += sign * state.LogEntries
			costs[i].pinged += sign * state.Pinged
		}
		return nil
	}
	if err := addCounters(-1); err != nil {
		return nil, err
	}
	if err := sleep(ctx, duration); err != nil {
		return nil, err
	}
	return costs, addCounters(1)
}
