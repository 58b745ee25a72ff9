package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	failoverTrials      = 20 // trials of each kind
	commitProbeDuration = 2500 * time.Millisecond
	leaderStopDelay     = 500 * time.Millisecond
	firstStartTimeout   = 30 * time.Second
	recoveryTimeout     = 2 * time.Minute
)

// These are the kinds of trials.
const (
	// trialStopped measures the longest gap between two commits on the other nodes while the leader shuts down
	// gracefully.
	trialStopped = "stopped"
	// trialKilled measures the time from kill -9 of the leader to the first start of a run that was requested after the
	// kill.
	trialKilled = "killed"
)

// measureFailover measures how a three-node cluster handles the loss of its leader. Each trial begins with all three
// nodes healthy. One job is due every second, and each of its ticks must have exactly one run.
func measureFailover(ctx context.Context, b *bench) error {
	want := failoverTrials
	if b.count > 0 {
		want = b.count
	}
	results := map[string][]time.Duration{}
	config := baseConfig(2) + "tick: {schedule: '* * * * * *', targets: m-0, command: 'true', " + allowOverlap + "}\n" +
		"probe: {schedule: '0 0 1 1 *', targets: m-1, command: 'true', " + allowOverlap + "}\n"
	c, err := b.startCluster(ctx, "failover", clusterNodes, config, 2, rig.NodeSpec{Publish: rig.PublishInstantResults})
	if err != nil {
		return err
	}
	badTicksTotal := 0
	for trial := 1; len(results[trialStopped]) < want || len(results[trialKilled]) < want; trial++ {
		kind, measure := trialKilled, c.measureCrashFailover
		if len(results[trialStopped]) <= len(results[trialKilled]) {
			kind, measure = trialStopped, c.measureGracefulFailover
		}
		elapsed, badTicks, err := c.runTrial(ctx, trial, measure)
		if err != nil {
			return fmt.Errorf("trial %d (%s): %w", trial, kind, err)
		}
		badTicksTotal += badTicks
		results[kind] = append(results[kind], elapsed)
		fmt.Fprintf(os.Stderr, "%s %s, %d of %d and %d of %d\n",
			kind, formatDuration(elapsed), len(results[trialStopped]), want, len(results[trialKilled]), want)
	}
	b.addFailoverRows(results, badTicksTotal)
	return nil
}

func (b *bench) addFailoverRows(results map[string][]time.Duration, badTicksTotal int) {
	budgets := map[string]map[int]time.Duration{
		trialStopped: {100: 100 * time.Millisecond},
		trialKilled:  {50: 1200 * time.Millisecond, 99: 1800 * time.Millisecond},
	}
	for _, kind := range []string{trialStopped, trialKilled} {
		for _, p := range []int{50, 90, 99, 100} {
			d := percentile(results[kind], p)
			r := row{label: fmt.Sprintf("%s, p%d of %d", kind, p, len(results[kind])), value: formatDuration(d)}
			if budget, ok := budgets[kind][p]; ok {
				r.budget = "≤ " + formatDuration(budget)
				r.withinBudget = d <= budget
			}
			b.table.add(r)
		}
	}
	b.table.add(row{
		label:        "ticks lost or duplicated",
		value:        strconv.Itoa(badTicksTotal),
		budget:       "0",
		withinBudget: badTicksTotal == 0,
	})
}

