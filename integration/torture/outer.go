package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// requiredTools lists the programs that create and break networks and disks, and the packages that provide them.
var requiredTools = []struct{ program, debianPackage string }{
	{"ip", "iproute2"}, {"nft", "nftables"}, {"mkfs.ext4", "e2fsprogs"}, {"fsfreeze", "util-linux"}, {"mount", "mount"},
	{"nsenter", "util-linux"}, {"strace", "strace"},
}

// checkRequirements returns an error that lists any missing privileges, programs and devices.
func checkRequirements() error {
	var missing []string
	if os.Geteuid() != 0 {
		missing = append(missing, "root (networks and disks of its own are made and hurt)")
	}
	for _, tool := range requiredTools {
		if _, err := exec.LookPath(tool.program); err != nil {
			missing = append(missing, fmt.Sprintf("%s (package %s)", tool.program, tool.debianPackage))
		}
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		missing = append(missing, "loop devices (/dev/loop-control)")
	}
	if len(missing) > 0 {
		return fmt.Errorf("torture needs %s", strings.Join(missing, ", "))
	}
	return nil
}

var errInnerFailed = errors.New("the inner program ended with an error")

// runOuter runs this program again in new namespaces, waits for it, and cleans up after it.
func runOuter(ctx context.Context, opts options) error {
	var err error
	if opts.dir == "" {
		opts.dir, err = os.MkdirTemp("", "sp-torture.")
	} else if err = os.MkdirAll(opts.dir, 0o755); err == nil {
		opts.dir, err = filepath.Abs(opts.dir)
	}
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command(self, "-inner", "-dir", opts.dir, "-seconds", fmt.Sprint(opts.seconds),
		"-seed", fmt.Sprint(opts.seed), "-jobs", fmt.Sprint(opts.jobsPerSecond),
		fmt.Sprint("-busy-host=", opts.isHostBusy))
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	// Go makes all mounts private when it unshares the mount namespace.
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("begin in namespaces of our own: %w (unprivileged containers forbid it)", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case err = <-exited:
	case <-ctx.Done():
		err = stopInner(cmd.Process, exited)
	}
	rig.KillLeftovers(opts.dir)
	removeCgroup(filepath.Base(opts.dir))
	if err != nil && ctx.Err() == nil { // keep the data of a failed test
		return fmt.Errorf("%w: %w", errInnerFailed, err)
	}
	removeErr := os.RemoveAll(opts.dir)
	if err != nil {
		return fmt.Errorf("%w: %w", errInnerFailed, err)
	}
	return removeErr
}

// stopInner sends SIGTERM to the inner process so that it cleans up, and kills it if it has not exited after a minute.
func stopInner(p *os.Process, exited <-chan error) error {
	_ = p.Signal(syscall.SIGTERM)
	select {
	case err := <-exited:
		return err
	case <-time.After(time.Minute):
		_ = p.Kill()
		return <-exited
	}
}
