//go:build system

package crash

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
)

// TestMain raises the parallelism regardless of the number of cores, because the clusters spend most of their time
// waiting.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	dir, err := os.MkdirTemp("", "sp-crash.")
	if err != nil {
		panic(err)
	}
	binDir = dir
	code := m.Run()
	if err := os.RemoveAll(dir); err != nil {
		panic(err)
	}
	os.Exit(code)
}

var binDir string // set by TestMain before any test runs

var buildOnce = sync.OnceValues(func() (rig.Binaries, error) { return rig.Build(binDir, "crashpoints") })

// mustBuild returns the binaries with crash points. They are built once for all tests.
func mustBuild(t *testing.T) rig.Binaries {
	t.Helper()
	b, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// newTestDir creates a temporary directory that is kept if the test fails. The paths from t.TempDir are too long for
// Unix sockets.
func newTestDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "sp-crash.")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("data is kept in %s", dir)
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func envSeconds(t *testing.T, name string, fallback int) int {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil || n <= 0 {
		t.Fatalf("%s=%q is not a number of seconds", name, text)
	}
	return n
}

type testLogWriter struct{ t *testing.T }

func (l testLogWriter) Write(b []byte) (int, error) {
	l.t.Log(strings.TrimRight(string(b), "\n"))
	return len(b), nil
}

// sampleTimeouts is timingConfig with more time for a start. That costs nothing, because the sample waits as long for
// its lost machines.
const sampleTimeouts = `  start_window: 45
  silence_to_ping: 2
  ping_timeout: 3
  lost_after: 45
`

// TestSweepSample runs about a minute's worth of cases. "make crashpoints" runs all of them.
func TestSweepSample(t *testing.T) {
	t.Parallel()
	runOnTwoClusters(t, Sample(72))
}

// TestRebootSample kills the leader as it grants a reboot, and as it learns of the boot.
func TestRebootSample(t *testing.T) {
	t.Parallel()
	runOnTwoClusters(t, []Case{
		{"propose.after.StartTarget@down", "kill", 1, false},
		{"propose.before.StartTarget@check", "kill", 1, false},
	})
}

func runOnTwoClusters(t *testing.T, cases []Case) {
	t.Helper()
	sweep := Sweep{
		Dir:         newTestDir(t),
		Cases:       cases,
		Seed:        1,
		ChainLength: (len(cases) + 1) / 2,
		Parallel:    2,
		Timeouts:    sampleTimeouts,
		Log:         testLogWriter{t},
		Bin:         mustBuild(t),
	}
	results, err := sweep.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var table bytes.Buffer
	failed := Report(&table, results, sweep.Seed)
	t.Log("\n" + table.String())
	if failed > 0 {
		t.Errorf("%d cases failed", failed)
	}
}

// The released binaries must neither import nor contain any crash point code.
func TestProductHasNoCrashPoints(t *testing.T) {
	t.Parallel()
	root, err := rig.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	products := []string{"./cmd/saltpeter", "./cmd/sp_wrapper", "./cmd/spctl"}
	for _, pkg := range listDeps(t, root, products...) {
		if strings.Contains(pkg, "/integration/") {
			t.Errorf("the product imports %s", pkg)
		}
	}
	dir := newTestDir(t)
	mustBuild(t)
	if _, err := rig.Build(dir, ""); err != nil {
		t.Fatal(err)
	}
	for name, function := range map[string]string{"saltpeter": "crash/seams.", "sp_wrapper": "crash/wrapperseams."} {
		if binaryContains(t, filepath.Join(dir, name), function) {
			t.Errorf("the release build of %s contains crash points", name)
		}
		if !binaryContains(t, filepath.Join(binDir, name), function) {
			t.Errorf("the tagged build of %s has no crash points; this test looks for the wrong symbol", name)
		}
	}
}

// binaryContains reports whether the binary at path contains the given part of a function name.
func binaryContains(t *testing.T, path, function string) bool {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(b, []byte(function))
}

func listDeps(t *testing.T, root string, packages ...string) []string {
	t.Helper()
	return strings.Fields(mustRun(t, root, append([]string{"go", "list", "-deps"}, packages...)...))
}

func mustRun(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}
