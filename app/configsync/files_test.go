package configsync

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/syscollective/saltpeter/config"
)

// startWithFiles writes the files, opens them as a starting node would, and returns the address on which the node
// listens for wrappers. Passing no files simulates a directory that is not mounted.
func startWithFiles(t *testing.T, dir string, files map[string]string) string {
	t.Helper()
	if err := os.RemoveAll(filepath.Join(dir, "config")); err != nil {
		t.Fatal(err)
	}
	if len(files) > 0 {
		if err := os.Mkdir(filepath.Join(dir, "config"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, "config", name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	n := &config.Node{ConfigDir: filepath.Join(dir, "config"), DataDir: dir, NodePort: 1, GossipPort: 2}
	return config.ListenAddresses(*n, Open(n, true, slog.New(slog.DiscardHandler), nil).StartSettings()).Wrapper
}

// A node that starts with broken files keeps its previous ports, so that the wrappers of running commands can
// reconnect.
func TestOpenKeepsPortsWithBrokenFiles(t *testing.T) {
	dir := t.TempDir()
	good := map[string]string{
		"a.yaml": "saltpeter_config: {machines_ws_port: 18889, machines_ws_bind_addr: 127.0.0.1}\n",
	}
	for _, start := range []struct {
		name  string
		files map[string]string
		want  string
	}{
		{"first start, broken", map[string]string{"a.yaml": "saltpeter_config: {machines_ws_port: '18889}\n"},
			"0.0.0.0:8889"},
		{"good files", good, "127.0.0.1:18889"},
		{"an open quote", map[string]string{"a.yaml": "saltpeter_config: {machines_ws_port: '18889}\n"},
			"127.0.0.1:18889"},
		{"a slip elsewhere", map[string]string{
			"a.yaml": "saltpeter_config: {machines_ws_port: 7777}\n", "b.yaml": "j: 1\n",
		}, "127.0.0.1:18889"},
		{"no directory", nil, "127.0.0.1:18889"},
		{"other good files", map[string]string{"a.yaml": "saltpeter_config: {machines_ws_port: 18890}\n"},
			"0.0.0.0:18890"},
		{"no directory again", nil, "0.0.0.0:18890"},
	} {
		if got := startWithFiles(t, dir, start.files); got != start.want {
			t.Errorf("%s: listens on %s, want %s", start.name, got, start.want)
		}
	}
}

// A new installation has no jobs, which is not an error. Losing files that existed before is an error.
func TestProblemsOnFreshInstall(t *testing.T) {
	problem := func(dir string) string {
		n := &config.Node{ConfigDir: filepath.Join(dir, "config"), DataDir: dir, NodePort: 1, GossipPort: 2}
		problems := Open(n, true, slog.New(slog.DiscardHandler), nil).Diagnostics()
		if len(problems) != 1 {
			t.Fatalf("problems = %v, want 1", problems)
		}
		return problems[0].Level + " " + problems[0].Message
	}
	dir := t.TempDir()
	for _, files := range []map[string]string{nil, {"notes.txt": "x"}, {"a.yaml": "saltpeter_config: {}\n"}} {
		startWithFiles(t, dir, files)
		if got := problem(dir); got != "note contains no jobs yet" {
			t.Errorf("%v: problem = %s, want a note that there are no jobs yet", files, got)
		}
	}
	startWithFiles(t, dir, map[string]string{"notes.txt": "x"})
	if got := problem(dir); got != "error contains no *.yaml file" {
		t.Errorf("after deleting the files: problem = %s, want a missing-files error", got)
	}
}
