package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestRecoverKeepsStateBeforeDamage(t *testing.T) {
	// The lines are numbered from 0. An empty old text deletes the log.
	tests := map[string]struct {
		snapshotsAt []int
		old, new    string
		wantLines   int
	}{
		"entry":                  {nil, testLine(30), "lime 0030", 30},
		"entry after a snapshot": {[]int{20}, testLine(30), "lime 0030", 30},
		"entry in a snapshot":    {[]int{40}, testLine(30), "lime 0030", 50},
		"name of the vote":       {[]int{20}, "LastVoteTerm", "LastVoteTerl", 50},
		"name of the log":        {[]int{20}, "logs", "lofs", 20},
		"no log":                 {[]int{20}, "", "", 20},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			dir, id := t.TempDir(), ""
			populateDir(t, dir, 50, func(cfg *Config) { id = cfg.ID }, tt.snapshotsAt...)
			if path := filepath.Join(dir, raftLogFileName); tt.old != "" {
				replaceInFile(t, path, []byte(tt.old), []byte(tt.new))
			} else if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
			if info, err := InspectDataDir(dir, id); err != nil || info.DamageErr == nil || info.LastTime.IsZero() {
				t.Fatalf("InspectDataDir = %+v, %v, want damage and a time", info, err)
			}
			if tt.old == "" && HasLog(dir) {
				t.Error("the inspection has created a log")
			}
			if _, _, err := openDiskNode(t, dir, nil); !IsDamage(err) {
				t.Fatalf("Open = %v, want damage", err)
			}

			if _, err := Recover(dir, id); err != nil {
				t.Fatal(err)
			}

			if got := readLines(t, dir, nil); len(got) != tt.wantLines {
				t.Errorf("got %d lines, want %d", len(got), tt.wantLines)
			}
		})
	}
}

// bbolt panics at keys that are out of order, while it holds the file's lock.
func TestRecoverGetsPastDamagedKey(t *testing.T) {
	dir, id := t.TempDir(), ""
	populateDir(t, dir, 50, func(cfg *Config) { id = cfg.ID })
	const key = "\x00\x00\x00\x00\x00\x00\x28\x86" // the end of entry 40's key, and the start of its value
	replaceInFile(t, filepath.Join(dir, raftLogFileName), []byte("\x00"+key), []byte("\x01"+key))

	_, err := Recover(dir, id)

	if got := readLines(t, dir, nil); err != nil || len(got) < 30 {
		t.Errorf("Recover = %v and keeps %d lines, want those before entry 40", err, len(got))
	}
}

func TestContradictedNodeStaysOutUntilRecovery(t *testing.T) {
	dir, id := t.TempDir(), ""
	populateDir(t, dir, 50, func(cfg *Config) { id = cfg.ID })
	if err := (&Node{cfg: Config{Dir: dir}}).recordContradiction(); err != nil {
		t.Fatal(err)
	}

	_, _, openErr := openDiskNode(t, dir, nil)
	_, err := Recover(dir, id)

	if got := readLines(t, dir, nil); !errors.Is(openErr, errContradicted) || err != nil || len(got) != 50 {
		t.Errorf("Open = %v, Recover = %v, and %d of 50 lines are left", openErr, err, len(got))
	}
}

// Root may read any file, so the test makes reads fail with a symbolic link to itself.
func TestInaccessibleFileIsNoDamage(t *testing.T) {
	for _, pattern := range []string{raftLogFileName, "snapshots/*/state.bin", "snapshots/*/meta.json"} {
		t.Run(filepath.Base(pattern), func(t *testing.T) {
			dir, id := t.TempDir(), ""
			populateDir(t, dir, 50, func(cfg *Config) { id = cfg.ID }, 20)
			paths, _ := filepath.Glob(filepath.Join(dir, pattern))
			path, saved := paths[0], filepath.Join(t.TempDir(), "saved")
			if err := errors.Join(os.Rename(path, saved), os.Symlink(path, path)); err != nil {
				t.Fatal(err)
			}

			_, recoverErr := Recover(dir, id)
			_, _, openErr := openDiskNode(t, dir, nil)

			if !errors.Is(recoverErr, syscall.ELOOP) || !errors.Is(openErr, syscall.ELOOP) || IsDamage(openErr) {
				t.Fatalf("Recover = %v and Open = %v, want the system's error, and no damage", recoverErr, openErr)
			}
			if err := os.Rename(saved, path); err != nil {
				t.Fatal(err)
			}
			if got := readLines(t, dir, nil); len(got) != 50 {
				t.Errorf("got %d lines once the file is accessible, want 50", len(got))
			}
		})
	}
}

func TestDamagedSnapshotIsReplaced(t *testing.T) {
	dir := t.TempDir()
	populateDir(t, dir, 50, nil, 20)
	node, _, err := openDiskNode(t, dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer runNode(t, node)()
	path := snapshotDirs(t, dir)[0]
	replaceInFile(t, filepath.Join(path, "state.bin"), []byte(testLine(3)), []byte("lime 0003"))

	if err := node.VerifyFiles(); err != nil {
		t.Fatal(err)
	}
	if got := node.DamagedSnapshots(); len(got) != 1 || got[0] != path || !node.snapshotDue(time.Minute) {
		t.Fatalf("damaged snapshots = %v, want %s, and a new one to be due", got, path)
	}
	if err := node.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	if kept, _ := filepath.Glob(dir + "/*.damaged"); len(kept) != 1 || node.snapshotDue(time.Minute) {
		t.Errorf("set aside %v, want one snapshot, and no further one to be due", kept)
	}
}
