// Command sp_wrapper runs the commands of a launch on this machine, and reports their output and results to the
// cluster. Package wrapper implements it, and owns all its goroutines.
package main

import (
	"os"

	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/wrapper"
)

// compose adds test hooks that can crash the wrapper. It is set only in builds with the crashpoints tag.
var compose func(wrapper.Dependencies) wrapper.Dependencies

func main() {
	os.Exit(wrapper.Main(os.Args, buildinfo.Version(), wrapper.Streams{Out: os.Stdout, Err: os.Stderr}, compose))
}
