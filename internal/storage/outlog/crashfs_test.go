package outlog

import (
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

func readCrashFile(t *testing.T, disk *crashfs.FS, name string) (string, bool) {
	t.Helper()
	f, err := disk.Open(name, false)
	if errors.Is(err, fs.ErrNotExist) {
		return "", false
	}
	must(t, err)
	n, err := f.Size()
	must(t, err)
	b := make([]byte, n)
	if n > 0 {
		_, err = f.ReadAt(b, 0)
		must(t, err)
	}
	return string(b), true
}

// TestCrashFSLosesOnlyUnsyncedData crashes with many seeds. Synced data must always survive, and each expected outcome
// for unsynced data must occur at least once.
func TestCrashFSLosesOnlyUnsyncedData(t *testing.T) {
	seen := make(map[string]int)
	for seed := range uint64(500) {
		disk := crashfs.New(seed)
		f, err := disk.Open("d/a", true)
		must(t, err)
		_, err = f.WriteAt([]byte("synced"), 0)
		must(t, err)
		must(t, f.Sync())
		must(t, disk.SyncDir("d"))
		_, err = f.WriteAt([]byte("XY"), 0)
		must(t, err)
		_, err = f.WriteAt([]byte("tail"), 6)
		must(t, err)
		_, err = disk.Open("d/b", true)
		must(t, err)
		disk.Crash()
		if _, err := f.WriteAt([]byte("x"), 0); !errors.Is(err, fs.ErrClosed) {
			t.Fatalf("write to a file opened before the crash = %v, want ErrClosed", err)
		}
		a, ok := readCrashFile(t, disk, "d/a")
		if !ok || len(a) < 6 || a[2:6] != "nced" {
			t.Fatalf("seed %d: content = %q, want the synced bytes intact", seed, a)
		}
		seen[a]++
		if _, ok := readCrashFile(t, disk, "d/b"); ok {
			seen["new file kept"]++
		} else {
			seen["new file lost"]++
		}
		disk.Crash()
		if again, _ := readCrashFile(t, disk, "d/a"); again != a {
			t.Fatalf("a second crash changed the content from %q to %q", a, again)
		}
	}
	for _, want := range []string{
		"synced", "XYnced", "syncedtail", "XYncedtail", "syncedta", "Xynced", "new file kept", "new file lost",
	} {
		if seen[want] == 0 {
			t.Errorf("outcome %q never occurred (seen: %v)", want, seen)
		}
	}
}

func TestCrashFSMayUndoUnsyncedRemove(t *testing.T) {
	reappeared := 0
	for seed := range uint64(50) {
		disk := crashfs.New(seed)
		_, err := disk.Open("d/a", true)
		must(t, err)
		must(t, disk.SyncDir("d"))
		must(t, disk.Remove("d/a"))
		if _, err := disk.Open("d/a", false); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("Open of a removed file = %v, want ErrNotExist", err)
		}
		assertErrorIs(t, disk.Remove("d/a"), fs.ErrNotExist)
		disk.Crash()
		if _, ok := readCrashFile(t, disk, "d/a"); ok {
			reappeared++
		}
	}
	if reappeared == 0 || reappeared == 50 {
		t.Errorf("the file reappeared in %d of 50 crashes, want some but not all", reappeared)
	}
}

// A store on a crashfs.FS needs no real time and leaves no goroutines behind.
func TestStoreWorksInSynctestBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(crashfs.New(1), testDir, testOpts, nil)
		must(t, err)
		done := make(chan error)
		go func() {
			time.Sleep(time.Hour)
			done <- s.Sync(s.Manifest())
		}()
		appendUntilSegment(t, s, 3, 60, Key{1, 1})
		must(t, <-done)
		must(t, s.Close())
	})
}
