package fileutil

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestUserStateDir(t *testing.T) {
	t.Setenv("TMPDIR", "/tmp")
	for _, c := range []struct{ state, home, want string }{
		{"/state", "/home/a", "/state/p"},
		{"state", "/home/a", "/home/a/.local/state/p"},
		{"", "/home/a", "/home/a/.local/state/p"},
		{"", "", fmt.Sprintf("/tmp/p-%d", os.Geteuid())},
	} {
		t.Setenv("XDG_STATE_HOME", c.state)
		t.Setenv("HOME", c.home)
		if got := userStateDir("p"); got != c.want {
			t.Errorf("case %+v: userStateDir = %s, want the case's want field", c, got)
		}
	}
}

func TestMakeStateDir(t *testing.T) {
	ownUID, base := os.Geteuid(), filepath.Join(t.TempDir(), "p")
	if err := makePrivateDir(base, filepath.Join(base, "c", "m"), ownUID); err != nil {
		t.Errorf("makePrivateDir in the user's own directory: %v", err)
	}
	foreignUID := ownUID + 1
	if err := makePrivateDir(base, filepath.Join(base, "new"), foreignUID); err == nil {
		t.Error("another user's directory was accepted")
	}
	link := filepath.Join(t.TempDir(), "p")
	if err := os.Symlink("/", link); err != nil {
		t.Fatal(err)
	}
	if err := makePrivateDir(link, filepath.Join(link, "new"), foreignUID); err == nil {
		t.Error("another user's symlink was followed")
	}
	for _, dir := range []string{filepath.Join(base, "new"), filepath.Join(link, "new")} {
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%s was created despite the error", dir)
		}
	}
	// The owner is not checked for an explicitly configured directory outside base.
	if err := makePrivateDir(base, base+"-2", foreignUID); err != nil {
		t.Errorf("makePrivateDir outside the base directory: %v", err)
	}
}
