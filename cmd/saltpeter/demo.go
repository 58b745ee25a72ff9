package main

import (
	"os"

	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo"
)

// showDemo runs three nodes with sample jobs on this host until Ctrl-C.
func showDemo(args []string) int {
	fs := pflag.NewFlagSet("saltpeter demo", pflag.ContinueOnError)
	var o demo.Options
	o.AddFlags(fs)
	fs.Usage = func() {
		show("saltpeter demo runs three nodes with sample jobs on this host until Ctrl-C, and leaves nothing behind.\n"+
			"It needs no Salt: the host simulates three machines.\n\n%s", fs.FlagUsages())
	}
	if code, ok := parse(fs, args); !ok {
		return code
	}
	code, err := demo.Run(o, os.Stdout)
	if err != nil {
		explain(err)
	}
	return code
}
