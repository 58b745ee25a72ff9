package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/bench/rig"
)

const idleDuration = time.Minute

// measureClusterIdle measures three nodes with 1,000 jobs, none of which is due. It reports disk writes only if -dir is
// on a loop device, because no other process affects that device's write counter.
func measureClusterIdle(ctx context.Context, b *bench) error {
	c, err := b.startCluster(ctx, "quiet", clusterNodes, baseConfig(1)+idleJobsConfig(1000), 1000,
		rig.NodeSpec{Publish: rig.PublishNothing})
	if err != nil {
		return err
	}
	// Wait until the writes from startup have reached the disk.
	if err := sleep(ctx, 20*time.Second); err != nil {
		return err
	}
	var stopProfiles []func() error
	for i, n := range c.nodes {
		stopProfiles = append(stopProfiles, n.startProfile(fmt.Sprintf("quiet-%d", i+1)))
	}
	cpuBefore, entriesBefore, err := c.cpuAndLogEntries()
	if err != nil {
		return err
	}
	bytesBefore, onLoopDevice := loopDeviceBytesWritten(b.dir)
	start := time.Now()
	if err := sleep(ctx, idleDuration); err != nil {
		return err
	}
	cpuAfter, entriesAfter, err := c.cpuAndLogEntries()
	if err != nil {
		return err
	}
	hours := time.Since(start).Hours()
	bytesAfter, _ := loopDeviceBytesWritten(b.dir)
	for _, stopProfile := range stopProfiles {
		if err := stopProfile(); err != nil {
			return err
		}
	}
	load := (cpuAfter - cpuBefore).Hours() / hours
	b.table.add(row{
		label:        "three idle nodes, 1,000 jobs, share of one core",
		value:        fmt.Sprintf("%.2f %%", load*100),
		budget:       "< 3 %",
		withinBudget: load < 0.03,
	})
	entriesPerHour := float64(entriesAfter-entriesBefore) / hours
	b.table.add(row{
		label:        "entries an hour",
		value:        fmt.Sprintf("%.0f", entriesPerHour),
		budget:       "< 200",
		withinBudget: entriesPerHour < 200,
	})
	if onLoopDevice {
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

// loopDeviceBytesWritten returns the number of bytes written to the loop device that holds dir. It returns false if dir
// is not on a loop device or the counter can't be read.
func loopDeviceBytesWritten(dir string) (int64, bool) {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil || unix.Major(stat.Dev) != loopDeviceMajor {
		return 0, false
	}
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	fields := strings.Fields(string(text))
	if err != nil || len(fields) < 7 {
		return 0, false
	}
	sectors, err := strconv.ParseInt(fields[6], 10, 64)
	return sectors * 512, err == nil
}

const loopDeviceMajor = 7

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
