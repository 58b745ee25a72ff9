package fileutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
)

// assertOnlyFile checks that path is the only file in its directory, and has mode 0600 and the given content.
func assertOnlyFile(t *testing.T, path, content string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Dir(path))
	if err != nil || len(entries) != 1 {
		t.Fatalf("directory entries = %v, %v, want exactly 1", entries, err)
	}
	info, err := entries[0].Info()
	if err != nil || info.Mode() != 0o600 {
		t.Errorf("file info = %v, %v, want mode 0600", info, err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != content {
		t.Errorf("content = %q, want %q (error %v)", got, content, err)
	}
}

func TestWriteAtomic(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for _, text := range []string{"first and longer", "second"} {
		if err := WriteAtomic(path, []byte(text)); err != nil {
			t.Fatal(err)
		}
		assertOnlyFile(t, path, text)
	}
}

func TestCreateAtomicSucceedsOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	var winner atomic.Value
	var wg sync.WaitGroup
	for i := range 20 {
		wg.Go(func() {
			text := fmt.Sprint(i)
			err := CreateAtomic(path, []byte(text))
			if err == nil && winner.Swap(text) != nil {
				t.Error("more than one CreateAtomic succeeded")
			}
			if err != nil && !errors.Is(err, fs.ErrExist) {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	assertOnlyFile(t, path, winner.Load().(string))
}

func TestDiscardKeepsExistingFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := CreateAtomic(path, []byte("kept")); err != nil {
		t.Fatal(err)
	}
	f, err := NewAtomicFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString("half"); err != nil {
		t.Fatal(err)
	}
	f.Discard()
	assertOnlyFile(t, path, "kept")
}

func TestWriteAtomicFailsWithoutDirectory(t *testing.T) {
	if err := WriteAtomic(filepath.Join(t.TempDir(), "none", "f"), nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("WriteAtomic = %v, want ErrNotExist", err)
	}
}
