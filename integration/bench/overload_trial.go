package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	smallJobInterval = 5 * time.Second
	// overloadSetUpTime suffices for the nodes to read the jobs.
	overloadSetUpTime = 3 * time.Second
	// A trial ends once the nodes have stored next to nothing for maxStandstill, or after maxTrialTime.
	maxStandstill = time.Minute
	maxTrialTime  = 5 * time.Minute
	// actionTimeout is the time that is recorded for an operator's action that fails.
	actionTimeout = 12 * time.Second
)

// overloadTrial is a slowed cluster with its fleet. One more machine runs the job "small".
type overloadTrial struct {
	cluster       *benchCluster
	leader        *benchNode // at the start
	api           *client.Client
	fleet         *fleet
	start         time.Time
	termAtStart   uint64
	countsAtStart fleetCounts

	configWithoutLoad string
	withoutMajority   time.Duration // for how long a fault has stopped most nodes
}

// startOverloadTrial returns at the time that it has passed to jobsFrom.
func (b *bench) startOverloadTrial(
	ctx context.Context, l *load, jobsFrom func(start time.Time) string,
) (t *overloadTrial, err error) {
	t = new(overloadTrial)
	settings := baseConfig(1)
	spare := []string{rig.MachineName(l.machines)}
	jobs := jobConfig("victim", "never", spare, rig.Command(600, 0), true)
	t.cluster, err = b.startCluster(ctx, l.name, clusterNodes, settings+jobs, 1, rig.NodeSpec{
		Publish: rig.PublishStandby, StandbyMachines: l.machines + 1, OffMachines: l.off, MasterDelay: l.masterDelay,
	})
	if err != nil {
		return nil, err
	}
	if t.fleet, err = b.startFleetFor(ctx, t.cluster.nodes, l.machines+1, 0); err != nil {
		return nil, err
	}
	if err := t.fleet.connectStandbys(ctx); err != nil {
		return nil, err
	}

	t.start = time.Now().Add(overloadSetUpTime).Truncate(time.Second)
	smallSchedule := fmt.Sprintf("%d-59/5 * * * * *", (t.start.Second()+1)%5)
	jobs += jobConfig("small", smallSchedule, spare, rig.Command(0, smallOutputBytes), false)
	t.configWithoutLoad = settings + jobs
	jobs += jobsFrom(t.start)
	if err := t.cluster.activateConfig(ctx, settings+jobs, strings.Count(jobs, "\n")); err != nil {
		return nil, err
	}
	if time.Now().After(t.start) {
		return nil, errors.New("the nodes did not read the jobs in time")
	}
	return t, t.begin(ctx, l)
}

// begin slows the nodes down, and waits for the start.
func (t *overloadTrial) begin(ctx context.Context, l *load) (err error) {
	if t.leader, err = t.cluster.waitForLeader(ctx); err != nil {
		return err
	}
	follower := t.cluster.nodes[(slices.Index(t.cluster.nodes, t.leader)+1)%clusterNodes]
	if t.api, err = follower.newClient(); err != nil {
		return err
	}
	state, err := t.leader.state()
	t.termAtStart = state.Term
	for _, n := range t.cluster.nodes {
		err = errors.Join(err, t.cluster.bench.limitCPU(n.PID(), overloadCores))
	}
	for _, proc := range t.fleet.procs {
		err = errors.Join(err, t.cluster.bench.limitCPU(proc.PID(), 1.5))
	}
	if err := errors.Join(err, t.fleet.powerOff(l.off)); err != nil {
		return err
	}
	t.countsAtStart, err = t.fleet.countsSince(nil)
	return errors.Join(err, sleep(ctx, time.Until(t.start)))
}

