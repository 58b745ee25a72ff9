package config

import (
	"fmt"

	"github.com/spf13/pflag"
)

// NodeFromArgs returns the node settings for a command line, ignoring environment variables. It is meant for programs
// that embed a node. If the settings have problems, it returns the first error and ignores any warnings.
func NodeFromArgs(args ...string) (Node, error) {
	fs := pflag.NewFlagSet("saltpeter", pflag.ContinueOnError)
	AddFlags(fs)
	if err := fs.Parse(args); err != nil {
		return Node{}, err
	}

	n, problems := ReadNode(fs, nil)
	for _, p := range problems {
		if p.Level == LevelError {
			return n, fmt.Errorf("read own settings: %s", p.String())
		}
	}
	return n, nil
}
