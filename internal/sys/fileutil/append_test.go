package fileutil

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// otherUID is the ID of a user other than root.
const otherUID = 65534

// A user who can write to a log directory must not be able to redirect the log writer to another file.
func TestOpenAppendRejectsUntrustedLinks(t *testing.T) {
	testenv.RequireRoot(t)
	dir := t.TempDir()
	victim := filepath.Join(dir, "victim")
	for name, test := range map[string]struct {
		mode         os.FileMode
		owner        int
		hardLink     bool
		wantFollowed bool
	}{
		"a link of another user":                         {0o755, otherUID, false, false},
		"root's link, which others could have put there": {0o777, 0, false, false},
		"root's link in a directory like /tmp":           {0o777 | os.ModeSticky, 0, false, true},
		"another's link in a directory like /tmp":        {0o777 | os.ModeSticky, otherUID, false, false},
		"root's link in root's directory":                {0o755, 0, false, true},
		"a second name of the file":                      {0o755, 0, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			logs, err := os.MkdirTemp(dir, "logs")
			if err != nil {
				t.Fatal(err)
			}
			path, link := filepath.Join(logs, "j.log"), os.Symlink
			if test.hardLink {
				link = os.Link
			}
			err = errors.Join(os.Chmod(logs, test.mode), os.WriteFile(victim, []byte("precious\n"), 0o600),
				link(victim, path), os.Lchown(path, test.owner, test.owner))
			if err != nil {
				t.Fatal(err)
			}
			f, _, err := OpenAppend(path, os.O_CREATE)
			if err == nil {
				_, err = f.WriteString("record\n")
				err = errors.Join(err, f.Close())
			}
			if (err == nil) != test.wantFollowed { // the kernel itself may reject some links
				t.Error(err)
			}
			if text, err := os.ReadFile(victim); err != nil || string(text) != "precious\n" != test.wantFollowed {
				t.Errorf("link target = %q, %v, want it modified only if the link is trusted", text, err)
			}
			if err := os.Remove(victim); err != nil {
				t.Fatal(err)
			}
		})
	}
}
