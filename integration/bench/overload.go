package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

// The "overload" measurement slows three nodes down until a fleet on the same host can overwhelm them. It finds their
// capacity, and then offers each load to a new cluster (see overload_trial.go).

const (
	overloadCores    = 0.1 // of each node
	overloadMachines = 600
	offerSeconds     = 40 // the length of a steady load
	burstSeconds     = 30 // a burst has as much work as the nodes can do in this time
	capacityDuration = 15 * time.Second
	smallOutputBytes = 20
)

// load is the work that one trial offers.
type load struct {
	name, description string
	machines          int // in the fleet
	commands          int // that are due in each second
	seconds           int
	command           string
	off               []string // the machines that lose power just before the start
	masterDelay       time.Duration
	// minRate is the goal for the results per second, as a share of the capacity. Without it, all commands must run.
	minRate float64
	// maxTime is the goal for the time from the end of the offer to the last result, or 0.
	maxTime time.Duration
}

func overloadLoads(capacity float64) (loads []load) {
	short := rig.Command(0, smallOutputBytes)
	for _, factor := range []float64{0.5, 1, 2, 5} {
		loads = append(loads, load{
			name: fmt.Sprint(factor, "x"), description: fmt.Sprintf("%g × capacity for %d s", factor, offerSeconds),
			machines: overloadMachines, commands: int(factor * capacity), seconds: offerSeconds, command: short,
			minRate: min(0.95*factor, 0.8), maxTime: offerSeconds * time.Second / 2,
		})
	}
	return append(loads, []load{
		{
			name: "burst", description: fmt.Sprintf("%d seconds of work due at once", burstSeconds),
			machines: overloadMachines, commands: int(burstSeconds * capacity), seconds: 1, command: short,
			maxTime: burstSeconds * 1300 * time.Millisecond,
		}, {
			name: "output", description: "full output from 400 machines",
			machines: 400, commands: 400, seconds: 1, command: rig.Command(3, 1_500_000),
		}, {
			name: "handover", description: "a command of 25 s on 750 machines",
			machines: 750, commands: 750, seconds: 1, command: rig.Command(25, smallOutputBytes),
		}, {
			name: "salt", description: "three jobs on 600 machines without waiting wrappers",
			machines: overloadMachines, commands: 3 * overloadMachines, seconds: 1, command: rig.WithoutStandby,
		}, {
			name: "dead", description: "half of 600 machines have just lost power",
			machines: overloadMachines, commands: overloadMachines, seconds: 1, command: short,
			off: rig.MachineNames(overloadMachines / 2),
		}, {
			name: "slow-master", description: "a job on 100 machines, through a Salt master that takes 5 s",
			machines: 100, commands: 100, seconds: 1, command: rig.WithoutStandby, masterDelay: 5 * time.Second,
		},
	}...)
}

func measureOverload(ctx context.Context, b *bench) (err error) {
	selectsFaults := b.faults != "" || b.bursts != ""
	if b.loads != "" || !selectsFaults {
		err = b.measureLoads(ctx)
	}
	if err == nil && (selectsFaults || b.loads == "") {
		err = b.measureFaults(ctx)
	}
	return err
}

func (b *bench) measureLoads(ctx context.Context) error {
	isSelected := func(l load) bool { return b.loads == "" || slices.Contains(strings.Split(b.loads, ","), l.name) }
	if b.loads != "none" && !slices.ContainsFunc(overloadLoads(0), isSelected) {
		return fmt.Errorf("unknown loads %q", b.loads)
	}
	baseline, err := b.measureCapacity(ctx)
	if err := errors.Join(err, b.killProcesses()); err != nil {
		return err
	}
	for _, l := range overloadLoads(baseline.resultsPerSecond) {
		if !isSelected(l) {
			continue
		}
		if err := errors.Join(b.offerLoad(ctx, &l, baseline), b.killProcesses()); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
	}
	return nil
}

// capacity describes a cluster that always has work, but no backlog.
type capacity struct {
	resultsPerSecond float64
	actionTime       time.Duration // see overloadTrial.timeActions
}

// measureCapacity starts another run whenever enough results have arrived.
func (b *bench) measureCapacity(ctx context.Context) (measured capacity, err error) {
	const runSize, runsInProgress = 100, 3
	t, err := b.startOverloadTrial(ctx, &load{name: "capacity", machines: overloadMachines},
		func(time.Time) (config string) {
			for i, machines := range slices.Collect(slices.Chunk(rig.MachineNames(overloadMachines), runSize)) {
				config += jobConfig(fmt.Sprint("load-", i), "never", machines, rig.Command(0, smallOutputBytes), true)
			}
			return config
		})
	if err != nil {
		return measured, err
	}
	before, err := t.cluster.usage()
	if err != nil {
		return measured, err
	}
	stopProfile := t.cluster.startProfile("capacity")
	stopActions := t.timeActions(ctx)
	for i := 0; err == nil && time.Since(t.start) < capacityDuration; i++ {
		err = errors.Join(t.leader.Call("start", fmt.Sprint("load-", i%(overloadMachines/runSize)), nil),
			t.fleet.waitForCount(ctx, rig.Results, int64((i+2-runsInProgress)*runSize)))
	}
	counts, countErr := t.fleet.countsSince(t.countsAtStart)
	elapsed := time.Since(t.start)
	after, usageErr := t.cluster.usage()

	results := float64(counts[rig.Results])
	measured = capacity{results / elapsed.Seconds(), percentile(stopActions(), 50)}
	b.table.add(row{label: "capacity: results per second", value: formatRate(measured.resultsPerSecond)})
	b.table.add(row{
		label: "  per CPU second of the three nodes", value: formatRate(results / (after.CPU - before.CPU).Seconds()),
	})
	b.table.add(generatorRow(counts, elapsed))
	return measured, errors.Join(err, countErr, usageErr, stopProfile())
}

// config returns the jobs that offer the load from start on. Only a steady load may overlap. Its schedule begins again
// after a minute, unless it is stopped.
func (l *load) config(start time.Time) (config string) {
	schedule := schedulesOfSeconds(start, 1)[0]
	if l.seconds > 1 {
		var seconds []string
		for i := range l.seconds {
			seconds = append(seconds, fmt.Sprint((start.Second()+i)%60))
		}
		schedule = strings.Join(seconds, ",") + " * * * * *"
	}
	for left := l.commands; left > 0; left -= l.machines {
		machines := rig.MachineNames(min(left, l.machines))
		config += jobConfig(fmt.Sprint("load-", left), schedule, machines, l.command, l.seconds > 1)
	}
	return config
}

// schedulesOfSeconds returns the schedules for consecutive seconds: one for each minute that they touch.
func schedulesOfSeconds(first time.Time, seconds int) (schedules []string) {
	for first = first.UTC(); seconds > 0; {
		count := min(seconds, 60-first.Second())
		schedules = append(schedules,
			fmt.Sprintf("%d-%d %d %d * * *", first.Second(), first.Second()+count-1, first.Minute(), first.Hour()))
		first = first.Add(time.Duration(count) * time.Second)
		seconds -= count
	}
	return schedules
}

func jobConfig(name, schedule string, machines []string, command string, mayOverlap bool) string {
	overlap := ""
	if mayOverlap {
		overlap = allowOverlap
	}
	return fmt.Sprintf("%s: {schedule: '%s', timezone: UTC, target_type: list, targets: [%s], command: '%s', %s}\n",
		name, schedule, strings.Join(machines, ", "), command, overlap)
}
