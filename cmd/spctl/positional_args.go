package main

import "github.com/spf13/cobra"

// exactArgs returns a cobra validator that requires one positional argument per name. The names appear in error
// messages.
func exactArgs(names ...string) cobra.PositionalArgs { return argsInRange(len(names), names...) }

// minArgs returns a cobra validator that requires at least minCount arguments. The first argument must not be empty.
// argName is what the error message calls the missing argument.
func minArgs(minCount int, argName string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < minCount || args[0] == "" {
			return usageErrorf("%s is missing", argName).WithHint("usage: %s", cmd.UseLine())
		}
		return nil
	}
}

// argsInRange returns a cobra validator that accepts from minCount to len(names) arguments, none of which may be empty.
// Error messages refer to the arguments by the given names.
func argsInRange(minCount int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < minCount:
			return usageErrorf("%s is missing", names[len(args)]).WithHint("usage: %s", cmd.UseLine())
		case len(args) > len(names):
			return usageErrorf("unexpected argument %q", args[len(names)]).WithHint("usage: %s", cmd.UseLine())
		}
		for i, arg := range args {
			if arg == "" {
				return usageErrorf("%s is empty", names[i]).WithHint("usage: %s", cmd.UseLine())
			}
		}
		return nil
	}
}

// rejectUnknownCommand is the argument validator for a command that only takes subcommands. It rejects any argument and
// suggests similar command names.
func rejectUnknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	err := usageErrorf("unknown command %q for %s", args[0], cmd.CommandPath())
	return err.WithHint("%s", didYouMean(suggestCommands(cmd, args[0]), "see: "+cmd.CommandPath()+" --help"))
}

func subcommandNames(cmd *cobra.Command) (names []string) {
	for _, sub := range cmd.Commands() {
		names = append(names, sub.Name())
	}
	return names
}
