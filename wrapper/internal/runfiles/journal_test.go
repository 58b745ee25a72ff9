package runfiles

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// journalFiles returns the paths of the journal entries in a state directory.
func journalFiles(stateDir string) []string {
	files, _ := filepath.Glob(filepath.Join(stateDir, "journal", "*.json")) // fails only for a malformed pattern
	return files
}

func TestJournalOrphans(t *testing.T) {
	dir := t.TempDir()
	j := NewFileJournal(dir, "boot-1")
	sleeper := exec.Command("sleep", "100")
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}
	stat, err := procfs.ReadStat(sleeper.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	entry := JournalEntry{
		Run:              "a_1",
		RunNum:           1,
		Job:              "a",
		BootID:           "boot-1",
		PID:              sleeper.Process.Pid,
		StartTime:        stat.StartTime,
		WrapperPID:       4194000,
		WrapperStartTime: 1,
	}
	otherBoot := entry
	otherBoot.RunNum, otherBoot.BootID = 2, "boot-0"
	own := entry
	own.RunNum = 3
	// The session leaves these fields empty, and the journal fills them in.
	own.WrapperPID = 0
	own.WrapperStartTime = 0
	for _, e := range []JournalEntry{entry, otherBoot, own} {
		if err := j.Write(e); err != nil {
			t.Fatal(err)
		}
	}
	got, err := j.Orphans()
	if err != nil || len(got) != 1 || got[0] != entry {
		t.Fatalf("orphans %+v, %v; want only the one of this boot whose wrapper is dead", got, err)
	}
	_ = sleeper.Process.Kill()
	_ = sleeper.Wait()
	if got, err := j.Orphans(); err != nil || len(got) != 0 {
		t.Fatalf("orphans after the process died = %+v, %v, want none", got, err)
	}
	if err := j.Remove(own); err != nil {
		t.Fatal(err)
	}
	if left := journalFiles(dir); len(left) != 0 {
		t.Errorf("journal files = %v, want none", left)
	}
}

// Entries are not synced, so a power loss can leave one empty or cut off.
func TestJournalRemovesDamagedEntries(t *testing.T) {
	dir := t.TempDir()
	j := NewFileJournal(dir, "boot-1")
	for size := range 2 {
		entry := JournalEntry{RunNum: uint64(size), BootID: "boot-0"}
		if err := errors.Join(j.Write(entry), os.Truncate(j.entryPath(entry), int64(size))); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := j.Orphans(); err != nil || len(got) != 0 {
		t.Errorf("orphans = %+v, %v, want none", got, err)
	}
	if left := journalFiles(dir); len(left) != 0 {
		t.Errorf("journal files = %v, want none", left)
	}
}

// A full disk must not keep jobs from starting, because one of them may be the job that frees up space.
func TestLockAndJournalOnFullDisk(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64k,nr_inodes=32"); err != nil {
		testenv.SkipOrFail(t, "permission to mount a file system: "+err.Error())
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	j := NewFileJournal(dir, "boot-1")
	locker := NewFileLocker(dir, filepath.Join(t.TempDir(), "guard"), j)
	entry := JournalEntry{
		Run: "a_1", RunNum: 1, BootID: "boot-1", PID: os.Getpid(), StartTime: j.startTime, WrapperPID: 4194000,
		WrapperStartTime: 1,
	}
	earlier := entry
	earlier.RunNum = 2
	if err := errors.Join(j.Write(entry), j.Write(earlier), j.Remove(entry), j.Remove(earlier)); err != nil {
		t.Fatal(err)
	}
	var fillErr error
	for i := 0; fillErr == nil; i++ {
		fillErr = os.WriteFile(filepath.Join(dir, "log-"+strconv.Itoa(i)), make([]byte, 8<<10), 0o600)
	}
	for fillErr = nil; fillErr == nil; {
		_, fillErr = os.CreateTemp(dir, "mail-*")
	}
	if !errors.Is(fillErr, unix.ENOSPC) {
		t.Fatal(fillErr)
	}
	for range 3 {
		release, err := tryAcquireWith(t, locker, newLockRequest("", "a_1", "m"))
		if err != nil {
			t.Fatal(err)
		}
		_, err = tryAcquireWith(t, locker, newLockRequest("", "a_2", "m"))
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("acquiring a held lock = %v, want DeadlineExceeded", err)
		}
		if err := j.Write(entry); err != nil {
			t.Fatal(err)
		}
		if got, err := j.Orphans(); err != nil || len(got) != 1 || got[0] != entry {
			t.Errorf("orphans = %+v, %v, want the recorded entry", got, err)
		}
		if err := j.Remove(entry); err != nil {
			t.Error(err)
		}
		release()
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*.lock*")); len(left) > 0 {
		t.Errorf("leftover lock files: %v", left)
	}
}
