package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	rehearsalMachines  = 10_000
	rehearsalSmallJobs = 500 // each runs on one machine every minute
	rehearsalMinutes   = 20
	fleetJob           = "job-00000" // runs on all machines; the generated history has this name
	fleetJobInterval   = 5 * time.Minute

	burstJobs  = 10               // each runs once on all machines
	burstDelay = 20 * time.Second // after the jobs were written
)

// rehearsal runs the largest supported fleet on three nodes, and disturbs it as operators and failures would.
type rehearsal struct {
	cluster    *benchCluster
	fleet      *fleet
	start, end time.Time // the period whose scheduled starts are checked
	monitor    *rehearsalMonitor
}

// measureRehearsal runs the "rehearsal" measurement.
func measureRehearsal(ctx context.Context, b *bench) error {
	r := &rehearsal{}
	if err := r.setUp(ctx, b); err != nil {
		return err
	}
	// The fleet's job is due in the first minute of the period, and then every five minutes.
	r.start = time.Now().Add(30 * time.Second).Truncate(time.Minute).Add(time.Minute)
	r.end = r.start.Add(time.Duration(cmp.Or(b.count, rehearsalMinutes)) * time.Minute)
	if err := r.cluster.writeConfig(rehearsalConfig(r.start)); err != nil {
		return err
	}
	if err := r.cluster.resumeAfterRestore(ctx); err != nil {
		return err
	}
	syscall.Sync() // the restore's writes must not be measured
	if err := sleep(ctx, time.Until(r.start)); err != nil {
		return err
	}
	r.monitor = startRehearsalMonitor(ctx, r.cluster.nodes, r.start)
	err := r.disturb(ctx, b)
	if err == nil {
		err = r.measureBursts(ctx, b.table)
	}
	r.monitor.stop()
	r.monitor.addRows(b.table)
	if err != nil {
		return err
	}
	return r.addStartRows(ctx, b.table)
}

// rehearsalConfig returns the configuration. If start is zero, no job has a schedule.
func rehearsalConfig(start time.Time) string {
	schedule := func(format string, value int) string {
		if start.IsZero() {
			return "never"
		}
		return fmt.Sprintf(format, value)
	}
	var config strings.Builder
	config.WriteString(baseConfig(1, "history_targets: 100000000"))
	fmt.Fprintf(&config, "%s: {schedule: %s, targets: '*', command: 'true'}\n",
		fleetJob, schedule("'30 %d-59/5 * * * *'", start.UTC().Minute()%5))
	for i := range rehearsalSmallJobs {
		fmt.Fprintf(&config, "small-%03d: {schedule: %s, targets: m-%d, command: 'true'}\n",
			i, schedule("'%d * * * * *'", i%60), i*rehearsalMachines/rehearsalSmallJobs)
	}
	return config.String()
}

func burstConfig(name string, at time.Time) (config string) {
	for i := range burstJobs {
		config += fmt.Sprintf("%s-%d: {schedule: '%s', timezone: UTC, targets: '*', command: 'true'}\n",
			name, i, schedulesOfSeconds(at, 1)[0])
	}
	return config
}

// setUp starts the cluster, restores a month of history, and connects the wrappers.
func (r *rehearsal) setUp(ctx context.Context, b *bench) (err error) {
	const jobs = rehearsalSmallJobs + 1
	r.cluster, err = b.startCluster(ctx, "rehearsal", clusterNodes, rehearsalConfig(time.Time{}), jobs,
		rig.NodeSpec{Publish: rig.PublishStandby, StandbyMachines: rehearsalMachines})
	if err != nil {
		return err
	}
	month := monthHistory{name: "fleet", description: "87 million results", targets: 8750 * rehearsalMachines}
	if err := r.cluster.restoreMonth(ctx, month, jobs); err != nil {
		return err
	}
	const failurePercent = 1
	if r.fleet, err = b.startFleetFor(ctx, r.cluster.nodes, rehearsalMachines, failurePercent); err != nil {
		return err
	}
	return r.fleet.connectStandbys(ctx)
}

