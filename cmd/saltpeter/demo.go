package main

import (
	"os"

	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo"
	"github.com/syscollective/saltpeter/internal/text/flaghelp"
)

// runDemo implements "saltpeter demo", which runs three nodes with sample jobs on this host until Ctrl-C. It returns
// the exit code.
func runDemo(args []string) int {
	fs := pflag.NewFlagSet("saltpeter demo", pflag.ContinueOnError)
	var opts demo.Options
	opts.AddFlags(fs)
	fs.Usage = func() {
		printStdout(
			"saltpeter demo runs three nodes with sample jobs and a week of sample history, until Ctrl-C.\n"+
				"It needs no Salt, because this host simulates the machines, and it leaves nothing behind.\n\n%s",
			flaghelp.Format(fs))
	}
	if code, ok := parseFlags(fs, args); !ok {
		return code
	}
	opts.AvoidTakenPorts(fs.Changed)
	code, err := demo.Run(opts, os.Stdout)
	if err != nil {
		printError(err)
	}
	return code
}

// runDemoHelper runs one of the demo's helper programs, such as kill-leader, and returns the exit code. Each helper is
// a link to this executable, and the name in os.Args[0] selects the program.
func runDemoHelper() int {
	code, err := demo.RunHelperProgram(os.Args, os.Stdout)
	if err != nil {
		printError(err)
	}
	return code
}
