package rig

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter/internal/test/programs"
)

// Binaries holds the paths of the programs under test, and of the command that the test jobs run.
type Binaries struct{ Node, Wrapper, CLI, TestCommand string }

// Build compiles the programs into dir. The build tags apply to the node and the wrapper.
func Build(dir, tags string) (bin Binaries, err error) {
	for _, program := range []struct {
		pkg, tags string
		path      *string
	}{
		{"cmd/saltpeter", tags, &bin.Node},
		{"cmd/sp_wrapper", tags, &bin.Wrapper},
		{"cmd/spctl", "", &bin.CLI},
		{"integration/rig/testcommand", "", &bin.TestCommand},
	} {
		if *program.path, err = programs.Install(dir, program.pkg, program.tags); err != nil {
			return bin, err
		}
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
