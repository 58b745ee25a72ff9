package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

func TestWriteFailsOnceLogFileIsLost(t *testing.T) {
	for name, lose := range map[string]func(path string, older []byte) error{
		"deleted":     func(path string, _ []byte) error { return os.Remove(path) },
		"emptied":     func(path string, _ []byte) error { return os.Truncate(path, 0) },
		"overwritten": func(path string, older []byte) error { return os.WriteFile(path, older, 0o600) },
		"replaced by a current copy": func(path string, _ []byte) error {
			current, err := os.ReadFile(path)
			return errors.Join(err, os.Remove(path), os.WriteFile(path, current, 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, raftLogFileName)
			// With these settings, Raft writes nothing.
			node, _, err := openDiskNode(t, dir, func(cfg *Config) { cfg.WaitForAdmission = true })
			if err != nil {
				t.Fatal(err)
			}
			older, err := os.ReadFile(path)
			if err := errors.Join(err, node.store.StoreLog(&raft.Log{Index: 1}), lose(path, older)); err != nil {
				t.Fatal(err)
			}

			err = node.store.StoreLog(&raft.Log{Index: 2})

			if !IsDamage(err) || node.fatalError() == nil {
				t.Errorf("write = %v, want damage that stops the node", err)
			}
			_ = node.Close() // it has failed
			if _, _, err := openDiskNode(t, dir, nil); !IsDamage(err) {
				t.Errorf("the next start = %v, want damage", err)
			}
		})
	}
}

func TestChangedMetaPageIsDamageButTornOneIsNot(t *testing.T) {
	dir := t.TempDir()
	populateDir(t, dir, 3, nil)
	path := filepath.Join(dir, raftLogFileName)
	intact, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	checkAfter := func(change func([]byte)) error {
		changed := slices.Clone(intact)
		change(changed)
		if err := os.WriteFile(path, changed, 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := checkBoltFile(path)
		return err
	}

	for _, page := range []int{0, os.Getpagesize()} {
		for i := range metaSize {
			if checkAfter(func(b []byte) { b[page+metaHeaderSize+i] ^= 1 }) == nil {
				t.Errorf("a flipped bit in byte %d of the fields at %d was not noticed", i, page)
			}
		}
		if err := checkAfter(func(b []byte) { clear(b[page : page+512]) }); err != nil {
			t.Errorf("a ruined sector at %d: %v, want the other page to be used", page, err)
		}
	}
}

func TestDamageFoundWhileRunningLosesNothing(t *testing.T) {
	dir := t.TempDir()
	populateDir(t, dir, 50, nil)
	node, _, err := openDiskNode(t, dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	stopped := make(chan error)
	go func() { stopped <- node.Run(t.Context()) }()
	if _, err := node.Barrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	var entry raft.Log
	readErr := node.store.log.GetLog(30, &entry)
	entry.Term++
	if err := errors.Join(readErr, node.store.log.StoreLogs([]*raft.Log{&entry})); err != nil {
		t.Fatal(err)
	}

	if err := node.VerifyFiles(); !IsDamage(err) || !IsDamage(<-stopped) {
		t.Fatalf("VerifyFiles = %v, want damage that stops the node", err)
	}

	_ = node.Close() // it has failed
	if _, err := Recover(dir, "a"); err != nil {
		t.Fatal(err)
	}
	if got := readLines(t, dir, nil); len(got) != 50 {
		t.Errorf("got %d lines after the recovery, want all 50", len(got))
	}
}
