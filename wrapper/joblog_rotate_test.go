package wrapper

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

func TestJobLogRejectsHardLink(t *testing.T) {
	dir := t.TempDir()
	victim, path := filepath.Join(dir, "victim"), filepath.Join(dir, "j.log")
	if err := errors.Join(os.WriteFile(victim, []byte("precious"), 0o600), os.Link(victim, path)); err != nil {
		t.Fatal(err)
	}
	if err := appendToJobLog(path, logEntry{text: []byte("x")}); !errors.Is(err, fileutil.ErrUntrustedLink) {
		t.Error(err)
	}
	if text, err := os.ReadFile(victim); err != nil || string(text) != "precious" {
		t.Errorf("link target = %q, %v, want it unchanged", text, err)
	}
}

func TestJobLogWithOutputIsPrivate(t *testing.T) {
	defer unix.Umask(unix.Umask(0))
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/old.log", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name     string
		isOutput bool
		want     os.FileMode
	}{{"new.log", false, 0o640}, {"old.log", false, 0o644}, {"old.log", true, 0o640}} {
		path := filepath.Join(dir, step.name)
		if err := appendToJobLog(path, logEntry{text: []byte("x"), isOutput: step.isOutput}); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != step.want {
			t.Errorf("%+v: mode = %v, %v", step, info.Mode(), err)
		}
	}
}

func TestJobLogRotatesWhenFull(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j.log")
	for _, first := range []string{"one", "two"} {
		err := errors.Join(
			os.WriteFile(path, []byte(first), 0o600),
			os.Truncate(path, maxJobLogSize),
			appendToJobLog(path, logEntry{text: []byte("next")}),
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
