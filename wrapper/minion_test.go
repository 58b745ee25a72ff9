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

// minionIn makes what a minion's wrappers know under some name; its key is a file of its own in the directory.
func minionIn(t *testing.T, dir, key, name string) *minionFiles {
	t.Helper()
	m := &minionFiles{dir: dir, key: filepath.Join(dir, key), name: name}
	if _, err := os.Stat(m.key); err != nil {
		if err := os.WriteFile(m.key, []byte(key), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func TestRenamedMinion(t *testing.T) {
	dir := t.TempDir()
	old, now, other := minionIn(t, dir, "key", "web-2"), minionIn(t, dir, "key", "web-9"), minionIn(t, dir, "other key", "web-3")
	if old.Renamed() != "" || old.Begin("run 0") != "" {
		t.Error("a minion that never started a wrapper is renamed")
	}
	old.started(true)
	other.started(true)
	if old.Renamed() != "" || other.Renamed() != "" {
		t.Error("two minions of one host are taken for one")
	}
	if got := []string{old.Begin("run 1"), old.Begin("run 1"), other.Begin("run 1")}; got[0]+got[1]+got[2] != "" {
		t.Errorf("run 1 is taken for started: %q", got)
	}
	now.started(true)
	if got := old.Renamed(); got != "web-9" || now.Renamed() != "" {
		t.Errorf("renamed to %q", got)
	}
	if got := []string{now.Began("run 1"), now.Begin("run 1"), now.Began("run 2"), now.Begin("run 2"), old.Begin("run 2")}; fmt.Sprint(got) != "[web-2 web-2   web-9]" {
		t.Errorf("started under another name: %q", got)
	}
	old.started(true) // and back
	if old.Renamed() != "" || now.Renamed() != "web-2" {
		t.Error("the first name is not the minion's again")
	}
	if err := os.Rename(other.key, now.key); err != nil { // it was installed anew
		t.Fatal(err)
	}
	now.started(true)
	if old.Renamed() != "web-9" {
		t.Error("a new key hides the new name")
	}
}

// Minions that share a key take turns: each is a machine of its own.
func TestMinionsWithOneKey(t *testing.T) {
	dir := t.TempDir()
	a, b := minionIn(t, dir, "key", "a"), minionIn(t, dir, "key", "b")
	for range mostTurns {
		a.started(true)
		b.started(true)
	}
	if a.Renamed()+b.Renamed()+a.Begin("run")+b.Begin("run") != "" {
		t.Error("two minions with one key are taken for one that was renamed")
	}
}

// Who waits under the minion's old name brings its commands to their end, and starts no more.
func TestWaitingForARenamedMinion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w, _ := newWaiting(t, 1, says("hello", 20*time.Second, 7))
		w.parts.Succession = nil
		me := minionIn(t, dir, "key", "m1")
		me.started(false)
		w.parts.Minion = me
		w.start(t)
		time.Sleep(time.Second)
		w.launch(w.node("a"), 1)
		time.Sleep(time.Second)
		now := minionIn(t, dir, "key", "m9")
		now.started(true)
		w.launch(w.node("a"), 2)
		time.Sleep(time.Second)
		w.change(func() {
			if n := len(w.node("a").waiting); n != 0 {
				t.Errorf("%d still wait", n)
			}
		})
		r := w.ended(t, 1)
		checkOutput(t, *r, []byte("hello"))
		w.wait(t, time.Minute)
		if r.final.Code != 7 || w.run(2).grants != 0 || now.Began("job_1") != "m1" {
			t.Errorf("%+v, the second was granted %d times", r.final, w.run(2).grants)
		}
	})
}

// Where no node takes the old name any more, who was told of a run under it leaves the job's lock to the wrappers under the new one.
func TestRenamedLeavesTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w, _ := newWaiting(t, 1, says("", 0, 0))
		w.parts.Minion = minionIn(t, dir, "key", "m1")
		minionIn(t, dir, "key", "m1").started(true)
		a := w.node("a")
		w.launch(a, 1)
		w.run(1).entry.AllowOverlap = false
		w.start(t)
		time.Sleep(time.Second)
		w.change(func() { a.noLeader = true })
		w.hand(a, 1)
		time.Sleep(time.Second)
		w.change(func() { a.down = true })
		a.cutAll()
		locks := func() int {
			w.locker.mu.Lock()
			defer w.locker.mu.Unlock()
			return w.held
		}
		time.Sleep(30 * time.Second)
		before := locks()
		minionIn(t, dir, "key", "m9").started(true)
		time.Sleep(2 * time.Second)
		if after := locks(); before != 1 || after != 0 {
			t.Errorf("%d locks are held before it is renamed, and %d afterwards", before, after)
		}
		w.change(func() { a.noLeader, a.down = false, false })
		w.wait(t, 10*time.Minute)
		if w.executor.executed() != 0 {
			t.Error("it is executed without the lock")
		}
	})
}

// A run that has both names of a machine is executed there once, whether its lock is free or not.
func TestRunOnBothNames(t *testing.T) {
	for name, held := range map[string]error{"free": nil, "held": &HeldError{Job: "job"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				minionIn(t, dir, "key", "m0").Begin("job_1")
				w := newWorld(t, 1, says("", 0, 0))
				w.rec.targets[0].entry.AllowOverlap = false
				w.locker.err = held
				w.parts.Minion = minionIn(t, dir, "key", "m1")
				w.start(t)
				w.wait(t, time.Minute)
				if f := w.rec.targets[0].final; f == nil || f.Type != wire.TypeDeclined || !f.Unmatched || w.executor.executed() != 0 {
					t.Errorf("%+v, %d executions", f, w.executor.executed())
				}
			})
		})
	}
}

// A minion's directory for its wrappers may have its name, too: both names are known in one place all the same.
func TestRenamedWithItsDirectory(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	if _, err := os.Stat(stateBase()); os.IsNotExist(err) { // root's state directory is always in /var/lib
		t.Cleanup(func() { os.Remove(stateBase()) })
	}
	o := Options{Cluster: "test " + t.Name(), SaltKey: "/k", State: t.TempDir()}
	old := o.minion()
	t.Cleanup(func() { os.Remove(old.dir) })
	o.Machine, o.State = "web-9", t.TempDir()
	if now := o.minion(); now.dir != old.dir || now.dir == o.State {
		t.Errorf("%s and %s", old.dir, now.dir)
	}
}
