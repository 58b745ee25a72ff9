package wrapper

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/fileutil"
)

func TestJobLogRejectsHardLink(t *testing.T) {
	dir := t.TempDir()
	victim, path := filepath.Join(dir, "victim"), filepath.Join(dir, "j.log")
	if err := errors.Join(os.WriteFile(victim, []byte("precious"), 0o600), os.Link(victim, path)); err != nil {
		t.Fatal(err)
	}
	if err := appendToJobLog(path, []byte("x")); !errors.Is(err, fileutil.ErrUntrustedLink) {
		t.Error(err)
	}
	if text, err := os.ReadFile(victim); err != nil || string(text) != "precious" {
		t.Errorf("link target = %q, %v, want it unchanged", text, err)
	}
}

func TestJobLogIsWorldReadable(t *testing.T) {
	old := unix.Umask(0o022)
	defer unix.Umask(old)
	path := filepath.Join(t.TempDir(), "logs", "j.log")
	if err := appendToJobLog(path, []byte("x")); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o644 {
		t.Errorf("mode = %v, %v, want 0644", info.Mode(), err)
	}
}

func TestJobLogRotatesWhenFull(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j.log")
	for _, first := range []string{"one", "two"} {
		err := errors.Join(
			os.WriteFile(path, []byte(first), 0o600),
			os.Truncate(path, maxJobLogSize),
			appendToJobLog(path, []byte("next")),
		)
		if err != nil {
			t.Fatal(err)
		}
		if current, err := os.ReadFile(path); err != nil || string(current) != "next" {
			t.Errorf("the current log has %d bytes, %v, want only the new record", len(current), err)
		}
		old, err := os.Open(path + rotatedLogSuffix)
		if err != nil {
			t.Fatal(err)
		}
		prefix := make([]byte, 3)
		if _, err := old.Read(prefix); err != nil || string(prefix) != first {
			t.Errorf("the rotated log starts with %q, %v, want the previous log", prefix, err)
		}
		old.Close()
	}
}

// Another wrapper may have renamed the full log without having created the new one yet.
func TestRotateJobLogAcceptsLogThatWasJustRotated(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j.log")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := os.Rename(path, path+rotatedLogSuffix); err != nil {
		t.Fatal(err)
	}
	if err := rotateJobLog(f, path); err != nil {
		t.Errorf("rotateJobLog = %v, want nil", err)
	}
}
