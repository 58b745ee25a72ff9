// Package guest has the tests that run in the virtual machine of "make test-kernel". They need the build tag "kernel".
//
// The tests start the node from the package's unit, with "launcher: local". They check only what commands and the
// kernel did, and import nothing from the product, so they also run against the programs of another commit.
//
// The tests stop services, exhaust the memory and reboot, so they refuse to run on any other machine.
package guest

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

const (
	// Mark is a word that only the rig puts on the kernel's command line. The script "boot" checks it too.
	Mark = "saltpeter.kernel-rig"
	// OldWrapperCommit is a commit whose waiting wrapper passes its own OOM score on to its successor.
	OldWrapperCommit = "3ee0a09"
)

// checkMark returns an error unless the kernel's command line, which it reads from path, has the word Mark.
func checkMark(path string) error {
	commandLine, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if !slices.Contains(strings.Fields(string(commandLine)), Mark) {
		return fmt.Errorf("%s lacks %s, so this isn't the guest of make test-kernel", path, Mark)
	}
	return nil
}
