package main

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
)

// The command line of spctl exec mixes spctl's options with those of the command to run. All of these are accepted:
//
//	spctl exec --user www 'web-*' -- df -h
//	spctl exec 'web-*' --user www -- df -h
//	spctl exec 'web-*' 'df -h' --user www
//
// Scripts for earlier versions may use these forms, which are accepted with a warning:
//
//	spctl exec 'web-*' uptime --user www
//	spctl exec 'web-*' df -- -h
//
// "spctl exec 'web-*' df -h" and "spctl exec 'web-*' echo -q text" are rejected, because the option is more likely
// meant for the command.

// parseExecCommand returns the command to run, given the words after the TARGETS argument of spctl exec. If the words
// include options of spctl, it sets them on cmd.
func (c *cli) parseExecCommand(cmd *cobra.Command, words []string) ([]string, error) {
	// Cobra has parsed only the options before TARGETS. More can follow, unless it has already passed a "--".
	if !sawDoubleDash(cmd) {
		var err error
		if words, err = parseLeadingFlags(cmd, words); err != nil {
			return nil, err
		}
	}
	if err := checkExecFlagValues(cmd.Flags()); err != nil {
		return nil, err
	}

	for _, word := range words {
		if !utf8.ValidString(word) {
			return nil, usageErrorf("%q is not UTF-8", word).WithHint("write such bytes with printf")
		}
	}
	if len(words) == 0 {
		return nil, usageErrorf("TARGETS -- COMMAND is missing").WithHint("usage: %s", cmd.UseLine())
	}

	if sawDoubleDash(cmd) { // parseLeadingFlags may have passed one in the meantime
		return words, nil
	}
	return c.parseCommandWithoutDoubleDash(cmd, words)
}

// parseCommandWithoutDoubleDash extracts the command to execute from the given arguments, when the user did not put
// "--" before the command. If the arguments are ambiguous, it returns an error rather than risk running the wrong
// command.
func (c *cli) parseCommandWithoutDoubleDash(cmd *cobra.Command, words []string) ([]string, error) {
	isOption := func(word string) bool { return len(word) > 1 && word[0] == '-' }
	firstOption := slices.IndexFunc(words, isOption)
	if firstOption < 0 {
		return words, nil
	}

	// The words after "--" continue the command only if they begin with an option, which can't name a program.
	dash := slices.Index(words, "--")
	var afterDash []string
	if dash >= 0 {
		words, afterDash = words[:dash], words[dash+1:]
		if slices.IndexFunc(afterDash, isOption) != 0 {
			return nil, usageErrorf("unexpected %q between TARGETS and --", words[0]).
				WithHint("separate machines with commas, as in web-1,web-2, and quote patterns, as in 'web-*'")
		}
	}
	command := slices.Concat(words[:firstOption], afterDash)
	rest, err := parseLeadingFlags(cmd, words[firstOption:])

	// A quoted command such as 'df -h' already includes its arguments, so the options after it are for spctl.
	isQuotedCommand := len(command) == 1 && strings.ContainsAny(command[0], " \t\n")
	if isQuotedCommand && len(rest) == 0 {
		return command, err
	}
	const hint = "write: spctl exec TARGETS [OPTIONS] -- COMMAND"
	if err != nil || len(rest) > 0 {
		return nil, usageErrorf("%q could be an option of spctl or of the command", words[firstOption]).WithHint(hint)
	}
	c.stderr("! the command is %s, and the other options are spctl's; %s\n", term.Printable(shellCommand(command)),
		hint)
	return command, nil
}

// sawDoubleDash reports whether the flag parser of cmd has passed a "--", which ends the options.
func sawDoubleDash(cmd *cobra.Command) bool {
	return cmd.Flags().ArgsLenAtDash() >= 0
}

// checkExecFlagValues returns an error if the user left out a flag's value, as in "--user -- uptime".
func checkExecFlagValues(flags *pflag.FlagSet) error {
	for _, name := range []string{"user", "cwd", "note", "type"} {
		if flags.Lookup(name).Value.String() == "--" {
			return usageErrorf("--%s needs a value before --", name)
		}
	}
	user := flags.Lookup("user")
	if user.Changed && user.Value.String() == "" {
		return usageErrorf("--user is empty").WithHint("name a user, or leave it out")
	}
	return nil
}

// parseLeadingFlags parses the options at the beginning of words into cmd's flags, and returns the remaining words.
func parseLeadingFlags(cmd *cobra.Command, words []string) ([]string, error) {
	if err := cmd.Flags().Parse(words); err != nil {
		return nil, cmd.FlagErrorFunc()(cmd, err)
	}
	if help, _ := cmd.Flags().GetBool("help"); help {
		return nil, pflag.ErrHelp // cobra prints the help
	}
	return cmd.Flags().Args(), nil
}

// matchesKnownMachine reports whether word matches a machine that the node knows. word can be a name, a list of names
// or a pattern. It returns false if the request fails.
func matchesKnownMachine(ctx context.Context, cl *client.Client, word string) bool {
	if word == "" {
		return false
	}
	kind, names, err := parseExecTargets("", word)
	if err != nil {
		return false
	}
	matched, err := cl.Match(ctx, cmp.Or(kind, "glob"), names)
	if err != nil {
		return false // the request that starts the run will fail with a more useful error
	}
	return slices.ContainsFunc(matched.Value.Machines, func(m api.MatchedMachine) bool { return m.Known })
}

// characterClass matches a part of a glob that is in brackets, such as [1,2].
var characterClass = regexp.MustCompile(`\[[^]]*\]`)

// parseExecTargets returns the target type and the targets for spctl exec. typeFlag is the value of --type, and text is
// the TARGETS argument. Without --type, text that contains commas is a list of machines.
func parseExecTargets(typeFlag, text string) (targetType string, targets []string, err error) {
	hasCommas := strings.Contains(characterClass.ReplaceAllString(text, ""), ",") // web-[1,2] is a glob
	targetType = typeFlag
	if targetType == "" && hasCommas {
		if model.IsPattern(text) || strings.ContainsAny(text, "@:") {
			return "", nil, usageErrorf("a list can contain only machine names: %q", text).
				WithHint("for several patterns, write: --type compound 'web-* or db-*'")
		}
		if strings.HasSuffix(text, ",") {
			return "", nil, usageErrorf("the list %q ends with a comma", text).
				WithHint("write it without spaces: web-1,web-2")
		}
		targetType = "list"
	}

	if targetType != "list" {
		return targetType, []string{text}, nil
	}
	names := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
	return targetType, names, nil
}
