//go:build system

package search

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// These values size a server's disk so that the test can fill it. The server rejects documents while less than
// floodStageWatermark is free, and recovers by itself once the free space is above its other watermarks.
const (
	diskSize            = 400 << 20
	floodStageWatermark = "100mb"
	ballastSize         = 320 << 20
)

// diskSettings sets the server's disk watermarks, and makes it check its disk often enough for a test.
var diskSettings = map[string]string{
	"cluster.routing.allocation.disk.watermark.low": "120mb", "cluster.routing.allocation.disk.watermark.high": "110mb",
	"cluster.routing.allocation.disk.watermark.flood_stage": floodStageWatermark, "cluster.info.update.interval": "10s",
}

// tmpfsDisk is a small in-memory file system that the test can fill.
type tmpfsDisk struct{ dir string }

// mountDisk mounts a tmpfs of diskSize bytes at dir. It needs root.
func mountDisk(dir string) (*tmpfsDisk, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return &tmpfsDisk{dir}, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+strconv.Itoa(diskSize))
}

func (d *tmpfsDisk) ballastPath() string { return filepath.Join(d.dir, "ballast") }

func (d *tmpfsDisk) fill() error {
	f, err := os.Create(d.ballastPath())
	if err != nil {
		return err
	}
	return errors.Join(syscall.Fallocate(int(f.Fd()), 0, 0, ballastSize), f.Close())
}

func (d *tmpfsDisk) removeBallast() error { return os.Remove(d.ballastPath()) }

func (d *tmpfsDisk) unmount() error { return syscall.Unmount(d.dir, syscall.MNT_DETACH) }
