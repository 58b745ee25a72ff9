package runfiles

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// If a job's lockfile setting names a file that is not a lock, that file must stay unchanged.
func TestNamedLockPreservesOtherFiles(t *testing.T) {
	for name, text := range map[string]string{
		"a script":          "#!/bin/sh\necho important\n",
		"one word":          "hello\n",
		"many numbers":      strings.Repeat("12345\n", 50),
		"a number and text": "17 apples\n",
		"an empty file":     "",
		"a file beside it":  "beside",
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "lock")
			existing := path
			if text == "beside" {
				existing = path + ownerFileSuffix
			}
			if err := os.WriteFile(existing, []byte(text), 0o755); err != nil {
				t.Fatal(err)
			}
			release, err := tryAcquire(t, newLockRequest(path, "j_1", "m"))
			if rejected := errors.Is(err, errNotLockFile); rejected != (text != "" && existing == path) {
				t.Fatalf("err = %v, want errNotLockFile only if the path holds other content", err)
			}
			if release != nil {
				if _, err := tryAcquire(t, newLockRequest(path, "j_2", "m")); err == nil {
					t.Error("the lock was acquired twice")
				}
				release()
			}
			if got, err := os.ReadFile(existing); err != nil || string(got) != text {
				t.Errorf("file = %q, %v, want it unchanged", got, err)
			}
		})
	}
}

// Cleaners of /tmp delete files that have not been touched for days.
func TestHeldLockIsTouched(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	synctest.Test(t, func(t *testing.T) {
		release, err := fileLocker{}.Acquire(t.Context(), newLockRequest(path, "j_1", "m"))
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		longAgo := time.Unix(1_000_000_000, 0)
		for _, file := range []string{path, path + ownerFileSuffix} {
			if err := os.Chtimes(file, longAgo, longAgo); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(touchInterval)
		synctest.Wait()
		for _, file := range []string{path, path + ownerFileSuffix} {
			if info, err := os.Stat(file); err != nil || info.ModTime().Equal(longAgo) {
				t.Errorf("%s: mtime = %v, %v, want it refreshed", filepath.Base(file), info.ModTime(), err)
			}
		}
	})
}
