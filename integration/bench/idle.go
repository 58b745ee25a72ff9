package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	clusterIdleName = "cluster-idle"
	idleDuration    = time.Minute
)

// measureClusterIdle measures three nodes with 1,000 jobs, none of which is due. It reports disk writes only if -dir is
// on a loop device, because no other process affects that device's write counter.
//
// The cost of a wakeup varies from host to host, and from minute to minute. So the CPU has a budget only with -old,
// whose nodes run at the same time.
func measureClusterIdle(ctx context.Context, b *bench) error {
	c, err := b.startIdleCluster(ctx, "quiet", b.program)
	if err != nil {
		return err
	}
	old := &benchCluster{}
	if b.oldProgram != "" {
		if old, err = b.startIdleCluster(ctx, "old", b.oldProgram); err != nil {
			return err
		}
	}
	// Wait until the writes from startup have reached the disk.
	if err := sleep(ctx, 20*time.Second); err != nil {
		return err
	}
	stopProfile := c.startProfile("quiet")
	oldBefore, oldErr := old.usage()
	cpuBefore, entriesBefore, err := c.cpuAndLogEntries()
	if err = errors.Join(err, oldErr); err != nil {
		return err
	}
	bytesBefore, deviceErr := deviceBytesWritten(b.dir)
	start := time.Now()
	if err := sleep(ctx, idleDuration); err != nil {
		return err
	}
	oldAfter, oldErr := old.usage()
	cpuAfter, entriesAfter, err := c.cpuAndLogEntries()
	hours := time.Since(start).Hours()
	bytesAfter, _ := deviceBytesWritten(b.dir)
	if err = errors.Join(err, oldErr, stopProfile()); err != nil {
		return err
	}
	load := (cpuAfter - cpuBefore).Hours() / hours
	cpuRow := row{
		label: "three idle nodes, 1,000 jobs, share of one core",
		value: fmt.Sprintf("%.2f %%", load*100),
	}
	if oldLoad := (oldAfter.CPU - oldBefore.CPU).Hours() / hours; oldLoad > 0 {
		cpuRow.baseline = fmt.Sprintf("%.2f %% (old commit)", oldLoad*100)
		cpuRow.budget, cpuRow.withinBudget = "≤ 1.1 ×", load <= 1.1*oldLoad
		cpuRow.ratio = load / oldLoad
	}
	b.table.add(cpuRow)
	entriesPerHour := float64(entriesAfter-entriesBefore) / hours
	b.table.add(row{
		label:        "entries an hour",
		value:        fmt.Sprintf("%.0f", entriesPerHour),
		budget:       "< 200",
		withinBudget: entriesPerHour < 200,
	})
	if deviceErr == nil && isOnLoopDevice(b.dir) && b.oldProgram == "" {
		mibPerHour := float64(bytesAfter-bytesBefore) / (1 << 20) / hours
		b.table.add(row{
			label:        "written to their disk in an hour",
			value:        fmt.Sprintf("%.1f MiB", mibPerHour),
			budget:       "< 10 MiB",
			withinBudget: mibPerHour < 10,
		})
	}
	return nil
}

// startIdleCluster starts three nodes of the given build of bench, with 1,000 jobs that are not due.
func (b *bench) startIdleCluster(ctx context.Context, name, program string) (*benchCluster, error) {
	b.nodeProgram = program
	return b.startCluster(ctx, name, clusterNodes, baseConfig(1)+idleJobsConfig(1000), 1000,
		rig.NodeSpec{Publish: rig.PublishNothing})
}

// cpuAndLogEntries returns the total CPU time of all nodes, and the number of Raft log entries that the first node has
// stored.
func (c *benchCluster) cpuAndLogEntries() (cpu time.Duration, entries int64, err error) {
	for _, n := range c.nodes {
		u, err := n.Usage(false)
		if err != nil {
			return 0, 0, err
		}
		cpu += u.CPU
	}
	s, err := c.nodes[0].state()
	return cpu, s.LogEntries, err
}

// idleJobsConfig returns the YAML for daily jobs that are next due in about twelve hours.
func idleJobsConfig(jobs int) string {
	var config strings.Builder
	dueAt := time.Now().UTC().Add(12 * time.Hour)
	for i := range jobs {
		fmt.Fprintf(&config, "job-%05d: {schedule: '%d %d %d * * *', targets: '*', command: 'true'}\n",
			i, i%60, i/60%60, dueAt.Hour())
	}
	return config.String()
}
