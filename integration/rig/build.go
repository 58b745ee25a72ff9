package rig

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Binaries are the programs under test and the jobs' helper.
type Binaries struct{ Node, Wrapper, CLI, TestCommand string }

// Build compiles the programs into dir with the given build tags. Other flags come from the environment, as for the
// test itself, so that both share their compiled packages.
func Build(dir, tags string) (Binaries, error) {
	root, err := ModuleRoot()
	if err != nil {
		return Binaries{}, err
	}
	b := Binaries{filepath.Join(dir, "saltpeter"), filepath.Join(dir, "sp_wrapper"), filepath.Join(dir, "spctl"), filepath.Join(dir, "testcommand")}
	cmd := exec.Command("go", "build", "-tags", tags, "-o", dir+"/",
		"./cmd/saltpeter", "./cmd/sp_wrapper", "./cmd/spctl", "./integration/rig/testcommand")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return b, fmt.Errorf("build programs (tags %q): %w\n%s", tags, err, out)
	}
	return b, nil
}

// ModuleRoot finds the directory of go.mod, from the working directory upwards.
func ModuleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		up := filepath.Dir(dir)
		if up == dir {
			return "", fmt.Errorf("find module: no go.mod above the working directory")
		}
		dir = up
	}
}