// runTrial runs one failover trial. It calls the measure function, which stops or kills the leader. Then it restarts
// that node and waits until the cluster is healthy. It returns the duration that was measured, and the number of
// scheduled times during the trial that don't have exactly one run.
func (c *benchCluster) runTrial(
	ctx context.Context,
	number int,
	measure func(ctx context.Context, number int, leader *benchNode, followers []*benchNode) (time.Duration, error),
) (time.Duration, int, error) {
	leader, err := c.waitForLeader(ctx)
	if err != nil {
		return 0, 0, err
	}
	followers := slices.DeleteFunc(slices.Clone(c.nodes), func(n *benchNode) bool { return n == leader })
	from := time.Now()
	elapsed, err := measure(ctx, number, leader, followers)
	if err != nil {
		return 0, 0, err
	}
	// The process is killed when its context ends, so start it before adding the timeout.
	if err := leader.start(ctx); err != nil {
		return 0, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if err := c.waitForHealthy(ctx, followers[0]); err != nil {
		return 0, 0, err
	}
	badTicks, err := countBadTicks(ctx, followers[0], from, time.Now().Add(-2*time.Second))
	return elapsed, badTicks, err
}

// measureGracefulFailover shuts the leader down gracefully while the followers keep committing entries. It returns the
// longest gap between two commits.
func (c *benchCluster) measureGracefulFailover(
	ctx context.Context, _ int, leader *benchNode, followers []*benchNode,
) (time.Duration, error) {
	commitsByNode := make([][]int64, len(followers))
	errs := make([]error, len(followers)+1)
	var wg sync.WaitGroup
	for i, n := range followers {
		wg.Go(func() { errs[i] = n.Call("commits", commitProbeDuration, &commitsByNode[i]) })
	}
	errs[len(followers)] = sleep(ctx, leaderStopDelay)
	if err := leader.stop(); err != nil {
		errs = append(errs, err)
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return 0, err
	}
	commitTimes := slices.Concat(commitsByNode...)
	slices.Sort(commitTimes)
	var longestGap int64
	for i := 1; i < len(commitTimes); i++ {
		longestGap = max(longestGap, commitTimes[i]-commitTimes[i-1])
	}
	if len(commitTimes) < 20 {
		return 0, fmt.Errorf("only %d commits", len(commitTimes))
	}
	return time.Duration(longestGap), nil
}

// measureCrashFailover kills the leader and requests a manual run through each follower. It returns the time from the
// kill until the first of these runs starts its command.
func (c *benchCluster) measureCrashFailover(
	ctx context.Context, number int, leader *benchNode, followers []*benchNode,
) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, firstStartTimeout)
	defer cancel()
	killedAt := time.Now()
	if err := errors.Join(leader.Kill(), leader.log.Close()); err != nil {
		return 0, err
	}
	first := make(chan time.Duration, len(followers))
	var wg sync.WaitGroup
	for i, n := range followers {
		wg.Go(func() {
			key := fmt.Sprintf("%d-%d-%d", killedAt.UnixNano(), number, i)
			if startedAt, err := startProbeRun(ctx, n, key); err == nil {
				first <- startedAt.Sub(killedAt)
				cancel() // starts through other nodes would be later
			}
		})
	}
	wg.Wait()
	select {
	case elapsed := <-first:
		return elapsed, nil
	default:
		return 0, errors.New("no run was started")
	}
}

// startProbeRun starts a manual run of the job "probe" and returns the time at which its command started. It retries
// until ctx ends.
func startProbeRun(ctx context.Context, n *benchNode, key string) (time.Time, error) {
	api, err := n.newClient()
	if err != nil {
		return time.Time{}, err
	}
	defer api.Close()
	for {
		run, err := api.Start(ctx, client.Start{Job: "probe", IdempotencyKey: key})
		for err == nil && run.Value.Started == 0 {
			if err = sleep(ctx, time.Millisecond); err == nil {
				run, err = api.Run(ctx, run.Value.ID)
			}
		}
		if err == nil {
			return run.Value.Started.Time(), nil
		}
		if pauseErr := sleep(ctx, 10*time.Millisecond); pauseErr != nil {
			return time.Time{}, err
		}
	}
}

// waitForHealthy waits until the cluster is healthy and all nodes are voters. It polls the cluster's status through the
// API of the given node.
func (c *benchCluster) waitForHealthy(ctx context.Context, via *benchNode) error {
	api, err := via.newClient()
	if err != nil {
		return err
	}
	defer api.Close()
	for {
		if got, err := api.Cluster(ctx); err == nil && got.Value.Healthy && got.Value.Voters == len(c.nodes) {
			return nil
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return via.withLogTail(fmt.Errorf("wait for all nodes: %w", err))
		}
	}
}

// countBadTicks returns how many seconds in the given period have no run, or several runs, of the job named "tick".
// That job is due every second.
func countBadTicks(ctx context.Context, n *benchNode, from, to time.Time) (badTicks int, err error) {
	api, err := n.newClient()
	if err != nil {
		return 0, err
	}
	defer api.Close()
	got, err := api.Runs(ctx, url.Values{"job": {"tick"}}, 200)
	if err != nil {
		return 0, err
	}
	runsPerTick := map[int64]int{}
	for i := range got.Items {
		runsPerTick[got.Items[i].Scheduled.Time().Unix()]++
	}
	for tick := from.Unix() + 1; tick < to.Unix(); tick++ {
		if runsPerTick[tick] != 1 {
			badTicks++
		}
	}
	return badTicks, nil
}
