package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/config"
)

func TestRecoverChangesNodeOnlyWhenConfirmed(t *testing.T) {
	stdin := os.Stdin
	defer func() { os.Stdin = stdin }()
	var err error
	if os.Stdin, err = os.Open(os.DevNull); err != nil { // no terminal to confirm on
		t.Fatal(err)
	}
	defer os.Stdin.Close()

	for _, tt := range []struct {
		flags         string
		wantCode      int
		wantRecovered bool
	}{
		{"", exitFailed, false},
		{"--dry-run", 0, false},
		{"--dry-run --yes", 0, false},
		{"--yes", 0, true},
	} {
		// The node has started before, and has lost its log.
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, "raft", "snapshots"), 0o700); err != nil {
			t.Fatal(err)
		}
		for name, text := range map[string]string{"node.json": `{"node_id": "a", "cluster_id": "c"}`, "node": "{}"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		code := runRecover(append(strings.Fields(tt.flags), "--data-dir", dir, "--node-file", dir+"/node"))

		after, err := member.InspectRecovery(config.Node{DataDir: dir})
		if err != nil || code != tt.wantCode || after.Pending != tt.wantRecovered {
			t.Errorf("recover %s: exit %d, recovered = %v, %v, want %d and %v",
				tt.flags, code, after.Pending, err, tt.wantCode, tt.wantRecovered)
		}
	}
}
