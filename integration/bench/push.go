package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	pushWrappers = 200
	pushJobs     = 50 // jobs that are due every second
	pushDuration = 20 * time.Second
	pushBytes    = 16 << 20 // that each machine prints
)

// measureClusterOutputFlood measures how late three nodes claim scheduled runs while wrappers send output as fast as
// the nodes accept it. The baseline is the same cluster before the output starts.
func measureClusterOutputFlood(ctx context.Context, b *bench) error {
	c, err := b.startCluster(ctx, "push", clusterNodes, pushConfig(), pushJobs+1,
		rig.NodeSpec{Publish: rig.PublishAsEvent})
	if err != nil {
		return err
	}
	fleet, err := b.startFleetFor(ctx, c.nodes, pushWrappers, 0)
	if err != nil {
		return err
	}
	baseline, err := c.claimsDuring(func() error { return sleep(ctx, pushDuration/2) })
	if err != nil {
		return err
	}
	stopProfile := c.startProfile("push")
	start := time.Now()
	duringPush, err := c.claimsDuring(func() error {
		err := c.withLeader(ctx, func(api *client.Client) error {
			return dropResult(api.Start(ctx, client.Start{Job: "pusher"}))
		})
		return errors.Join(err, sleep(ctx, pushDuration))
	})
	counts, countErr := fleet.countsSince(nil)
	if err := errors.Join(err, countErr); err != nil {
		return err
	}
	if err := stopProfile(); err != nil {
		return err
	}
	b.table.add(row{
		label: "output of 200 wrappers",
		value: formatMiB(float64(counts[rig.BytesStored])/pushDuration.Seconds()) + "/s",
	})
	p99 := percentile(duringPush.CommitDelays, 99)
	baselineP99 := percentile(baseline.CommitDelays, 99)
	b.table.add(row{
		label:        fmt.Sprintf("lateness of %d claims meanwhile, p99", duringPush.Runs),
		value:        formatDuration(p99),
		baseline:     formatDuration(baselineP99) + " (no output)",
		ratio:        float64(p99) / float64(baselineP99),
		budget:       "< 250 ms",
		withinBudget: p99 < 250*time.Millisecond,
	})
	b.table.add(row{
		label: "  min / p50 / max",
		value: formatDuration(percentile(duringPush.CommitDelays, 0)) + " / " +
			formatDuration(percentile(duringPush.CommitDelays, 50)) + " / " +
			formatDuration(percentile(duringPush.CommitDelays, 100)),
	})
	want := int(time.Since(start).Seconds()-1) * pushJobs
	b.table.add(row{
		label:        "  claimed / due",
		value:        fmt.Sprint(duringPush.Runs),
		budget:       fmt.Sprintf("≥ %d", want),
		withinBudget: duringPush.Runs >= want,
	})
	return nil
}

func pushConfig() string {
	var config strings.Builder
	config.WriteString(baseConfig(pushWrappers, longTimeouts...))
	fmt.Fprintf(&config, "pusher: {schedule: never, targets: '*', command: '%s', output_limit: 32MiB}\n",
		rig.Command(0, pushBytes))
	for i := range pushJobs {
		fmt.Fprintf(&config, "job-%02d: {schedule: '* * * * * *', targets: m-0, command: 'true', %s}\n",
			i, allowOverlap)
	}
	return config.String()
}

// claimsDuring returns the claims that the node committed while f ran.
func (n *benchNode) claimsDuring(f func() error) (claims rig.ClaimStats, err error) {
	if err := n.Call("claims", nil, nil); err != nil {
		return claims, n.withLogTail(err)
	}
	if err := f(); err != nil {
		return claims, err
	}
	return claims, n.withLogTail(n.Call("claims", nil, &claims))
}
