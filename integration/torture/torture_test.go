//go:build system

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	_ "github.com/syscollective/saltpeter/app"     // invalidates cached test results when the programs change
	_ "github.com/syscollective/saltpeter/wrapper" // likewise
)

// TestTorture is a small version of "make torture". It injects each kind of fault once, with few enough jobs for a slow
// host that is also running other tests.
func TestTorture(t *testing.T) {
	program := filepath.Join(t.TempDir(), "torture")
	build := exec.Command("go", "build", "-o", program, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	runtime.LockOSThread() // Pdeathsig fires when the parent thread exits, not the parent process
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(t.Context(), program, "-seconds", "1", "-jobs", "3", "-seed", "1", "-busy-host")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	out, err := cmd.CombinedOutput()
	t.Logf("\n%s", out)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(out), "13 faults of 13 kinds, 13 hits, 0 violations") {
		t.Error("the summary does not report 13 faults of 13 kinds, 13 hits and 0 violations")
	}
}

// A full disk must accept writes again once it is freed. A frozen disk must thaw when its time is up, or earlier on
// request.
func TestDiskFillAndFreeze(t *testing.T) {
	if err := checkRequirements(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	d, err := newDisk(filepath.Join(dir, "image"), filepath.Join(dir, "mnt"), 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer d.unmount()
	file := filepath.Join(d.dir, "file")
	if err := d.fill(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, make([]byte, 8192), 0o644); err == nil {
		t.Error("a write to a full disk succeeded")
	}
	if err := d.removeBallast(); err != nil {
		t.Fatal(err)
	}
	for _, thawEarly := range []bool{false, true} {
		start := time.Now()
		if err := d.freeze(300 * time.Millisecond); err != nil {
			t.Fatal(err)
		}
		if thawEarly {
			d.thaw()
		}
		if err := os.WriteFile(file, make([]byte, 8192), 0o644); err != nil {
			t.Error(err)
		}
		if elapsed := time.Since(start); !thawEarly && elapsed < 250*time.Millisecond {
			t.Errorf("a write to a frozen disk took %s, want at least 250ms", elapsed)
		}
	}
}
