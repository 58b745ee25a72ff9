package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	ackSessions      = 1000
	ackRoundDuration = 8 * time.Second
	ackRounds        = 3
	ackChunkSize     = 200
	ackWindow        = 16
)

// measureAckRate measures how many output chunks per second a node acknowledges from 1,000 wrapper sessions. Its name
// on the command line is "words".
//
// The baseline is a minimal prototype server that has WebSockets, Raft and acks, but no state machine. The node and the
// prototype take turns, so that other load on the host affects them equally.
func measureAckRate(ctx context.Context, b *bench) error {
	n, nodeFleet, err := b.startNodeWithSessions(ctx)
	if err != nil {
		return err
	}
	bareFleet, err := b.openBaselineSessions(ctx, 1)
	if err != nil {
		return err
	}
	return b.compareAckRate(n, nodeFleet, bareFleet)
}

// measureClusterAckRate is like measureAckRate, but spreads the sessions evenly over the gateways of three nodes. The
// baseline is a minimal prototype server with three Raft voters, where all sessions connect to the leader.
func measureClusterAckRate(ctx context.Context, b *bench) error {
	c, err := b.startCluster(ctx, "words", clusterNodes, ackRateConfig(), 1, rig.NodeSpec{Publish: rig.PublishAsEvent})
	if err != nil {
		return err
	}
	nodeFleet, err := b.openGrantedSessions(ctx, c)
	if err != nil {
		return err
	}
	bareFleet, err := b.openBaselineSessions(ctx, clusterNodes)
	if err != nil {
		return err
	}
	if err := b.compareAckLatency(nodeFleet, bareFleet); err != nil {
		return err
	}
	return b.compareAckRate(c, nodeFleet, bareFleet)
}

// compareAckLatency compares the ack latency of real nodes with that of the baseline prototype. Each has its own fleet
// of simulated wrappers. The fleets take turns for several rounds, in which every session sends five chunks per second.
//
// It reports the median of the rounds, because other load on the host can distort the 99th percentile of any single
// round.
func (b *bench) compareAckLatency(nodeFleet, bareFleet *rig.Proc) error {
	var rounds [2][]rig.PushStats
	for range ackRounds {
		for i, fleet := range []*rig.Proc{bareFleet, nodeFleet} {
			var stats rig.PushStats
			req := rig.PacedPushRequest{Duration: ackRoundDuration, Interval: time.Second / 5, ChunkSize: ackChunkSize}
			if err := fleet.Call("pace", req, &stats); err != nil {
				return err
			}
			rounds[i] = append(rounds[i], stats)
		}
	}
	medianOf := func(stats []rig.PushStats, field func(rig.PushStats) time.Duration) time.Duration {
		values := make([]time.Duration, len(stats))
		for i, p := range stats {
			values[i] = field(p)
		}
		slices.Sort(values)
		return values[len(values)/2]
	}
	p50 := func(p rig.PushStats) time.Duration { return p.P50 }
	p99 := func(p rig.PushStats) time.Duration { return p.P99 }
	nodeP99 := medianOf(rounds[1], p99)
	bareP99 := medianOf(rounds[0], p99)
	b.table.add(row{
		label: fmt.Sprintf("5 chunks per second per session (%.0f/s): ack latency, p99",
			float64(rounds[1][0].Chunks)/ackRoundDuration.Seconds()),
		value:        formatDuration(nodeP99),
		baseline:     formatDuration(bareP99),
		budget:       "< 25 ms",
		withinBudget: nodeP99 < 25*time.Millisecond,
	})
	b.table.add(row{
		label:    "  p50",
		value:    formatDuration(medianOf(rounds[1], p50)),
		baseline: formatDuration(medianOf(rounds[0], p50)),
	})
	return nil
}

