package wrapper

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// newTestMinion returns the minionRenameTracker of a minion with the given name. It creates the key file in dir if
// necessary.
func newTestMinion(t *testing.T, dir, key, name string) *minionRenameTracker {
	t.Helper()
	m := &minionRenameTracker{dir: dir, keyPath: filepath.Join(dir, key), name: name}
	if _, err := os.Stat(m.keyPath); err != nil {
		if err := os.WriteFile(m.keyPath, []byte(key), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func TestMinionDetectsRename(t *testing.T) {
	dir := t.TempDir()
	old := newTestMinion(t, dir, "key", "web-2")
	renamed := newTestMinion(t, dir, "key", "web-9")
	other := newTestMinion(t, dir, "other key", "web-3")
	if old.NewName() != "" || old.RecordStart("run 0") != "" {
		t.Error("a minion that never started a wrapper is reported as renamed")
	}
	old.recordMinionName(true)
	other.recordMinionName(true)
	if old.NewName() != "" || other.NewName() != "" {
		t.Error("two minions on one host are treated as one renamed minion")
	}
	if got := []string{
		old.RecordStart("run 1"), old.RecordStart("run 1"), other.RecordStart("run 1"),
	}; got[0]+got[1]+got[2] != "" {
		t.Errorf("Begin(run 1) = %q, want no other name for any call", got)
	}
	renamed.recordMinionName(true)
	if got := old.NewName(); got != "web-9" || renamed.NewName() != "" {
		t.Errorf("Renamed() = %q, want web-9, and empty for the new name", got)
	}
	got := []string{
		renamed.StartedUnderOldName("run 1"), renamed.RecordStart("run 1"),
		renamed.StartedUnderOldName("run 2"), renamed.RecordStart("run 2"), old.RecordStart("run 2"),
	}
	if fmt.Sprint(got) != "[web-2 web-2   web-9]" {
		t.Errorf("names that began the runs = %q, want web-2 for run 1 and web-9 for run 2", got)
	}
	old.recordMinionName(true) // renamed back
	if old.NewName() != "" || renamed.NewName() != "web-2" {
		t.Error("renaming back to the first name was not detected")
	}
	if err := os.Rename(other.keyPath, renamed.keyPath); err != nil { // reinstalled with a new key
		t.Fatal(err)
	}
	renamed.recordMinionName(true)
	if old.NewName() != "web-9" {
		t.Error("the rename was not detected after the key changed")
	}
}

// Minions that share a key start wrappers alternately, and must be treated as separate machines.
func TestMinionDetectsSharedKey(t *testing.T) {
	dir := t.TempDir()
	a, b := newTestMinion(t, dir, "key", "a"), newTestMinion(t, dir, "key", "b")
	for range maxRenames {
		a.recordMinionName(true)
		b.recordMinionName(true)
	}
	if a.NewName()+b.NewName()+a.RecordStart("run")+b.RecordStart("run") != "" {
		t.Error("two minions that share a key are treated as one renamed minion")
	}
}

// A standby wrapper with the minion's old name finishes its running commands, and starts no new ones.
func TestStandbyDrainsAfterRename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f, _ := newStandbyFixture(t, 1, printThenExit("hello", 20*time.Second, 7))
		f.deps.Handover = nil
		minion := newTestMinion(t, dir, "key", "m1")
		minion.recordMinionName(false)
		f.deps.Minion = minion
		f.start(t)
		time.Sleep(time.Second)
		f.launch(f.node("a"), 1)
		time.Sleep(time.Second)
		renamed := newTestMinion(t, dir, "key", "m9")
		renamed.recordMinionName(true)
		f.launch(f.node("a"), 2)
		time.Sleep(time.Second)
		f.withLock(func() {
			if n := len(f.node("a").standbyLinks); n != 0 {
				t.Errorf("%d standby links after the rename, want 0", n)
			}
		})
		target := f.waitForFinalUpdate(t, 1)
		assertOutput(t, *target, []byte("hello"))
		f.waitForExit(t, time.Minute)
		if target.final.Code != 7 || f.targetByRun(2).grants != 0 || renamed.StartedUnderOldName("job_1") != "m1" {
			t.Errorf("final = %+v, second run granted %d times, want code 7 under m1 and no grant",
				target.final, f.targetByRun(2).grants)
		}
	})
}

// If no node accepts the old name, a wrapper that received a run under that name must release the job's lock for the
// wrappers with the new name.
func TestStandbyReleasesLockAfterRename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f, _ := newStandbyFixture(t, 1, printThenExit("", 0, 0))
		f.deps.Minion = newTestMinion(t, dir, "key", "m1")
		newTestMinion(t, dir, "key", "m1").recordMinionName(true)
		node := f.node("a")
		f.launch(node, 1)
		f.targetByRun(1).entry.AllowOverlap = false
		f.start(t)
		time.Sleep(time.Second)
		f.withLock(func() { node.noLeader = true })
		f.sendLaunch(node, 1)
		time.Sleep(time.Second)
		f.withLock(func() { node.down = true })
		node.closeLinks()
		heldLocks := func() int {
			f.locker.mu.Lock()
			defer f.locker.mu.Unlock()
			return f.heldLocks
		}
		time.Sleep(30 * time.Second)
		before := heldLocks()
		newTestMinion(t, dir, "key", "m9").recordMinionName(true)
		time.Sleep(2 * time.Second)
		if after := heldLocks(); before != 1 || after != 0 {
			t.Errorf("%d locks held before the rename and %d after, want 1 and 0", before, after)
		}
		f.withLock(func() { node.noLeader, node.down = false, false })
		f.waitForExit(t, 10*time.Minute)
		if f.executor.executedCount() != 0 {
			t.Error("the command was executed without the lock")
		}
	})
}

// A run that targets both names of a machine executes there only once, whether or not the job's lock is free.
func TestSessionDeclinesRunStartedUnderOtherName(t *testing.T) {
	for name, lockErr := range map[string]error{"free": nil, "held": &HeldError{Job: "job"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				newTestMinion(t, dir, "key", "m0").RecordStart("job_1")
				f := newSessionFixture(t, 1, printThenExit("", 0, 0))
				f.state.targets[0].entry.AllowOverlap = false
				f.locker.err = lockErr
				f.deps.Minion = newTestMinion(t, dir, "key", "m1")
				f.start(t)
				f.waitForExit(t, time.Minute)
				final := f.state.targets[0].final
				if final == nil || final.Type != wire.TypeDeclined || !final.Unmatched ||
					f.executor.executedCount() != 0 {
					t.Errorf("final = %+v, %d executions, want declined as unmatched and none",
						final, f.executor.executedCount())
				}
			})
		})
	}
}

// The state directory may be renamed along with the minion, but both names must still use the same minion files.
func TestMinionFilesIgnoreStateDir(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	if _, err := os.Stat(stateBaseDir()); os.IsNotExist(err) { // root's state directory is always in /var/lib
		t.Cleanup(func() { os.Remove(stateBaseDir()) })
	}
	opts := Options{Cluster: "test " + t.Name(), SaltKeyPath: "/k", StateDir: t.TempDir()}
	old := opts.newMinionRenameTracker()
	t.Cleanup(func() { os.Remove(old.dir) })
	opts.Machine, opts.StateDir = "web-9", t.TempDir()
	if renamed := opts.newMinionRenameTracker(); renamed.dir != old.dir || renamed.dir == opts.StateDir {
		t.Errorf("directories = %s and %s, want them equal and not the state directory", old.dir, renamed.dir)
	}
}
