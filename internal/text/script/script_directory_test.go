package script

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestFileWrittenBesideScriptIsKeptAndFailsCommand(t *testing.T) {
	const command = "#!/bin/sh\ncd \"$(dirname \"$0\")\"; echo rows > backup.sql; pwd"

	out, err := exec.Command("/bin/sh", "-c", CommandLine(command, nil)).Output()

	backup := filepath.Join(strings.TrimSpace(string(out)), "backup.sql")
	if removeErr := os.Remove(backup); removeErr != nil {
		t.Fatalf("the script's file is gone: %v", removeErr)
	}
	if removeErr := os.Remove(filepath.Dir(backup)); removeErr != nil || err == nil {
		t.Errorf("the command ended with %v, want a failure; removing its directory: %v", err, removeErr)
	}
}
