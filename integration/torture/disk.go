package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/hosts"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// disk is a file system on a loop device.
type disk struct {
	dir     string
	mounted bool
	freezer *os.Process
	thawed  chan struct{} // closed when the latest freeze has ended
}

// newDisk creates an ext4 image of size bytes and mounts it at dir. Unmounting it also releases the loop device.
func newDisk(image, dir string, size int64) (*disk, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.Create(image)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(f.Truncate(size), f.Close()); err != nil {
		return nil, err
	}
	err = hosts.Run("mkfs.ext4 -q -F -m 0 -E nodiscard "+image, "mount -o loop "+image+" "+dir)
	if err != nil {
		return nil, fmt.Errorf("make a disk for a node: %w (containers without loop devices forbid it)", err)
	}
	return &disk{dir: dir, mounted: true}, nil
}

// freeze blocks all writes to the disk for the given duration. A separate process ends the freeze, so that the disk
// thaws even if this program is killed.
func (d *disk) freeze(duration time.Duration) error {
	script := `fsfreeze -f . && echo frozen && sleep "$1"; fsfreeze -u .`
	cmd := exec.Command("sh", "-c", script, "sh", fmt.Sprintf("%.1f", duration.Seconds()))
	// The path must not appear in the arguments, or rig.KillLeftovers would kill the process before it thaws the disk.
	cmd.Dir = d.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	buf := make([]byte, 7)
	n, _ := stdout.Read(buf)
	d.freezer = cmd.Process
	d.thawed = make(chan struct{})
	go func(thawed chan struct{}) {
		_ = cmd.Wait() // thaw may have ended the freeze already
		close(thawed)
	}(d.thawed)
	if string(buf[:n]) != "frozen\n" {
		<-d.thawed
		return fmt.Errorf("freeze %s: %s", d.dir, cmd.ProcessState)
	}
	return nil
}

func (d *disk) ballastPath() string { return filepath.Join(d.dir, "ballast") }

// fill allocates all free space on the disk.
func (d *disk) fill() error {
	f, err := os.Create(d.ballastPath())
	if err != nil {
		return err
	}
	defer f.Close()
	size := int64(0)
	for step := int64(1 << 30); step >= 4096; {
		err := syscall.Fallocate(int(f.Fd()), 0, size, step)
		switch {
		case err == nil:
			size += step
		case errors.Is(err, syscall.ENOSPC):
			step /= 2
		default:
			return fmt.Errorf("fill %s: %w", d.dir, err)
		}
	}
	return nil
}

// removeBallast frees the disk space that fill allocated, by deleting the file that occupies it.
func (d *disk) removeBallast() error { return os.Remove(d.ballastPath()) }

// unmount thaws and unmounts the disk, which no process may be using anymore. It retries, because
// processes that were just killed may still have files open.
func (d *disk) unmount() {
	d.thaw()
	deadline := time.Now().Add(await.Limit)
	for d.mounted && time.Now().Before(deadline) {
		d.mounted = hosts.Run("umount "+d.dir) != nil
		time.Sleep(20 * time.Millisecond)
	}
}

// thaw ends a freeze early.
func (d *disk) thaw() {
	if d.thawed == nil {
		return
	}
	_ = hosts.Run("fsfreeze -u " + d.dir) // the freeze and its process may have ended already
	_ = syscall.Kill(-d.freezer.Pid, syscall.SIGKILL)
	<-d.thawed
	d.thawed = nil
}
