package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// One host simulates all machines, so hundreds of wrappers may compete for its cores after a pause. The nodes would
// then lose their leader for lack of CPU time, which is not the subject of this test. Nodes therefore get a higher
// priority than wrappers, and both get a higher priority than other processes.

const (
	nodeNiceness             = -10
	wrapperNicenessIncrement = 29 // added to nodeNiceness
)

// raisePriority raises the CPU priority of this process and its future children. If the host allows it, it also moves
// them into a new cgroup with the given name, and it reports whether that succeeded.
//
// The cgroup matters on kernels that share CPU time by session (autogroup). Without it, such a kernel gives each
// wrapper as much CPU time as all nodes together, regardless of niceness.
func raisePriority(name string) (inCgroup bool) {
	_ = syscall.Setpriority(syscall.PRIO_PGRP, 0, nodeNiceness)
	_ = os.WriteFile("/proc/self/autogroup", []byte("-15"), 0o644) // helps if no cgroup can be created
	path := cgroupPath(name)
	if path == "" || os.Mkdir(path, 0o755) != nil {
		return false
	}
	for file, weight := range map[string]string{"cpu.shares": "4096", "cpu.weight": "400"} { // cgroup v1 and v2
		if _, err := os.Stat(filepath.Join(path, file)); err == nil {
			_ = os.WriteFile(filepath.Join(path, file), []byte(weight), 0o644)
		}
	}
	return os.WriteFile(filepath.Join(path, "cgroup.procs"), []byte("0"), 0o644) == nil
}

// removeCgroup removes the named cgroup, which must not have any running processes left.
func removeCgroup(name string) {
	path := cgroupPath(name)
	for range 100 {
		if path == "" || os.Remove(path) == nil || errors.Is(os.Remove(path), fs.ErrNotExist) {
			return
		}
		time.Sleep(10 * time.Millisecond) // the last processes are still exiting
	}
}

// cgroupPath returns the path for the named cgroup, or "" if the host has no cgroup hierarchy with the cpu controller.
func cgroupPath(name string) string {
	mounts, err := os.ReadFile("/proc/mounts")
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Fields(line); len(fields) > 3 && hasCPUController(fields[1], fields[2], fields[3]) {
			return filepath.Join(fields[1], name)
		}
	}
	return ""
}

// hasCPUController reports whether a mount is the cpu hierarchy of cgroup v1, or a cgroup v2 hierarchy that enables the
// cpu controller for its children.
func hasCPUController(dir, fsType, options string) bool {
	if fsType == "cgroup2" {
		controllers, err := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control"))
		return err == nil && slices.Contains(strings.Fields(string(controllers)), "cpu")
	}
	return fsType == "cgroup" && slices.Contains(strings.Split(options, ","), "cpu")
}

// wrapperShimScript returns a shell script that runs the wrapper with a lower priority than the nodes.
func wrapperShimScript(wrapper string) string {
	return fmt.Sprintf("#!/bin/sh\nexec nice -n %d %s \"$@\"\n", wrapperNicenessIncrement, wrapper)
}
