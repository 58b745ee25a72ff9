package plain

import (
	"slices"
	"strings"
)

// runsSubcommands lists the subcommands of "spctl runs". A job with one of these names would be mistaken for the
// subcommand.
var runsSubcommands = []string{"show", "machines"}

// SpctlCommand returns the shell command "spctl COMMAND NAME OPTIONS", for use in hints. It quotes the arguments where
// the shell needs it. A name that spctl would mistake for an option or a subcommand goes at the end, after "--".
func SpctlCommand(command, name string, options ...string) string {
	args := append([]string{name}, options...)
	isSubcommand := command == "runs" && slices.Contains(runsSubcommands, name)
	if strings.HasPrefix(name, "-") || isSubcommand {
		args = slices.Concat(options, []string{"--", name})
	}
	for i, arg := range args {
		args[i] = ShellQuote(arg)
	}
	return "spctl " + command + " " + strings.Join(args, " ")
}
