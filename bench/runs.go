package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	runsOffered        = 1000 // jobs that are due in every second
	runsSlices         = 6
	runsSliceDuration  = 10 * time.Second
	runsMachines       = 16
	runsMaxWrappers    = 128    // simulated wrappers that run concurrently
	runsHistoryTargets = 20_000 // the history_targets setting, reached within 30 seconds
)

// timeSlice holds the statistics for one interval of a measurement.
type timeSlice struct {
	runsPerSecond float64 // finished runs per second
	p99Lateness   time.Duration
	cores         float64 // CPU use, summed over all nodes
	rss           int64   // bytes, for the node that uses the most
}

// measureRuns measures how many runs per second one node can process, from claim to result. It measures twice. The
// first time, simulated wrappers connect to the node's gateway, request permission to start, and report results. The
// second time, the node's own process commits those permissions and results directly, without the gateway.
func measureRuns(ctx context.Context, b *bench) error {
	acceptRate, err := b.bareAcceptRate(ctx)
	if err != nil {
		return err
	}
	for _, mode := range []struct{ name, publish string }{
		{"through the gateway", rig.PublishAsEvent}, {"answered in the process", rig.PublishInstantResults},
	} {
		slices, unfinished, err := b.sampleRuns(ctx, mode.publish)
		if err != nil {
			return fmt.Errorf("%s: %w", mode.name, err)
		}
		second := slices[1]
		last := slices[len(slices)-1]
		r := row{
			label:        "runs per second, " + mode.name,
			value:        formatRate(last.runsPerSecond),
			baseline:     formatRate(runsOffered) + " (offered)",
			ratio:        last.runsPerSecond / runsOffered,
			budget:       "≥ 1000/s",
			withinBudget: last.runsPerSecond >= 0.99*runsOffered,
		}
		if mode.publish == rig.PublishAsEvent {
			r.baseline = formatRate(acceptRate) + " (TLS accepts alone)"
			r.ratio = last.runsPerSecond / acceptRate
		}
		b.table.add(r)
		b.table.add(row{
			label:        "  p99 lateness of the claims, last slice",
			value:        formatDuration(last.p99Lateness),
			budget:       "< 250 ms",
			withinBudget: last.p99Lateness < 250*time.Millisecond,
		})
		b.table.add(row{
			label:        "  rate, last slice vs. second",
			value:        formatRate(last.runsPerSecond),
			baseline:     formatRate(second.runsPerSecond),
			ratio:        last.runsPerSecond / second.runsPerSecond,
			budget:       "≥ 0.9 ×",
			withinBudget: last.runsPerSecond >= 0.9*second.runsPerSecond,
		})
		b.table.add(row{
			label:    "  cores used, last slice vs. second",
			value:    fmt.Sprintf("%.2f", last.cores),
			baseline: fmt.Sprintf("%.2f", second.cores),
			ratio:    last.cores / second.cores,
		})
		b.table.add(row{
			label: "  runs per second per core", value: formatRate(last.runsPerSecond / last.cores),
		})
		b.table.add(row{label: "  runs unfinished at the end", value: fmt.Sprint(unfinished)})
	}
	return nil
}

// bareAcceptRate returns how many TLS connections per second the bare WebSocket server accepts, with its clients on the
// same host.
func (b *bench) bareAcceptRate(ctx context.Context) (float64, error) {
	var endpoint rig.BareEndpoint
	server, err := b.startProcess(ctx, "bare-ws", nil, &endpoint, nil, nil)
	if err != nil {
		return 0, err
	}
	fleet, err := b.startBareFleet(ctx, endpoint)
	if err != nil {
		return 0, err
	}
	const count = 4000
	start := time.Now()
	if err := fleet.Call("live", rig.LaunchInfo{Machines: rig.MachineNames(count)}, nil); err != nil {
		return 0, err
	}
	counts := rig.WrapperCounts{Active: 1} // poll at least once
	for counts.Active > 0 {
		if err := fleet.Call("lives", nil, &counts); err != nil {
			return 0, err
		}
		if err := sleep(ctx, 10*time.Millisecond); err != nil {
			return 0, err
		}
	}
	elapsed := time.Since(start)
	return count / elapsed.Seconds(), errors.Join(fleet.Stop(), server.Stop())
}

