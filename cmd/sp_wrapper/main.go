// Command sp_wrapper runs a job's command on this machine, and reports the output and result to the Saltpeter cluster.
// The implementation, including all goroutines, is in package wrapper.
package main

import (
	"os"

	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/wrapper"
)

// addTestHooks wraps the wrapper's dependencies with hooks that let tests crash the process. It is nil unless the
// binary is built with the crashpoints tag.
var addTestHooks func(wrapper.Dependencies) wrapper.Dependencies

func main() {
	os.Exit(wrapper.Main(os.Args, buildinfo.Version(), wrapper.Streams{Out: os.Stdout, Err: os.Stderr}, addTestHooks))
}