// disturb kills the leader in the middle of the fleet's second run (in a short period, the first), replaces a node,
// takes a backup and a snapshot, and waits for the end of the period. It measures the disk writes before the kill.
func (r *rehearsal) disturb(ctx context.Context, b *bench) error {
	c := r.cluster
	before, err := c.nodes[0].state()
	if err != nil {
		return err
	}
	kill := r.start.Add(30*time.Second + 500*time.Millisecond)
	if r.end.Sub(r.start) > 2*fleetJobInterval {
		kill = kill.Add(fleetJobInterval)
	}
	writeRate, err := r.measureDiskWrites(ctx, b.dir, kill.Truncate(time.Minute).Add(10*time.Second))
	if err != nil {
		return err
	}
	leader, err := c.waitForLeader(ctx)
	if err != nil {
		return err
	}
	followers := slices.DeleteFunc(slices.Clone(c.nodes), func(n *benchNode) bool { return n == leader })
	atKill, err := followers[0].state()
	if err != nil {
		return err
	}
	stopProfile := followers[0].startProfile("rehearsal")
	remaining := r.end.Sub(kill)
	for _, step := range []struct {
		label string
		at    time.Time
		run   func() error
	}{
		{"the killed leader is back after", kill, func() error { return leader.restartLeader(ctx) }},
		{"a node is replaced in", kill.Add(remaining / 4), func() error { return c.replaceNode(ctx, followers[1]) }},
		{"a backup takes", kill.Add(remaining / 2), func() error { return r.takeBackup(ctx) }},
		{"a snapshot takes", kill.Add(remaining * 3 / 4), func() error { return followers[0].takeSnapshot(ctx) }},
	} {
		if err := sleep(ctx, time.Until(step.at)); err != nil {
			return err
		}
		start := time.Now()
		if err := step.run(); err != nil {
			return fmt.Errorf("%s: %w", step.label, err)
		}
		b.table.add(row{
			label: fmt.Sprintf("second %.0f: %s", start.Sub(r.start).Seconds(), step.label),
			value: formatDuration(time.Since(start)),
		})
		r.monitor.setNodes(c.nodes)
	}
	if err := sleep(ctx, time.Until(r.end)); err != nil {
		return err
	}
	after, err := followers[0].state()
	b.table.add(row{
		label: "new Raft terms", value: fmt.Sprint(after.Term - before.Term),
		baseline: "1, or 2 if the replaced node had become the leader",
	})
	b.table.add(row{
		label: "snapshots of one node since the kill", value: fmt.Sprint(len(after.Snapshots) - len(atKill.Snapshots)),
		baseline: "1 requested",
	})
	return errors.Join(err, followers[0].addDiskRows(b.table, writeRate), stopProfile())
}

func (r *rehearsal) takeBackup(ctx context.Context) error {
	const withOutput, stale = true, false
	return r.cluster.withLeader(ctx, func(api *client.Client) error {
		return api.SaveSnapshot(ctx, io.Discard, withOutput, stale)
	})
}

// addStartRows compares the starts that were due with those that the cluster recorded and the wrappers made.
func (r *rehearsal) addStartRows(ctx context.Context, t *table) error {
	minutes := int(r.end.Sub(r.start).Minutes())
	due := minutes*rehearsalSmallJobs + (minutes+4)/5*rehearsalMachines
	byState := map[string]int{}
	err := r.cluster.withLeader(ctx, func(api *client.Client) error {
		runs, err := api.Runs(ctx, url.Values{"since": {r.start.Add(-time.Minute).Format(time.RFC3339)}}, 0)
		for _, run := range runs.Items {
			if at := run.Scheduled.Time(); !at.Before(r.start) && at.Before(r.end) {
				for state, count := range run.Counts {
					byState[state] += count
				}
			}
		}
		return err
	})
	counts, countErr := r.fleet.countsSince(nil)
	delays, delaysErr := r.fleet.delays(fleetJob)
	if err = errors.Join(err, countErr, delaysErr); err != nil {
		return err
	}
	ran := byState["ok"] + byState["failed"]
	t.add(row{
		label: "starts with a result", value: fmt.Sprint(ran), baseline: fmt.Sprint(due, " due"),
		budget: "all", withinBudget: ran == due,
	})
	for _, state := range []string{"launched", "granted", "started", "not-started", "unreachable", "lost"} {
		if byState[state] > 0 {
			t.add(row{label: "  " + state + " instead", value: fmt.Sprint(byState[state])})
		}
	}
	t.add(countRow("  started twice", int(counts[rig.Duplicates]), 0))
	t.add(row{label: "  delay of the job on all machines: p50 / p99 / max", value: formatDelays(delays)})
	t.add(row{label: "  wrappers that Salt started for one command", value: fmt.Sprint(counts[rig.NewWrappers])})
	return nil
}

// measureBursts makes ten jobs due together on all machines, twice. The second time, it kills the leader for good.
func (r *rehearsal) measureBursts(ctx context.Context, t *table) error {
	calm, err := r.runBurst(ctx, t, "calm", func(*benchNode) error { return nil })
	if err != nil {
		return err
	}
	r.monitor.stop()
	withKill, err := r.runBurst(ctx, t, "kill", func(leader *benchNode) error {
		r.cluster.nodes = slices.DeleteFunc(r.cluster.nodes, func(n *benchNode) bool { return n == leader })
		return leader.Kill()
	})
	t.add(ratioRow("  the last one starts after", withKill, calm, "without the kill", 2))
	return err
}

