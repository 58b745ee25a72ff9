package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/integration/bench/rig"
)

// The second part of "overload" lets a node fail just after several jobs have become due on all machines. Each fault is
// compared with the same burst without one.

// faultMachines on a tenth of a core stand for 10,000 machines on the manual's two cores.
const faultMachines = 500

// burstKind describes the jobs of a burst.
type burstKind struct {
	name, command string
	jobs          int
}

func burstKinds() []burstKind {
	short := rig.Command(0, smallOutputBytes)
	return []burstKind{
		{"glob", short, 10},
		{"grain", short + rig.ByGrain, 10},
		{"glob-salt", rig.WithoutStandby, 3},
		{"grain-salt", rig.WithoutStandby + rig.ByGrain, 3},
		{"long", rig.Command(40, smallOutputBytes), 3},
	}
}

type nodeFault struct {
	name        string
	neededTerms int
	cause       func(ctx context.Context, t *overloadTrial) error
}

func nodeFaults() []nodeFault {
	signal := func(sig syscall.Signal, placeAfterLeader int) func(context.Context, *overloadTrial) error {
		return func(_ context.Context, t *overloadTrial) error {
			nodes := t.cluster.nodes
			i := (slices.Index(nodes, t.leader) + placeAfterLeader) % len(nodes)
			t.cluster.nodes = slices.Concat(nodes[:i], nodes[i+1:])
			return syscall.Kill(nodes[i].PID(), sig)
		}
	}
	return []nodeFault{
		{"none", 0, func(context.Context, *overloadTrial) error { return nil }},
		{"kill", 1, signal(syscall.SIGKILL, 0)},
		{"freeze", 1, signal(syscall.SIGSTOP, 0)},
		{"transfer", 1, transferLeader},
		{"kill-follower", 0, signal(syscall.SIGKILL, 1)},
		{"freeze-follower", 0, signal(syscall.SIGSTOP, 1)},
		{"rolling", 1, restartInTurn},
		{"all", 1, restartAll},
	}
}

func transferLeader(ctx context.Context, t *overloadTrial) error {
	return t.cluster.withLeader(ctx, func(api *client.Client) error { return dropResult(api.TransferLeader(ctx, "")) })
}

// restartInTurn restarts the nodes as the manual says, the leader last. It gives up if the cluster stays unhealthy.
func restartInTurn(ctx context.Context, t *overloadTrial) error {
	nodes := t.cluster.nodes
	i := slices.Index(nodes, t.leader) + 1
	for _, n := range slices.Concat(nodes[i:], nodes[:i]) {
		if err := errors.Join(n.stop(), t.startSlowed(ctx, n)); err != nil {
			return err
		}
		for began := time.Now(); sleep(ctx, time.Second) == nil; {
			if status, err := t.api.Cluster(ctx); err == nil && status.Value.Healthy {
				break
			}
			if time.Since(began) > maxStandstill {
				t.cluster.bench.table.add(row{label: "healthy after a restart", value: "no", budget: "yes"})
				return nil
			}
		}
	}
	return nil
}

func restartAll(ctx context.Context, t *overloadTrial) (err error) {
	began := time.Now()
	for _, n := range t.cluster.nodes {
		err = errors.Join(err, syscall.Kill(n.PID(), syscall.SIGKILL))
	}
	for i, n := range t.cluster.nodes {
		err = errors.Join(err, n.Kill(), n.log.Close(), t.startSlowed(ctx, n))
		if i == 1 {
			t.withoutMajority = time.Since(began)
		}
	}
	return err
}

func (t *overloadTrial) startSlowed(ctx context.Context, n *benchNode) error {
	if err := n.start(ctx); err != nil {
		return err
	}
	return t.cluster.bench.limitCPU(n.PID(), overloadCores)
}

