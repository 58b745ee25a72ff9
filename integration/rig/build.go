package rig

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Binaries holds the paths of the programs under test, and of the command that the test jobs run.
type Binaries struct{ Node, Wrapper, CLI, TestCommand string }

// Build compiles the programs into dir with the given build tags. All other build flags come from the environment, as
// they do for the test itself, so that both builds share the build cache.
func Build(dir, tags string) (Binaries, error) {
	root, err := ModuleRoot()
	if err != nil {
		return Binaries{}, err
	}
	bin := Binaries{
		Node:        filepath.Join(dir, "saltpeter"),
		Wrapper:     filepath.Join(dir, "sp_wrapper"),
		CLI:         filepath.Join(dir, "spctl"),
		TestCommand: filepath.Join(dir, "testcommand"),
	}
	cmd := exec.Command("go", "build", "-tags", tags, "-o", dir+"/",
		"./cmd/saltpeter", "./cmd/sp_wrapper", "./cmd/spctl", "./integration/rig/testcommand")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return bin, fmt.Errorf("build programs (tags %q): %w\n%s", tags, err, out)
	}
	return bin, nil
}

// ModuleRoot returns the directory that contains go.mod, searching upward from the working directory.
func ModuleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", fmt.Errorf("find module: no go.mod above the working directory")
		}
		dir = parent
	}
}
