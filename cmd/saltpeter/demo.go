package main

import (
	"os"

	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo"
)

// runDemo implements "saltpeter demo", which runs three nodes with sample jobs on this host until Ctrl-C. It returns
// the exit code.
func runDemo(args []string) int {
	fs := pflag.NewFlagSet("saltpeter demo", pflag.ContinueOnError)
	var opts demo.Options
	opts.AddFlags(fs)
	fs.Usage = func() {
		printStdout(
			"saltpeter demo runs three nodes with sample jobs on this host until Ctrl-C, and leaves nothing behind.\n"+
				"It needs no Salt: the host simulates three machines.\n\n%s", fs.FlagUsages())
	}
	if code, ok := parseFlags(fs, args); !ok {
		return code
	}
	code, err := demo.Run(opts, os.Stdout)
	if err != nil {
		printError(err)
	}
	return code
}
