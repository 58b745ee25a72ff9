// Package programs builds this module's programs for tests. It starts no goroutines.
package programs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// PrebuiltDir returns the directory below root that has the programs with the given build tags. On a machine without
// Go, the environment variable PREBUILT_PROGRAMS names such a root, and Install copies the programs from there.
func PrebuiltDir(root, tags string) string {
	return filepath.Join(root, "tags="+tags)
}

// Install puts the program of a package, such as "cmd/sp_wrapper", into dir, and returns its path. Build flags other
// than tags come from the environment, as they do for the test itself, so that both share the build cache.
func Install(dir, pkg, tags string) (string, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	path := filepath.Join(dir, filepath.Base(pkg))
	// Unlike "go build", "go run" caches the program, so it is linked only once for all packages' tests.
	cmd := exec.Command("go", "run", "-tags", tags, "-exec", "cp", "github.com/syscollective/saltpeter/"+pkg, path)
	if pkg == "cmd/sp_wrapper" {
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // as in a release; cgo changes how it finds users
	}
	if root := os.Getenv("PREBUILT_PROGRAMS"); root != "" {
		cmd = exec.Command("cp", filepath.Join(PrebuiltDir(root, tags), filepath.Base(pkg)), path)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s (tags %q): %w\n%s", pkg, tags, err, out)
	}
	return path, nil
}
