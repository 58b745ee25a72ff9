package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// ForEachSaltPython runs a subtest with the oldest and the newest Python on which a supported Salt is shipped. It
// skips the test without the build tag "system".
func ForEachSaltPython(t *testing.T, test func(t *testing.T, python string)) {
	t.Helper()
	RequireSystemTier(t)
	for _, name := range []string{"python3.6", "python3.14"} {
		t.Run(name, func(t *testing.T) {
			cache, _ := os.UserCacheDir()
			python := filepath.Join(cache, "saltpeter", name, "bin", name) // where .ci/needs installs it
			if _, err := os.Stat(python); err != nil {
				python = RequireProgram(t, name)
			}
			// A program in PATH may be a version manager's script, which fails in a command's own environment.
			interpreter, err := exec.Command(python, "-c", "import sys; print(sys.executable, end='')").Output()
			if err != nil {
				t.Fatalf("run %s: %v", python, err)
			}
			test(t, string(interpreter))
		})
	}
}
