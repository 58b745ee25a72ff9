package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

const (
	cgroupRoot = "/sys/fs/cgroup"
	// cpuPeriodMicros is short, so that a limited process is slow rather than paused.
	cpuPeriodMicros = 20_000
)

// limitCPU gives a process the given share of a core, ahead of other work on the host. It needs root.
func (b *bench) limitCPU(pid int, cores float64) error {
	name := fmt.Sprint("sp-bench-", pid)
	quota := int(cores * cpuPeriodMicros)
	dir := filepath.Join(cgroupRoot, name)
	files := [][2]string{{"cpu.max", fmt.Sprint(quota, cpuPeriodMicros)}, {"cpu.weight", "10000"}}
	if _, err := os.Stat(cgroupRoot + "/cpu/cpu.shares"); err == nil { // version 1 of cgroups
		dir = filepath.Join(cgroupRoot, "cpu", name)
		files = [][2]string{
			{"cpu.cfs_period_us", fmt.Sprint(cpuPeriodMicros)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)},
			{"cpu.shares", "100000"},
		}
	}

	err := os.Mkdir(dir, 0o755)
	if err != nil {
		return fmt.Errorf("limit the CPU: %w", err)
	}
	b.cgroups = append(b.cgroups, dir)
	for _, file := range append(files, [2]string{"cgroup.procs", fmt.Sprint(pid)}) {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, file[0]), []byte(file[1]), 0o600))
	}
	return err
}
