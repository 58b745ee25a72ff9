package spawn

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// An OOM kill of one process must not stop the rest of the command. If systemd is too old for OOMPolicy, the unit must
// be created without it.
func TestStartUnitSetsOOMPolicy(t *testing.T) {
	const common = "Description s Saltpeter command PIDs au 1 7 After as 1 network.target " +
		"CollectMode s inactive-or-failed"
	const withPolicy = " 5 " + common + " OOMPolicy s continue 0"
	const withoutPolicy = " 4 " + common + " 0"
	for name, tt := range map[string]struct {
		busctl string
		want   []string
	}{
		"new": {"", []string{withPolicy}},
		"old": {`case "$*" in *OOMPolicy*) echo "unknown property" >&2; exit 1;; esac`,
			[]string{withPolicy, withoutPolicy}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			calls := filepath.Join(dir, "calls")
			script := "#!/bin/sh\necho \"$*\" >> " + calls + "\n" + tt.busctl + "\n"
			if err := os.WriteFile(filepath.Join(dir, "busctl"), []byte(script), 0o700); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
			if out, err := startSystemdScope(t.Context(), "x.scope", "7"); err != nil {
				t.Fatalf("startSystemdScope failed: %v: %s", err, out)
			}
			text, err := os.ReadFile(calls)
			if err != nil {
				t.Fatal(err)
			}
			got := strings.Split(strings.TrimSpace(string(text)), "\n")
			for i, want := range tt.want {
				if len(got) != len(tt.want) || !strings.HasSuffix(got[i], " x.scope fail"+want) {
					t.Fatalf("calls = %q, want suffixes %q", got, tt.want)
				}
			}
		})
	}
}