// compareAckRate compares how many output chunks per second the system under test and the baseline prototype
// acknowledge. Each has its own fleet of simulated wrappers, and the fleets take turns sending as fast as they can. At
// the end, it stops nodeFleet and the system under test.
func (b *bench) compareAckRate(system systemUnderTest, nodeFleet, bareFleet *rig.Proc) error {
	stopProfile := system.startProfile("words")
	var nodeRates, bareRates []float64
	var last [2]rig.PushStats
	for range ackRounds {
		for i, fleet := range []*rig.Proc{bareFleet, nodeFleet} {
			req := rig.PushRequest{Duration: ackRoundDuration, ChunkSize: ackChunkSize, Window: ackWindow}
			if err := fleet.Call("push", req, &last[i]); err != nil {
				return err
			}
		}
		bareRates = append(bareRates, float64(last[0].Chunks)/ackRoundDuration.Seconds())
		nodeRates = append(nodeRates, float64(last[1].Chunks)/ackRoundDuration.Seconds())
	}
	if err := stopProfile(); err != nil {
		return err
	}
	nodeRate := median(nodeRates)
	bareRate := median(bareRates)
	b.table.add(row{
		label:        "acked chunks per second, median of 3",
		value:        formatRate(nodeRate),
		baseline:     formatRate(bareRate),
		ratio:        nodeRate / bareRate,
		budget:       "≥ 0.5 ×",
		withinBudget: nodeRate >= bareRate/2,
	})
	b.table.add(row{
		label: "  ack latency, p50", value: formatDuration(last[1].P50), baseline: formatDuration(last[0].P50),
	})
	b.table.add(row{
		label: "  ack latency, p99", value: formatDuration(last[1].P99), baseline: formatDuration(last[0].P99),
	})
	if err := nodeFleet.Stop(); err != nil {
		return err
	}
	return system.stop()
}

func ackRateConfig() string {
	return baseConfig(ackSessions, longTimeouts...) +
		"job: {schedule: '0 0 0 1 1 * 2099', targets: '*', command: 'true', output_limit: 256MiB}\n"
}

func (b *bench) startNodeWithSessions(ctx context.Context) (*benchNode, *rig.Proc, error) {
	n, err := b.startNode(ctx, "words", ackRateConfig(), 1, rig.PublishAsEvent, 0)
	if err != nil {
		return nil, nil, err
	}
	fleet, err := b.openGrantedSessions(ctx, n)
	return n, fleet, n.withLogTail(err)
}

// openGrantedSessions launches the benchmark's job and starts a fleet of simulated wrappers, with one session for each
// machine. It returns the fleet once every wrapper has been granted permission to start its command.
func (b *bench) openGrantedSessions(ctx context.Context, system systemUnderTest) (*rig.Proc, error) {
	launch, err := system.launchJob(ctx, "job")
	if err != nil {
		return nil, err
	}
	fleet, err := system.startFleet(ctx, ackSessions, 0)
	if err != nil {
		return nil, err
	}
	return fleet, fleet.Call("win", rig.OpenSessionsRequest{LaunchInfo: launch, Parallel: maxConcurrentDials}, nil)
}

// openBaselineSessions starts the baseline, a minimal prototype server, with the given number of Raft voters. It
// returns a fleet of simulated wrappers whose sessions are connected to the prototype's leader.
func (b *bench) openBaselineSessions(ctx context.Context, voters int) (*rig.Proc, error) {
	var specs []rig.BareSpec
	for i := range voters {
		spec := rig.BareSpec{Dir: filepath.Join(b.dir, fmt.Sprintf("bare-%d", i))}
		if err := os.Mkdir(spec.Dir, 0o700); err != nil {
			return nil, err
		}
		if voters > 1 {
			spec.Self = fmt.Sprintf("%s:8892", bindAddr(i))
		}
		specs = append(specs, spec)
	}
	endpoints := make([]rig.BareEndpoint, voters)
	procs := make([]*rig.Proc, voters)
	for i, spec := range specs {
		for k := range specs {
			if voters > 1 {
				spec.Voters = append(spec.Voters, specs[k].Self)
			}
		}
		var err error
		if procs[i], err = b.startProcess(ctx, "bare-raft", spec, &endpoints[i], nil, os.Stderr); err != nil {
			return nil, err
		}
	}
	for i := 0; ; i = (i + 1) % voters {
		var isLeader bool
		if err := procs[i].Call("leads", nil, &isLeader); err != nil {
			return nil, err
		}
		if isLeader {
			fleet, err := b.startBareFleet(ctx, endpoints[i])
			if err != nil {
				return nil, err
			}
			launch := rig.LaunchInfo{Machines: rig.MachineNames(ackSessions)}
			return fleet, fleet.Call("win", rig.OpenSessionsRequest{LaunchInfo: launch, Parallel: maxConcurrentDials},
				nil)
		}
		if err := sleep(ctx, 10*time.Millisecond); err != nil {
			return nil, err
		}
	}
}
