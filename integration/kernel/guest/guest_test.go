package guest

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCheckMarkAcceptsOnlyTheRig(t *testing.T) {
	for _, test := range []struct {
		name, commandLine string
		wantAccepted      bool
	}{
		{"the rig", "root=/dev/vda quiet " + Mark + "\n", true},
		{"another virtual machine", "root=/dev/vda console=ttyS0 quiet\n", false},
		{"part of a word", "root=/dev/vda " + Mark + "=0 x=" + Mark + "\n", false},
		{"empty", "", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "cmdline")
			if err := os.WriteFile(path, []byte(test.commandLine), 0o600); err != nil {
				t.Fatal(err)
			}

			err := checkMark(path)

			if accepted := err == nil; accepted != test.wantAccepted {
				t.Errorf("checkMark = %v, want accepted = %t", err, test.wantAccepted)
			}
		})
	}
}

func TestCheckMarkRefusesWithoutCommandLine(t *testing.T) {
	if checkMark(filepath.Join(t.TempDir(), "missing")) == nil {
		t.Error("checkMark accepted a file that doesn't exist")
	}
}
