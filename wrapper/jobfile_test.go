package wrapper

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/fileutil"
)

func TestAJobLogIsNoOtherFile(t *testing.T) {
	dir := t.TempDir()
	victim, path := filepath.Join(dir, "victim"), filepath.Join(dir, "j.log")
	if err := errors.Join(os.WriteFile(victim, []byte("precious"), 0o600), os.Link(victim, path)); err != nil {
		t.Fatal(err)
	}
	if err := appendFile(path, []byte("x")); !errors.Is(err, fileutil.ErrUntrustedLink) {
		t.Error(err)
	}
	if text, err := os.ReadFile(victim); err != nil || string(text) != "precious" {
		t.Errorf("the file is %q, %v", text, err)
	}
}

func TestAJobLogIsReadableAsBefore(t *testing.T) {
	old := unix.Umask(0o022)
	defer unix.Umask(old)
	path := filepath.Join(t.TempDir(), "logs", "j.log")
	if err := appendFile(path, []byte("x")); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o644 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
}

func TestAJobLogDoesNotGrowForEver(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j.log")
	for _, first := range []string{"one", "two"} {
		if err := errors.Join(os.WriteFile(path, []byte(first), 0o600), os.Truncate(path, maxJobLog), appendFile(path, []byte("next"))); err != nil {
			t.Fatal(err)
		}
		if now, err := os.ReadFile(path); err != nil || string(now) != "next" {
			t.Errorf("%d bytes, %v", len(now), err)
		}
		old, err := os.Open(path + olderLog)
		if err != nil {
			t.Fatal(err)
		}
		begin := make([]byte, 3)
		if _, err := old.Read(begin); err != nil || string(begin) != first {
			t.Errorf("moved aside is %q, %v", begin, err)
		}
		old.Close()
	}
}