// runBurst returns the delay of the last command. It calls fault half a second after the jobs are due.
func (r *rehearsal) runBurst(
	ctx context.Context, t *table, name string, fault func(leader *benchNode) error,
) (time.Duration, error) {
	start := time.Now().Add(burstDelay).Truncate(time.Second)
	configErr := r.cluster.writeConfig(rehearsalConfig(r.start) + burstConfig(name, start))
	sleepErr := sleep(ctx, time.Until(start)-time.Second)
	leader, leaderErr := r.cluster.waitForLeader(ctx)
	before, stateErr := r.cluster.nodes[0].state()
	countsBefore, err := r.fleet.countsSince(nil)
	if err := errors.Join(configErr, sleepErr, leaderErr, stateErr, err); err != nil {
		return 0, err
	}
	if err := errors.Join(sleep(ctx, time.Until(start)+500*time.Millisecond), fault(leader)); err != nil {
		return 0, err
	}

	n := r.cluster.nodes[0]
	stopProfile := r.cluster.startProfile(name)
	for unfinished := 1; unfinished > 0 || time.Since(start) < burstDelay; {
		if err := errors.Join(sleep(ctx, 2*time.Second), n.Call("unfinished", name+"-", &unfinished)); err != nil {
			return 0, err
		}
	}

	after, stateErr := n.state()
	counts, countErr := r.fleet.countsSince(countsBefore)
	delays, err := r.fleet.delays(name + "-")
	t.add(countRow(name+": commands of ten jobs on all machines", len(delays), burstJobs*rehearsalMachines))
	t.add(row{label: "  their delay: p50 / p99 / max", value: formatDelays(delays)})
	t.add(row{label: "  new Raft terms", value: fmt.Sprint(after.Term - before.Term)})
	t.add(row{label: "  wrappers from Salt", value: fmt.Sprint(counts[rig.NewWrappers] + counts[rig.NewStandbys])})
	t.add(generatorRow(counts, time.Since(start)))
	return percentile(delays, 100), errors.Join(stateErr, countErr, err, stopProfile())
}

// restartLeader kills the leader n, starts it again, and waits until it has the history it had before.
func (n *benchNode) restartLeader(ctx context.Context) error {
	before, err := n.state()
	if err != nil {
		return err
	}
	if !before.Serving {
		return n.withLogTail(errors.New("it lost the leadership before it was killed"))
	}
	if err := errors.Join(n.Kill(), n.log.Close()); err != nil {
		return err
	}
	if err := n.start(ctx); err != nil {
		return err
	}
	return n.waitForState(ctx, "the state to be reloaded",
		func(s rig.NodeState) bool { return s.Targets >= before.Targets })
}

// diskWriteRate holds what one node writes in an hour, apart from snapshots.
type diskWriteRate struct{ bytes, entries float64 }

// measureDiskWrites measures the nodes' writes until the given time. Nothing else may write to their disk.
func (r *rehearsal) measureDiskWrites(ctx context.Context, dir string, until time.Time) (diskWriteRate, error) {
	hours := time.Until(until).Hours()
	_, entriesBefore, stateErr := r.cluster.cpuAndLogEntries()
	bytesBefore, err := deviceBytesWritten(dir)
	if err := errors.Join(stateErr, err); err != nil {
		return diskWriteRate{}, err
	}
	if err := sleep(ctx, time.Until(until)); err != nil {
		return diskWriteRate{}, err
	}
	_, entries, stateErr := r.cluster.cpuAndLogEntries()
	bytes, err := deviceBytesWritten(dir)
	return diskWriteRate{
		bytes: float64(bytes-bytesBefore) / clusterNodes / hours, entries: float64(entries-entriesBefore) / hours,
	}, errors.Join(stateErr, err)
}

// takeSnapshot makes the node take a snapshot, and waits until it is written.
func (n *benchNode) takeSnapshot(ctx context.Context) error {
	before, err := n.state()
	if err = errors.Join(err, n.Call("snapshot", nil, nil)); err != nil {
		return err
	}
	return n.waitForState(ctx, "a snapshot",
		func(s rig.NodeState) bool { return len(s.Snapshots) > len(before.Snapshots) })
}

// addDiskRows reports the disk use of a node that has taken a snapshot. A rehearsal is shorter than the time between
// two snapshots, so their share is calculated: a node takes one each hour to delete dropped output, and one after as
// many entries as [cluster.Timings] says.
func (n *benchNode) addDiskRows(t *table, rate diskWriteRate) error {
	state, stateErr := n.state()
	space, err := n.diskSpace()
	if err := errors.Join(stateErr, err); err != nil {
		return err
	}
	const snapshotBytesPerEntry = 8 << 10
	snapshotSize := float64(state.Snapshots[len(state.Snapshots)-1].Bytes)
	snapshots := max(snapshotSize, rate.entries*snapshotBytesPerEntry)
	total := rate.bytes + snapshots
	t.add(row{label: "disk space of a node, with job logs", value: formatMiB(float64(space))})
	t.add(row{label: "log entries in an hour", value: fmt.Sprintf("%.0f", rate.entries)})
	t.add(row{label: "a node writes in an hour", value: formatMiB(total)})
	t.add(row{
		label: "  of that, snapshots", value: formatMiB(snapshots), ratio: snapshots / total,
		budget: "< half", withinBudget: snapshots < total/2,
	})
	return nil
}
