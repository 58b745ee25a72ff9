package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	loopDeviceMajor = 7
	sectorSize      = 512
)

// deviceBytesWritten returns the number of bytes that all processes have written to the block device that holds dir.
// A process's own counter is no substitute: it counts up to 2 MiB of page cache for a write of 4 KiB.
func deviceBytesWritten(dir string) (int64, error) {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return 0, err
	}
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err != nil {
		return 0, fmt.Errorf("%s is not on a block device; choose another -dir: %w", dir, err)
	}
	fields := strings.Fields(string(text))
	if len(fields) < 7 {
		return 0, fmt.Errorf("unexpected device statistics %q", text)
	}
	sectors, err := strconv.ParseInt(fields[6], 10, 64)
	return sectors * sectorSize, err
}

func isOnLoopDevice(dir string) bool {
	var stat unix.Stat_t
	return unix.Stat(dir, &stat) == nil && unix.Major(stat.Dev) == loopDeviceMajor
}

// diskSpace returns the bytes that a running node's files occupy, including those that are unlinked but still open.
func (n *benchNode) diskSpace() (total int64, err error) {
	paths, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.PID()))
	walkErr := filepath.WalkDir(n.dir, func(path string, _ fs.DirEntry, _ error) error {
		paths = append(paths, path)
		return nil
	})
	for _, path := range paths {
		var stat unix.Stat_t
		if unix.Stat(path, &stat) != nil {
			continue // the node has deleted or closed the file
		}
		if stat.Nlink == 0 || !strings.HasPrefix(path, "/proc/") {
			total += stat.Blocks * sectorSize
		}
	}
	return total, errors.Join(err, walkErr)
}
