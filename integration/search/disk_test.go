//go:build system

package search

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// A disk of a server that can be filled. The server stops taking documents where less than floodFree is left, and goes on by itself once there is
// more than its other limits ask for.
const (
	diskSize  = 400 << 20
	floodFree = "100mb"
	fullWith  = 320 << 20
)

// diskSettings have a server look at its disk, often enough for a test.
var diskSettings = map[string]string{
	"cluster.routing.allocation.disk.watermark.low": "120mb", "cluster.routing.allocation.disk.watermark.high": "110mb",
	"cluster.routing.allocation.disk.watermark.flood_stage": floodFree, "cluster.info.update.interval": "10s",
}

// disk is a file system in memory.
type disk struct{ dir string }

// mount puts a small disk at a directory. It needs root.
func mount(dir string) (*disk, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return &disk{dir}, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+strconv.Itoa(diskSize))
}

func (d *disk) ballast() string { return filepath.Join(d.dir, "ballast") }

func (d *disk) fill() error {
	f, err := os.Create(d.ballast())
	if err != nil {
		return err
	}
	return errors.Join(syscall.Fallocate(int(f.Fd()), 0, 0, fullWith), f.Close())
}

func (d *disk) free() error { return os.Remove(d.ballast()) }

func (d *disk) unmount() error { return syscall.Unmount(d.dir, syscall.MNT_DETACH) }
