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

	_ "github.com/syscollective/saltpeter/app"     // so that results are not cached over a change of the programs
	_ "github.com/syscollective/saltpeter/wrapper" // as above
)

// TestTorture is make torture with every kind of fault once and few jobs: what a slow host that runs other tests beside it can carry.
func TestTorture(t *testing.T) {
	program := filepath.Join(t.TempDir(), "torture")
	build := exec.Command("go", "build", "-o", program, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	runtime.LockOSThread() // whose end would be taken for this program's
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(t.Context(), program, "-seconds", "1", "-jobs", "8", "-seed", "1")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	out, err := cmd.CombinedOutput()
	t.Logf("\n%s", out)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(out), "13 faults of 13 kinds, 13 hits, 0 violations") {
		t.Error("not every kind of fault came once")
	}
}

// A disk that is full gives room again, and one that is frozen thaws when its time is over or at once. Both go without
// a trace.
func TestDisk(t *testing.T) {
	if err := checkNeeds(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	d, err := makeDisk(filepath.Join(dir, "image"), filepath.Join(dir, "mnt"), 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer d.remove()
	file := filepath.Join(d.dir, "file")
	if err := d.fill(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, make([]byte, 8192), 0o644); err == nil {
		t.Error("there is room on a full disk")
	}
	if err := d.free(); err != nil {
		t.Fatal(err)
	}
	for _, early := range []bool{false, true} {
		began := time.Now()
		if err := d.freeze(300 * time.Millisecond); err != nil {
			t.Fatal(err)
		}
		if early {
			d.thaw()
		}
		if err := os.WriteFile(file, make([]byte, 8192), 0o644); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); !early && took < 250*time.Millisecond {
			t.Errorf("a write to a frozen disk took %s", took)
		}
	}
}
