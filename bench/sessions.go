package main

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	sessionCount       = 10_000
	sessionKiB         = 64
	maxConcurrentDials = 64
)

// longTimeouts are settings that keep a node from giving up on machines while thousands of sessions are being opened.
var longTimeouts = []string{"start_window: 15m", "silence_to_ping: 10m"}

// sessionCost is the cost of wrapper sessions to the process that serves them.
type sessionCost struct {
	heapBytes, anonBytes float64       // per idle session
	acceptCPU            time.Duration // per connection, including the grant request if there is one
	outputCPU            time.Duration // for the output of one session
	acceptsPerSecond     float64
}

// measureSessions measures the cost of 10,000 wrappers connected to one node. The baseline is the bare WebSocket
// library with TLS.
func measureSessions(ctx context.Context, b *bench) error {
	bare, err := b.bareSessionCost(ctx)
	if err != nil {
		return err
	}
	node, err := b.nodeSessionCost(ctx)
	if err != nil {
		return err
	}
	t := b.table
	t.add(row{
		label:        "heap and stack per session",
		value:        formatKiB(node.heapBytes),
		baseline:     formatKiB(bare.heapBytes),
		ratio:        node.heapBytes / bare.heapBytes,
		budget:       "≤ 1.5 ×",
		withinBudget: node.heapBytes <= 1.5*bare.heapBytes,
	})
	t.add(row{
		label:    "anonymous memory per session",
		value:    formatKiB(node.anonBytes),
		baseline: formatKiB(bare.anonBytes),
		ratio:    node.anonBytes / bare.anonBytes,
	})
	t.add(row{
		label:        "TLS accept + start claim per core",
		value:        formatRatePerCore(node.acceptCPU),
		baseline:     formatRatePerCore(bare.acceptCPU) + " (accept alone)",
		ratio:        float64(node.acceptCPU) / float64(bare.acceptCPU),
		budget:       "≥ 1000/s",
		withinBudget: node.acceptCPU <= time.Millisecond,
	})
	t.add(row{
		label:    "TLS accept + start claim, all cores, clients on the same host",
		value:    formatRate(node.acceptsPerSecond),
		baseline: formatRate(bare.acceptsPerSecond),
	})
	t.add(row{
		label:    fmt.Sprintf("CPU for %d KiB of output", sessionKiB),
		value:    formatDuration(node.outputCPU),
		baseline: formatDuration(bare.outputCPU),
		ratio:    float64(node.outputCPU) / float64(bare.outputCPU),
	})
	return nil
}

func formatRatePerCore(cpu time.Duration) string {
	return formatRate(float64(time.Second) / float64(cpu))
}
func formatRate(v float64) string { return fmt.Sprintf("%.0f/s", v) }

func (b *bench) nodeSessionCost(ctx context.Context) (cost sessionCost, err error) {
	config := baseConfig(sessionCount, longTimeouts...) +
		"job: {schedule: '0 0 0 1 1 * 2099', targets: '*', command: 'true'}\n"
	n, err := b.startNode(ctx, "sessions", config, 1, rig.PublishAsEvent, 0)
	if err != nil {
		return cost, err
	}
	launch, err := n.launchJob(ctx, "job")
	if err != nil {
		return cost, err
	}
	fleet, err := n.startFleet(ctx, sessionCount, 0)
	if err != nil {
		return cost, err
	}
	stopProfile := n.startProfile("sessions")
	if cost, err = measureSessionCost(n.Proc, fleet, launch); err != nil {
		return cost, n.withLogTail(err)
	}
	if err := stopProfile(); err != nil {
		return cost, err
	}
	if err := fleet.Stop(); err != nil {
		return cost, err
	}
	return cost, n.stop()
}

func (b *bench) bareSessionCost(ctx context.Context) (cost sessionCost, err error) {
	var endpoint rig.BareEndpoint
	server, err := b.startProcess(ctx, "bare-ws", nil, &endpoint, nil, nil)
	if err != nil {
		return cost, err
	}
	fleet, err := b.startBareFleet(ctx, endpoint)
	if err != nil {
		return cost, err
	}
	launch := rig.LaunchInfo{Machines: rig.MachineNames(sessionCount)}
	if cost, err = measureSessionCost(server, fleet, launch); err != nil {
		return cost, err
	}
	if err := fleet.Stop(); err != nil {
		return cost, err
	}
	return cost, server.Stop()
}

// measureSessionCost makes the fleet open its sessions and send output, and returns what that cost the server.
func measureSessionCost(server, fleet *rig.Proc, launch rig.LaunchInfo) (cost sessionCost, err error) {
	before, err := server.Usage(true)
	if err != nil {
		return cost, err
	}
	var connectTime time.Duration
	if err := fleet.Call("win", rig.OpenSessionsRequest{LaunchInfo: launch, Parallel: maxConcurrentDials},
		&connectTime); err != nil {
		return cost, err
	}
	afterConnect, err := server.Usage(false)
	if err != nil {
		return cost, err
	}
	if err := fleet.Call("send", sessionKiB, nil); err != nil {
		return cost, err
	}
	afterSend, err := server.Usage(false)
	if err != nil {
		return cost, err
	}
	afterGC, err := server.Usage(true)
	if err != nil {
		return cost, err
	}
	sessions := len(launch.Machines)
	heapGrowth := afterGC.HeapInUse + afterGC.StackInUse - before.HeapInUse - before.StackInUse
	cost.heapBytes = float64(heapGrowth) / float64(sessions)
	cost.anonBytes = float64(afterGC.AnonRSS-before.AnonRSS) / float64(sessions)
	cost.acceptCPU = (afterConnect.CPU - before.CPU) / time.Duration(sessions)
	cost.outputCPU = (afterSend.CPU - afterConnect.CPU) / time.Duration(sessions)
	cost.acceptsPerSecond = float64(sessions) / connectTime.Seconds()
	return cost, nil
}
