package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// findProcesses returns the IDs of other processes that have a path under dir as a command-line argument.
func findProcesses(dir string) []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var pids []int
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		cmdline, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if err != nil {
			continue // the process has exited
		}
		for arg := range bytes.SplitSeq(cmdline, []byte{0}) {
			if strings.HasPrefix(string(arg), dir+string(filepath.Separator)) {
				pids = append(pids, pid)
				break
			}
		}
	}
	return pids
}
