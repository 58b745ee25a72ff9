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

const (
	failuresPerMinute  = 5000
	failuresMinutes    = 5                // minutes that are measured
	failuresWarmupRuns = 1250             // runs before the measurement begins
	failuresStartDelay = 45 * time.Second // time for the nodes to become ready
)

// measureFailures measures what it costs the leader to send notifications for 5,000 failed runs per minute. Each run
// belongs to a different job, so that every failure causes a notification.
//
// Two nodes run the same jobs at the same time, one with a notification channel and one without, so that other load on
// the host affects them equally.
func measureFailures(ctx context.Context, b *bench) error {
	var address string
	receiver, err := b.startProcess(ctx, "receiver", nil, &address, nil, nil)
	if err != nil {
		return err
	}
	minutes := failuresMinutes
	if b.count > 0 {
		minutes = b.count
	}
	firstTick := time.Now().Add(failuresStartDelay).Truncate(time.Second)
	jobCount := failuresPerMinute*minutes + failuresWarmupRuns
	var jobs strings.Builder
	for i := range jobCount {
		at := firstTick.Add(time.Duration(i) * time.Minute / failuresPerMinute).UTC()
		fmt.Fprintf(&jobs, "job-%05d: {schedule: '%d %d * * * *', targets: m-%d, command: 'true'}\n",
			i, at.Second(), at.Minute(), i%runsMachines)
	}
	nodes := make([]*benchNode, 2) // only the second node sends notifications
	silentConfig := baseConfig(runsMachines)
	notifyingConfig := baseConfig(runsMachines, "notify: [ops]") +
		"saltpeter_notify: {ops: {webhook: '" + address + "'}}\n"
	for i, config := range []string{silentConfig, notifyingConfig} {
		name := []string{"silent", "telling"}[i]
		nodes[i], err = b.startFailingNode(ctx, name, config+jobs.String(), jobCount)
		if err != nil {
			return err
		}
	}
	if time.Now().After(firstTick) {
		return errors.New("the nodes were not ready before the first job was due")
	}
	if err := sleep(ctx, time.Until(firstTick.Add(failuresWarmupRuns*time.Minute/failuresPerMinute))); err != nil {
		return err
	}
	stopSilentProfile := nodes[0].startProfile("failures-silent")
	stopNotifyingProfile := nodes[1].startProfile("failures-telling")
	var ratios []float64
	var silentCPU, notifyingCPU []time.Duration
	for range minutes {
		used, err := cpuUsedDuring(ctx, nodes, time.Minute)
		if err != nil {
			return err
		}
		silentCPU = append(silentCPU, used[0])
		notifyingCPU = append(notifyingCPU, used[1])
		ratios = append(ratios, float64(used[1])/float64(used[0]))
	}
	if err := errors.Join(stopSilentProfile(), stopNotifyingProfile()); err != nil {
		return err
	}
	ratioList := fmt.Sprintf("%.2f", ratios)
	slices.Sort(ratios)
	slices.Sort(silentCPU)
	slices.Sort(notifyingCPU)
	median := ratios[len(ratios)/2]
	b.table.add(row{
		label:        "CPU per minute with 5,000 failing runs, median of the pairs",
		value:        formatDuration(notifyingCPU[len(notifyingCPU)/2]),
		baseline:     formatDuration(silentCPU[len(silentCPU)/2]) + " (no notifications)",
		ratio:        median,
		budget:       "≤ 1.25 ×", // each run adds an event and an HTTP request, and these runs do little else
		withinBudget: median <= 1.25,
	})
	b.table.add(row{label: "  each pair", value: ratioList})
	return b.checkNotifications(ctx, nodes, receiver, jobCount)
}

// startFailingNode starts a node whose runs all fail.
func (b *bench) startFailingNode(ctx context.Context, name, config string, jobs int) (*benchNode, error) {
	n, err := b.startNode(ctx, name, config, jobs, rig.PublishInstantResults, 0)
	if err != nil {
		return nil, err
	}
	return n, n.Call("fail", 2, nil)
}

// cpuUsedDuring waits for duration and returns the CPU time that each node used meanwhile.
func cpuUsedDuring(ctx context.Context, nodes []*benchNode, duration time.Duration) ([]time.Duration, error) {
	used := make([]time.Duration, len(nodes))
	for i, n := range nodes {
		u, err := n.usage()
		if err != nil {
			return nil, err
		}
		used[i] = -u.CPU
	}
	if err := sleep(ctx, duration); err != nil {
		return nil, err
	}
	for i, n := range nodes {
		u, err := n.usage()
		if err != nil {
			return nil, err
		}
		used[i] += u.CPU
	}
	return used, nil
}

// checkNotifications checks that both nodes claimed all runs and that the receiver was notified of every failure. Then
// it kills the nodes.
func (b *bench) checkNotifications(ctx context.Context, nodes []*benchNode, receiver *rig.Proc, runs int) error {
	for _, n := range nodes {
		var claims rig.ClaimStats
		if err := n.Call("claims", nil, &claims); err != nil {
			return err
		}
		b.table.add(row{
			label:        "runs",
			value:        fmt.Sprint(claims.Runs),
			baseline:     fmt.Sprint(runs),
			withinBudget: claims.Runs == runs,
			budget:       "all",
		})
	}
	var notified int64
	for ctx.Err() == nil && notified < int64(runs) {
		if err := receiver.Call("told", nil, &notified); err != nil {
			return err
		}
		if err := sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	b.table.add(row{
		label:        "failures notified",
		value:        fmt.Sprint(notified),
		baseline:     fmt.Sprint(runs),
		withinBudget: notified == int64(runs),
		budget:       "all",
	})
	var errs []error
	for _, n := range nodes {
		errs = append(errs, n.Kill(), n.log.Close())
	}
	return errors.Join(errs...)
}
