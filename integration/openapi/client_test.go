//go:build system

package openapi

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// jobsFormat takes the path of a file. Job hello runs until that file exists, so that the client has to wait for it.
const jobsFormat = `
hello:
  schedule: never
  targets: m1
  command: 'until [ -e %s ]; do sleep 0.05; done; echo hello'
broken:
  schedule: '0 0 1 1 *'
  targets: '*'
  command: 'echo disk full; exit 1'
`

func TestGeneratedClientStartsJobWaitsAndReadsOutput(t *testing.T) {
	bin := findGeneratorBin(t)
	dir := startNode(t)
	socket := filepath.Join(dir, "n1.sock")
	run := func(program string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), filepath.Join(bin, program), args...)
		// The generator looks for its formatter, ruff, on the PATH.
		cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "PYTHONPATH="+dir, "RUFF_NO_CACHE=true")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return string(out)
	}

	document := filepath.Join(dir, "openapi.json")
	run("python", "testdata/download.py", socket, document)
	out := run("openapi-python-client", "generate", "--fail-on-warning", "--meta", "none",
		"--path", document, "--output-path", filepath.Join(dir, "saltpeter_client"))
	if strings.Contains(strings.ToLower(out), "warning") {
		t.Errorf("the generator warns:\n%s", out)
	}
	if got, want := run("python", "testdata/use_client.py", socket, filepath.Join(dir, "release")),
		"ok: hello\n"; got != want {
		t.Errorf("the client printed %q, want %q", got, want)
	}
}

// findGeneratorBin returns the directory with the programs of the virtual environment that .ci/needs creates.
func findGeneratorBin(t *testing.T) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	must(t, err)
	bin := filepath.Join(cache, "saltpeter", "openapi-python-client", "bin")
	if _, err := os.Stat(filepath.Join(bin, "openapi-python-client")); err != nil {
		testenv.SkipOrFail(t, "openapi-python-client; install it with INSTALL_MISSING=1 .ci/needs system")
	}
	return bin
}

// startNode starts a cluster of one node, and returns its directory.
func startNode(t *testing.T) string {
	t.Helper()
	binaries, err := rig.Build(t.TempDir(), "")
	must(t, err)
	dir, err := os.MkdirTemp("", "sp-openapi.") // t.TempDir's name is too long for Unix sockets
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	cluster, err := rig.NewCluster(dir, binaries, 1, nil, rig.GenerousTimeouts)
	must(t, err)
	t.Cleanup(func() {
		cluster.Kill()
		if t.Failed() {
			t.Log(cluster.LogTails())
		}
	})
	jobs := fmt.Sprintf(jobsFormat, filepath.Join(dir, "release"))
	must(t, os.WriteFile(filepath.Join(dir, "config", "client.yaml"), []byte(jobs), 0o600))
	must(t, cluster.Nodes[0].Start())
	must(t, cluster.WaitHealthy(t.Context()))
	return dir
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