// timeActions keeps asking a follower for the status, a kill, a pause and maintenance. stop returns how long each took.
func (t *overloadTrial) timeActions(ctx context.Context) (stop func() []time.Duration) {
	var runID string
	span := client.WindowOptions{For: time.Second}
	actions := []func(context.Context) error{
		func(ctx context.Context) error { return dropResult(t.api.Status(ctx)) },
		func(ctx context.Context) error {
			run, err := t.api.Start(ctx, client.Start{Job: "victim"})
			runID = run.Value.ID
			return err
		},
		func(ctx context.Context) error { return dropResult(t.api.Kill(ctx, runID, nil)) },
		func(ctx context.Context) error { return dropResult(t.api.Pause(ctx, "victim", span)) },
		func(ctx context.Context) error { return dropResult(t.api.MaintenanceOn(ctx, "job", "victim", span)) },
	}

	running, cancel := context.WithCancel(ctx)
	result := make(chan []time.Duration, 1)
	go func() {
		var times []time.Duration
		for sleep(running, time.Second) == nil {
			times = append(times, timeAction(ctx, actions[len(times)%len(actions)]))
		}
		t.api.Close()
		result <- times
	}()
	return func() []time.Duration {
		cancel()
		return <-result
	}
}

func dropResult[T any](_ T, err error) error { return err }

func timeAction(ctx context.Context, action func(context.Context) error) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	start := time.Now()
	if action(ctx) != nil {
		return actionTimeout
	}
	return time.Since(start)
}

// offerLoad runs one trial, and adds its rows.
func (b *bench) offerLoad(ctx context.Context, l *load, baseline capacity) error {
	t, err := b.startOverloadTrial(ctx, l, l.config)
	if err != nil {
		return err
	}
	stopProfile := t.cluster.startProfile(l.name)
	stopActions := t.timeActions(ctx)
	offerEnd := t.start.Add(time.Duration(l.seconds) * time.Second)
	sleepErr := sleep(ctx, time.Until(offerEnd))
	duringOffer, countErr := t.fleet.countsSince(t.countsAtStart)
	if l.seconds > 1 { // the jobs are withdrawn, which needs no leader
		countErr = errors.Join(countErr, t.cluster.writeConfig(t.configWithoutLoad))
	}
	hasRecovered, err := t.waitForRecovery(ctx)
	recoveryTime := time.Since(offerEnd)
	actionTimes := stopActions()
	delays, delaysErr := t.fleet.delays("load-")
	if err := errors.Join(sleepErr, countErr, err, delaysErr, stopProfile()); err != nil {
		return err
	}

	if l.minRate > 0 {
		rate := float64(duringOffer[rig.Results]) / float64(l.seconds)
		b.table.add(row{
			label: l.description + ": results", value: formatRate(rate), ratio: rate / baseline.resultsPerSecond,
			baseline: formatRate(baseline.resultsPerSecond) + " (capacity)",
			budget:   fmt.Sprintf("≥ %.2f ×", l.minRate), withinBudget: rate >= l.minRate*baseline.resultsPerSecond,
		})
	} else {
		b.table.add(countRow(l.description+": commands", len(delays), l.commands-len(l.off)))
	}
	b.table.add(row{label: "  their delay, p50 / p99 / max", value: formatDelays(delays)})
	b.table.add(recoveryRow(hasRecovered, recoveryTime, l.maxTime))
	typical := percentile(actionTimes, 50)
	maxRatio := 3
	if l.command == rig.WithoutStandby {
		maxRatio = 6 // each step of a request also waits for TLS handshakes, of which the baseline has none
	}
	isFast := typical <= time.Duration(maxRatio)*baseline.actionTime
	b.table.add(row{
		label: "  status, kill, pause, maintenance: p50 / max", ratio: float64(typical) / float64(baseline.actionTime),
		value:        formatDuration(typical) + " / " + formatDuration(percentile(actionTimes, 100)),
		baseline:     formatDuration(baseline.actionTime) + " (at capacity)",
		budget:       fmt.Sprintf("≤ %d ×", maxRatio),
		withinBudget: isFast && !slices.Contains(actionTimes, actionTimeout),
	})
	return errors.Join(t.addFleetRows(ctx, b.table), t.addNodeRows(b.table))
}

