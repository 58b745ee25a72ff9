package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	// machinesPerProcess leaves each process of a fleet room for several wrappers on each machine.
	machinesPerProcess = 1500
	// connectSpacing is the average time between the first connections of two standby wrappers.
	connectSpacing = 2 * time.Millisecond
)

// fleet controls the processes that run the wrappers of the machines m-0 to m-(machines-1).
type fleet struct {
	procs    []*rig.Proc
	machines int
}

type fleetCounts map[rig.Counter]int64

// startFleet starts a fleet, which carries out the launches until ctx ends.
func (b *bench) startFleet(
	ctx context.Context, spec rig.FleetSpec, machines int, launches <-chan rig.LaunchInfo,
) (*fleet, error) {
	spec.Dir = b.dir
	f := &fleet{machines: machines}
	for len(f.procs)*machinesPerProcess < machines {
		proc, err := b.startProcess(ctx, "fleet", spec, nil, nil, os.Stderr)
		if err != nil {
			return nil, err
		}
		f.procs = append(f.procs, proc)
	}
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case launch := <-launches:
				_ = f.launch(launch) // the next request to the fleet reports the failure
			}
		}
	}()
	return f, nil
}

// startFleetFor starts a fleet for the nodes of one cluster, and makes them accept its machines' key.
func (b *bench) startFleetFor(ctx context.Context, nodes []*benchNode, machines, failurePercent int) (*fleet, error) {
	spec := rig.FleetSpec{FailurePercent: failurePercent}
	for _, n := range nodes {
		var info rig.NodeInfo
		if err := n.Call("ready", nil, &info); err != nil {
			return nil, n.withLogTail(err)
		}
		spec.Addrs = append(spec.Addrs, info.Gateway)
		spec.Cluster = info.Cluster
		spec.Pin = info.Pin
	}
	if err := nodes[0].Call("accept", machines, &spec.Seed); err != nil {
		return nil, nodes[0].withLogTail(err)
	}
	return b.startFleet(ctx, spec, machines, nodes[0].launches)
}

func (f *fleet) launch(launch rig.LaunchInfo) (err error) {
	shares := map[*rig.Proc][]string{}
	for _, name := range launch.Machines {
		proc := f.procs[int(crc32.ChecksumIEEE([]byte(name)))%len(f.procs)]
		shares[proc] = append(shares[proc], name)
	}
	for proc, machines := range shares {
		launch.Machines = machines
		err = errors.Join(err, proc.Call("launch", launch, nil))
	}
	return err
}

// connectStandbys starts a standby wrapper on each machine, and waits until all are ready.
func (f *fleet) connectStandbys(ctx context.Context) error {
	spread := time.Duration(f.machines) * connectSpacing
	if err := f.launch(rig.LaunchInfo{Machines: rig.MachineNames(f.machines), Spread: spread}); err != nil {
		return err
	}
	return f.waitForCount(ctx, rig.ReadyStandbys, int64(f.machines))
}

func (f *fleet) waitForCount(ctx context.Context, counter rig.Counter, want int64) error {
	for {
		counts, err := f.countsSince(nil)
		if err != nil || counts[counter] >= want {
			return err
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return fmt.Errorf("wait for %d %s: %w (have %d)", want, counter, err, counts[counter])
		}
	}
}

// countsSince returns by how much the counters have grown since an earlier result. before may be nil.
func (f *fleet) countsSince(before fleetCounts) (fleetCounts, error) {
	sum := fleetCounts{}
	for _, proc := range f.procs {
		var counts fleetCounts
		if err := proc.Call("counts", nil, &counts); err != nil {
			return nil, err
		}
		counts[rig.StalledMillis] /= int64(len(f.procs))
		for counter, n := range counts {
			sum[counter] += n
		}
	}
	for counter, n := range before {
		sum[counter] -= n
	}
	return sum, nil
}

// delays returns how late each command started, for the jobs whose names begin with prefix.
func (f *fleet) delays(prefix string) (all []time.Duration, err error) {
	for _, proc := range f.procs {
		var delays []time.Duration
		err = errors.Join(err, proc.Call("delays", prefix, &delays))
		all = append(all, delays...)
	}
	return all, err
}

// powerOff silences the given machines.
func (f *fleet) powerOff(machines []string) (err error) {
	for _, proc := range f.procs {
		err = errors.Join(err, proc.Call("power-off", machines, nil))
	}
	return err
}

// generatorRow says whether the fleet itself limited a measurement of the given length.
func generatorRow(counts fleetCounts, elapsed time.Duration) row {
	r := row{label: "  the load generator was the limit", value: "no"}
	stalled := float64(counts[rig.StalledMillis]) / float64(elapsed.Milliseconds())
	if stalled > 0.1 || counts[rig.RefusedByFleet] > 0 {
		r.value = fmt.Sprintf("YES: stalled %.0f %%, %d not started", 100*stalled, counts[rig.RefusedByFleet])
	}
	return r
}

// formatDelays formats the median, the 99th percentile and the maximum.
func formatDelays(delays []time.Duration) string {
	return formatDuration(percentile(delays, 50)) + " / " + formatDuration(percentile(delays, 99)) + " / " +
		formatDuration(percentile(delays, 100))
}