// sampleRuns starts a node and measures it for a fixed number of consecutive intervals (runsSlices). It returns the
// statistics for each interval, and the number of runs that were unfinished at the end. The publish parameter is one of
// the rig.Publish constants, which select how wrappers are simulated.
func (b *bench) sampleRuns(ctx context.Context, publish string) (slices []timeSlice, unfinished int, err error) {
	var config strings.Builder
	config.WriteString(baseConfig(runsMachines, fmt.Sprintf("history_targets: %d", runsHistoryTargets)))
	for i := range runsOffered {
		fmt.Fprintf(&config, "job-%04d: {schedule: '* * * * * *', targets: m-%d, command: 'true', %s}\n",
			i, i%runsMachines, allowOverlap)
	}
	n, err := b.startNode(ctx, "runs-"+publish, config.String(), runsOffered, publish, 0)
	if err != nil {
		return nil, 0, err
	}
	fleet, err := n.startFleet(ctx, runsMachines, runsMaxWrappers)
	if err != nil {
		return nil, 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go forwardLaunches(ctx, n.launches, fleet)
	stopProfile := n.startProfile("runs-" + publish)
	duration := runsSliceDuration
	if b.longRun {
		duration = 100 * time.Second
	}
	for range runsSlices {
		s, err := measureSlice(ctx, n, duration)
		if err != nil {
			return nil, 0, n.withLogTail(err)
		}
		slices = append(slices, s)
	}
	if err := stopProfile(); err != nil {
		return nil, 0, err
	}
	state, err := n.state()
	if err != nil {
		return nil, 0, err
	}
	var counts rig.WrapperCounts
	if err := fleet.Call("lives", nil, &counts); err != nil {
		return nil, 0, err
	}
	if counts.Failed > 0 {
		b.table.add(row{
			label: "wrappers that failed", value: fmt.Sprintf("%d: %.80s", counts.Failed, counts.FirstError),
		})
	}
	// Kill the processes, because runs that are still in progress no longer matter.
	return slices, state.Unfinished, errors.Join(n.Kill(), fleet.Kill(), n.log.Close())
}

// statsSource is a single node or a cluster from which measureSlice can collect statistics.
type statsSource interface {
	unfinishedRuns(ctx context.Context) (int, error)
	usage() (rig.Usage, error)
	claimsDuring(f func() error) (rig.ClaimStats, error)
}

// measureSlice waits for duration and returns the statistics for that interval.
func measureSlice(ctx context.Context, source statsSource, duration time.Duration) (s timeSlice, err error) {
	unfinishedBefore, err := source.unfinishedRuns(ctx)
	if err != nil {
		return s, err
	}
	usageBefore, err := source.usage()
	if err != nil {
		return s, err
	}
	start := time.Now()
	claims, err := source.claimsDuring(func() error { return sleep(ctx, duration) })
	if err != nil {
		return s, err
	}
	unfinishedAfter, err := source.unfinishedRuns(ctx)
	if err != nil {
		return s, err
	}
	usageAfter, err := source.usage()
	if err != nil {
		return s, err
	}
	seconds := time.Since(start).Seconds()
	return timeSlice{
		runsPerSecond: float64(claims.Runs-unfinishedAfter+unfinishedBefore) / seconds,
		p99Lateness:   percentile(claims.CommitDelays, 99),
		cores:         (usageAfter.CPU - usageBefore.CPU).Seconds() / seconds,
		rss:           usageAfter.RSS,
	}, nil
}

func (n *benchNode) unfinishedRuns(context.Context) (int, error) {
	s, err := n.state()
	return s.Unfinished, err
}

func (n *benchNode) usage() (rig.Usage, error) { return n.Usage(false) }