// waitForRecovery waits until the load's runs have ended. It returns false if the cluster doesn't get there.
func (t *overloadTrial) waitForRecovery(ctx context.Context) (bool, error) {
	var atLastProgress fleetCounts
	for lastProgress := time.Now(); time.Since(lastProgress) < maxStandstill && time.Since(t.start) < maxTrialTime; {
		var unfinished int
		callErr := t.leader.Call("unfinished", "load-", &unfinished)
		counts, err := t.fleet.countsSince(t.countsAtStart)
		if err := errors.Join(callErr, err); err != nil {
			return false, err
		}
		if unfinished == 0 && counts[rig.Commands] > 1 {
			return true, nil
		}
		if counts[rig.Results] > atLastProgress[rig.Results]+200 ||
			counts[rig.BytesStored] > atLastProgress[rig.BytesStored]+1<<20 {
			atLastProgress = counts
			lastProgress = time.Now()
		}
		if err := sleep(ctx, 500*time.Millisecond); err != nil {
			return false, err
		}
	}
	return false, nil
}

func countRow(label string, got, want int) row {
	return row{label: label, value: fmt.Sprint(got), budget: fmt.Sprint(want), withinBudget: got == want}
}

func recoveryRow(hasRecovered bool, elapsed, goal time.Duration) row {
	r := row{label: "  time to recover", value: formatDuration(elapsed), budget: "any", withinBudget: hasRecovered}
	if !hasRecovered {
		r.value = "not within " + r.value
	}
	if goal > 0 {
		r.budget = "≤ " + formatDuration(goal)
		r.withinBudget = hasRecovered && elapsed <= goal
	}
	return r
}

// awaitSmallJob returns just before the small job's next start, so that the last one has had its time.
func (t *overloadTrial) awaitSmallJob(ctx context.Context) (delays []time.Duration, due int, err error) {
	due = int(time.Since(t.start)/smallJobInterval) + 1
	sleepErr := sleep(ctx, time.Until(t.start.Add(time.Duration(due)*smallJobInterval)))
	delays, err = t.fleet.delays("small")
	return delays, due, errors.Join(sleepErr, err)
}

func (t *overloadTrial) addFleetRows(ctx context.Context, table *table) error {
	delays, due, delaysErr := t.awaitSmallJob(ctx)
	share := float64(len(delays)) / float64(due)
	table.add(row{
		label: "  starts of a small job", value: fmt.Sprint(len(delays), " of ", due), ratio: share,
		budget: "≥ 0.95", withinBudget: share >= 0.95,
	})
	table.add(row{label: "  their delay, p50 / p99 / max", value: formatDelays(delays)})

	counts, err := t.fleet.countsSince(t.countsAtStart)
	requests := float64(counts[rig.StartRequests]) / float64(counts[rig.Commands])
	bytes := float64(counts[rig.BytesSent]) / float64(counts[rig.BytesStored])
	table.add(row{
		label:  "  requests per command / bytes sent per byte stored",
		value:  fmt.Sprintf("%.2f / %.2f", requests, bytes),
		budget: "≤ 1.2", withinBudget: max(requests, bytes) <= 1.2,
	})
	table.add(row{
		label: "  new wrappers / dials", value: fmt.Sprint(counts[rig.NewWrappers], " / ", counts[rig.Dials]),
	})
	table.add(countRow("  commands that ran twice", int(counts[rig.Duplicates]), 0))
	table.add(generatorRow(counts, time.Since(t.start)))
	return errors.Join(delaysErr, err)
}

func (t *overloadTrial) addNodeRows(table *table) error {
	var term uint64
	var lost, peakRSS int64
	for _, n := range t.cluster.nodes {
		state, stateErr := n.state()
		rss, err := rig.ReadStatusBytes(n.PID(), "VmHWM")
		if err := errors.Join(stateErr, err); err != nil {
			return err
		}
		term = max(term, state.Term)
		lost += state.AssumedLost
		peakRSS = max(peakRSS, rss)
	}
	table.add(countRow("  elections", int(term-t.termAtStart), 0))
	table.add(countRow("  machines assumed lost", int(lost), 0))
	table.add(row{label: "  peak memory of a node", value: formatMiB(float64(peakRSS))})
	return nil
}