// selectNamed returns the items whose names are in a list with commas, or all if the list is empty.
func selectNamed[T any](all []T, list string, nameOf func(T) string) (selected []T, err error) {
	if list == "" {
		return all, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(all, func(item T) bool { return nameOf(item) == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown case %q; -h lists them", name)
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}

func (b *bench) measureFaults(ctx context.Context) error {
	kinds, kindErr := selectNamed(burstKinds(), b.bursts, func(k burstKind) string { return k.name })
	faults, err := selectNamed(nodeFaults(), b.faults, func(f nodeFault) string { return f.name })
	if err := errors.Join(kindErr, err); err != nil {
		return err
	}
	for _, kind := range kinds {
		var baseline *burstOutcome
		for _, fault := range faults {
			outcome, err := b.offerBurst(ctx, kind, fault)
			if err := errors.Join(err, b.killProcesses()); err != nil {
				return fmt.Errorf("%s, %s: %w", kind.name, fault.name, err)
			}
			b.clusters = 0
			outcome.addRows(b.table, kind, fault, baseline)
			if fault.name == "none" {
				baseline = outcome
			}
		}
	}
	return nil
}

// burstOutcome holds what the machines did during a burst.
type burstOutcome struct {
	machines, commands, terms int
	lastStart, elapsed        time.Duration
	smallShare                float64 // of the small job's starts
	counts                    fleetCounts
	cost                      nodeCost // only without a fault
}

func (b *bench) offerBurst(ctx context.Context, kind burstKind, fault nodeFault) (*burstOutcome, error) {
	o := &burstOutcome{machines: cmp.Or(b.count, faultMachines)}
	l := &load{
		name: kind.name + "-" + fault.name, machines: o.machines, commands: kind.jobs * o.machines, seconds: 1,
		command: kind.command,
	}
	t, err := b.startOverloadTrial(ctx, l, l.config)
	if err != nil {
		return nil, err
	}
	defer t.api.Close()
	before, err := t.cluster.costSince(nodeCost{})
	if err := errors.Join(err, sleep(ctx, time.Until(t.start.Add(b.faultDelay))), fault.cause(ctx, t)); err != nil {
		return nil, err
	}
	stopProfile := t.cluster.startProfile(l.name)
	t.leader = t.cluster.nodes[0] // any node that runs can say whether the runs have ended
	if _, err := t.waitForRecovery(ctx); err != nil {
		return nil, err
	}

	o.elapsed = time.Since(t.start)
	var costErr, countErr error
	o.cost, costErr = t.cluster.costSince(before)
	o.counts, countErr = t.fleet.countsSince(t.countsAtStart)
	delays, delaysErr := t.fleet.delays("load-")
	smallDelays, due, smallErr := t.awaitSmallJob(ctx)
	state, err := t.leader.state()
	o.commands = len(delays)
	o.lastStart = percentile(delays, 100) - t.withoutMajority
	o.smallShare = float64(len(smallDelays)) / float64(due)
	o.terms = int(state.Term - t.termAtStart)
	return o, errors.Join(costErr, countErr, delaysErr, smallErr, err, stopProfile())
}

// addRows adds the outcome to the table. baseline is nil if the burst has not run without a fault.
func (o *burstOutcome) addRows(t *table, kind burstKind, fault nodeFault, baseline *burstOutcome) {
	atMost := func(label string, value, limit float64) {
		t.add(row{
			label: label, value: fmt.Sprintf("%.3g", value),
			budget: fmt.Sprint("≤ ", limit), withinBudget: value <= limit,
		})
	}
	lastStart := row{label: "  the last one starts after", value: formatDuration(o.lastStart)}
	small := row{label: "  share of a small job's starts", value: fmt.Sprintf("%.2f", o.smallShare)}
	if baseline != nil {
		lastStart.ratio = float64(o.lastStart) / float64(baseline.lastStart)
		lastStart.budget, lastStart.withinBudget = "≤ 1.5 ×", lastStart.ratio <= 1.5
		small.ratio = o.smallShare / baseline.smallShare
		small.budget, small.withinBudget = "≥ 0.7 ×", small.ratio >= 0.7
	}
	maxWrappers := 1
	if strings.HasPrefix(kind.command, rig.WithoutStandby) {
		maxWrappers += kind.jobs
	}

	t.add(countRow(kind.name+", "+fault.name+": commands", o.commands, kind.jobs*o.machines))
	t.add(lastStart)
	t.add(small)
	wrappers := float64(o.counts[rig.NewWrappers] + o.counts[rig.NewStandbys])
	atMost("  wrappers from Salt, per machine", wrappers/float64(o.machines), float64(maxWrappers))
	if connections := o.counts[rig.Connections]; connections >= int64(o.machines/10) { // else port checks dominate
		dials := float64(o.counts[rig.Dials] - o.counts[rig.RefusedDials])
		atMost("  dials to open ports, per new connection", dials/float64(connections), 4)
	}
	atMost("  terms beyond the necessary ones", float64(o.terms-fault.neededTerms), 2)
	t.add(countRow("  commands that ran twice", int(o.counts[rig.Duplicates]), 0))
	if fault.name == "none" {
		n := float64(o.commands)
		t.add(row{label: "  commands per CPU second of the nodes", value: formatRate(n / o.cost.cpu.Seconds())})
		t.add(row{
			label: "  messages / reads and writes / log entries, each",
			value: fmt.Sprintf("%.1f / %.1f / %.2f",
				float64(o.counts[rig.Messages])/n, float64(o.cost.systemCalls)/n, float64(o.cost.entries)/n),
		})
	}
	t.add(generatorRow(o.counts, o.elapsed))
}

// nodeCost sums up what the nodes have done.
type nodeCost struct {
	cpu                  time.Duration
	entries, systemCalls int64
}

func (c *benchCluster) costSince(before nodeCost) (nodeCost, error) {
	usage, usageErr := c.usage()
	state, err := c.nodes[0].state()
	cost := nodeCost{usage.CPU - before.cpu, state.LogEntries - before.entries, -before.systemCalls}
	for _, n := range c.nodes {
		text, readErr := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.PID()))
		var bytes, reads, writes int64
		_, scanErr := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d",
			&bytes, &bytes, &reads, &writes)
		cost.systemCalls += reads + writes
		err = errors.Join(err, readErr, scanErr)
	}
	return cost, errors.Join(usageErr, err)
}
