// Command kernel runs tests in a virtual machine with Debian's kernel, systemd, cgroup v2 and a root that has every
// capability. It runs the wrapper's system tests there, and then those of package guest against the installed packages.
//
// The machine is emulated, has no network, and keeps nothing. The script "disk" builds its disk. A second disk, mounted
// at /rig, holds the files of one test run, and the script "boot" runs the tests from there.
//
// Run it with "make test-kernel"; docs/testing.md lists the options.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/kernel/guest"
)

// silenceTimeout is how long the guest may print nothing before it counts as hung.
const silenceTimeout = 10 * time.Minute

func main() {
	commit := flag.String("programs", "", "the commit whose programs are tested; this checkout by default")
	pattern := flag.String("run", "", "run only the tests that match, as with go test")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *commit, *pattern)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, commit, pattern string) error {
	workDir, err := os.MkdirTemp("", "saltpeter-kernel")
	if err != nil {
		return err
	}
	defer os.RemoveAll(workDir)

	fmt.Println("building the guest's disk, unless it is cached")
	image, err := runProgram(ctx, "integration/kernel/disk")
	if err != nil {
		return err
	}
	fmt.Println("building the packages and the tests")
	filesDir := filepath.Join(workDir, "files")
	suites, err := buildFiles(ctx, filesDir, commit, pattern)
	if err != nil {
		return err
	}
	_, err = runProgram(ctx, "/sbin/mke2fs", "-q", "-t", "ext4", "-d", filesDir, workDir+"/files.disk", "1G")
	if err != nil {
		return err
	}

	fmt.Println("booting")
	results := newResults(suites, os.Stdout)
	if err := runGuest(ctx, image, workDir, results); err != nil {
		console, _ := runProgram(context.Background(), "tail", "-n", "40", filepath.Join(workDir, "console"))
		return errors.Join(results.check(), fmt.Errorf("%w; the guest's console ends with:\n%s", err, console))
	}
	return results.check()
}

// runGuest boots the guest, and passes its output to results until it powers off.
func runGuest(ctx context.Context, image, workDir string, results *results) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	hang := time.AfterFunc(silenceTimeout, func() { cancel(fmt.Errorf("no output for %v", silenceTimeout)) })
	defer hang.Stop()

	qemu := exec.CommandContext(ctx, "qemu-system-x86_64",
		"-accel", "tcg", "-cpu", "Nehalem", "-m", "1024",
		// While the guest is busy, its clocks count one nanosecond for each instruction. So neither slow emulation nor
		// a busy host makes a timeout expire.
		"-icount", "shift=0", "-rtc", "clock=vm",
		"-nodefaults", "-nic", "none", "-display", "none", "-device", "virtio-rng-pci",
		"-kernel", image+"/kernel", "-initrd", image+"/initrd",
		"-append", "root=/dev/vda rw console=ttyS0 quiet mitigations=off systemd.wants=rig.service "+guest.Mark,
		"-snapshot", // writes last through a reboot, but never reach the files
		"-drive", "format=raw,if=virtio,file="+image+"/disk",
		"-drive", "format=raw,if=virtio,file="+workDir+"/files.disk",
		"-serial", "file:"+workDir+"/console", "-serial", "stdio")
	qemu.Stderr = os.Stderr
	qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := qemu.StdoutPipe()
	if err != nil {
		return err
	}
	if err := qemu.Start(); err != nil {
		return err
	}

	for reader := bufio.NewReader(output); err == nil; {
		var line string
		line, err = reader.ReadString('\n')
		hang.Reset(silenceTimeout)
		results.addLine(strings.TrimRight(line, "\r\n"))
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return errors.Join(err, qemu.Wait(), context.Cause(ctx))
}

// runProgram runs a program, and returns its standard output without the surrounding space.
func runProgram(ctx context.Context, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", cmd, err)
	}
	return strings.TrimSpace(string(out)), nil
}
