package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
)

// spctl finds the saltpeter binary in PATH, passes it the directory and the flags, and exits with its exit code.
func TestClusterRecoverRunsNodeBinary(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	n := apitest.New()
	code, _, errs := runSpctl(t.Context(), n, "http://127.0.0.1:1", nil, "cluster", "recover", "/var/lib/sp")
	if code != exitUsage || !strings.Contains(errs, "saltpeter recover --data-dir /var/lib/sp") {
		t.Errorf("without the node binary: exit %d, want a usage error naming the command: %s", code, errs)
	}
	script := "#!/bin/sh\necho \"$@\"\necho oh >&2\nexit 3\n"
	if err := os.WriteFile(filepath.Join(dir, "saltpeter"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	code, out, errs := runSpctl(t.Context(), n, "http://127.0.0.1:1", nil, "cluster", "recover", "/var/lib/sp",
		"--dry-run", "-y")
	if code != 3 || out != "recover --data-dir /var/lib/sp --yes --dry-run\n" || errs != "oh\n" {
		t.Errorf("exit %d, stdout %q, stderr %q; want the node binary's exit code and output", code, out, errs)
	}
	if code, _, _ := runSpctl(t.Context(), n, "http://127.0.0.1:1", nil, "cluster", "recover"); code != exitUsage {
		t.Errorf("without a data directory: exit %d, want exitUsage", code)
	}
}
