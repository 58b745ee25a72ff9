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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

// parseExecCommand returns the command to run, given the words after the TARGETS argument of spctl exec. It first
// parses any spctl options in front of the command.
//
// It returns an error if an option could belong to either spctl or the command, because a wrong guess would run the
// wrong command.
func parseExecCommand(cmd *cobra.Command, words []string) ([]string, error) {
	flags := cmd.Flags()
	var err error
	if flags.ArgsLenAtDash() < 0 {
		if words, err = parseLeadingFlags(cmd, words); err != nil {
			return nil, err
		}
	}
	for _, name := range []string{"user", "cwd", "note", "type"} {
		if flags.Lookup(name).Value.String() == "--" {
			return nil, usageErrorf("--%s needs a value before --", name)
		}
	}
	if flag := flags.Lookup("user"); flag.Changed && flag.Value.String() == "" {
		return nil, usageErrorf("--user is empty").WithHint("name a user, or leave it out")
	}
	if i := slices.IndexFunc(words, func(word string) bool { return !utf8.ValidString(word) }); i >= 0 {
		return nil, usageErrorf("%q is not UTF-8", words[i]).WithHint("write such bytes with printf")
	}
	if len(words) == 0 {
		return nil, usageErrorf("TARGETS -- COMMAND is missing").WithHint("usage: %s", cmd.UseLine())
	}
	if flags.ArgsLenAtDash() >= 0 {
		return words, nil
	}
	if slices.Contains(words, "--") {
		return nil, usageErrorf("unexpected %q between TARGETS and --", words[0]).
			WithHint("separate machines with commas, as in web-1,web-2, and quote patterns, as in 'web-*'")
	}
	i := slices.IndexFunc(words, func(word string) bool { return len(word) > 1 && word[0] == '-' })
	if i < 0 {
		return words, nil
	}
	// The quoted command already includes its arguments, so the remaining words are options for spctl.
	if isShellText := strings.ContainsAny(words[0], " \t\n"); isShellText && i == 1 {
		rest, err := parseLeadingFlags(cmd, words[1:])
		if err != nil || len(rest) == 0 {
			return words[:1], err
		}
	}
	return nil, usageErrorf("%q could be an option of spctl or of the command", words[i]).
		WithHint("write: spctl exec TARGETS [OPTIONS] -- COMMAND")
}

// parseLeadingFlags sets the flags at the beginning of words, and returns the remaining words.
func parseLeadingFlags(cmd *cobra.Command, words []string) ([]string, error) {
	if err := cmd.Flags().Parse(words); err != nil {
		return nil, cmd.FlagErrorFunc()(cmd, err)
	}
	if help, _ := cmd.Flags().GetBool("help"); help {
		return nil, pflag.ErrHelp // cobra prints the help
	}
	return cmd.Flags().Args(), nil
}

// matchesKnownMachine reports whether the given name, list or pattern matches a known machine. It returns false if the
// request fails, because starting the run will then fail with a more useful error.
func matchesKnownMachine(ctx context.Context, cl *client.Client, word string) bool {
	if word == "" {
		return false
	}
	kind, names, err := parseExecTargets("", word)
	if err != nil {
		return false
	}
	matched, err := cl.Match(ctx, cmp.Or(kind, "glob"), names)
	return err == nil && slices.ContainsFunc(matched.Value.Machines, func(m api.MatchedMachine) bool { return m.Known })
}

var characterClass = regexp.MustCompile(`\[[^]]*\]`)

// parseExecTargets returns the target type and the targets for spctl exec. typeFlag is the value of --type, and text is
// the TARGETS argument. Without --type, text that contains commas is a list of machines.
func parseExecTargets(typeFlag, text string) (string, []string, error) {
	hasCommas := strings.Contains(characterClass.ReplaceAllString(text, ""), ",") // web-[1,2] is a glob
	if typeFlag == "" && hasCommas {
		if saltpeter.IsPattern(text) || strings.ContainsAny(text, "@:") {
			return "", nil, usageErrorf("a list can contain only machine names: %q", text).
				WithHint("for several patterns, write: --type compound 'web-* or db-*'")
		}
		if strings.HasSuffix(text, ",") {
			return "", nil, usageErrorf("the list %q ends with a comma", text).
				WithHint("write it without spaces: web-1,web-2")
		}
		typeFlag = "list"
	}
	if typeFlag != "list" {
		return typeFlag, []string{text}, nil
	}
	names := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
	return typeFlag, names, nil
}
