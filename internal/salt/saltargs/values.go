// Package saltargs keeps the values of a job's parameters from changing the meaning of its Salt function. It never runs
// a command, and starts no goroutines.
//
// A shell expands the variables in a job's "function", so salt-call can't tell the job's own words from a value. It
// would take the value "--return" for an option, and "test=False" for a named argument.
package saltargs

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/internal/model"
)

var (
	// namedArgumentPattern matches what Salt reads as NAME=VALUE. The group is the name.
	namedArgumentPattern = regexp.MustCompile(`^([\pL\p{Nl}\p{No}_][\pL\pN_.-]*)=(?:[^=\n].*)?\n?$`)
	nonSpacePattern      = regexp.MustCompile(`[^ \t\n]`)
)

// CheckValues returns an error if a parameter's value adds, removes or changes an option or a named argument in the
// job's function. A parameter's default is the job's own text, and may do that. So may the text that its pattern
// spells out.
func CheckValues(job *model.Job, values map[string]string) error {
	if job.Function == "" || len(values) == 0 {
		return nil
	}
	if compareWithMasked(job, values, func(value, _ string) string { return maskAll(value) }) == nil {
		return nil
	}
	return compareWithMasked(job, values, maskWildcards)
}

// compareWithMasked starts with masked values, and puts in one real value after another. It returns an error for the
// first value that changes the names of the function's options and named arguments.
func compareWithMasked(job *model.Job, values map[string]string, mask func(value, pattern string) string) error {
	words := parseWords(job.Function)
	variables := make(map[string]string)
	maps.Copy(variables, job.Env)
	for name, value := range values {
		if value != job.Env[name] {
			value = mask(value, job.Parameters[name])
		}
		variables[name] = value
	}
	intended := expandedNames(words, variables)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		variables[name] = values[name]
		if !slices.Equal(expandedNames(words, variables), intended) {
			return fmt.Errorf("%s=%q is not allowed: salt-call would take it for an option or a named argument",
				name, values[name])
		}
	}
	return nil
}

// parseWords splits a function into shell words. The configuration has already checked its syntax.
func parseWords(function string) (words []*syntax.Word) {
	for word, err := range syntax.NewParser(syntax.Variant(syntax.LangPOSIX)).WordsSeq(strings.NewReader(function)) {
		if err == nil {
			words = append(words, word)
		}
	}
	return words
}

// expandedNames expands the words, and returns the names of the options and named arguments among them.
//
// Only the machine knows its secrets and its own environment. Such variables may be set or not, so the result has the
// names for both cases.
func expandedNames(words []*syntax.Word, variables map[string]string) (names []string) {
	for _, unknownValue := range []string{"", "1"} {
		config := &expand.Config{
			Env: expand.FuncEnviron(func(name string) string {
				if value, ok := variables[name]; ok || name == "IFS" {
					return value
				}
				return unknownValue
			}),
			// Assume that a command prints the variables that it mentions, as basename does.
			CmdSubst: func(w io.Writer, command *syntax.CmdSubst) error {
				_, err := io.WriteString(w, joinMentionedValues(command, variables))
				return err
			},
		}
		for _, word := range words {
			args, _ := expand.Fields(config, word) // the shell fails too, as for ${NAME:?}
			for _, arg := range args {
				if name := argumentName(arg); name != "" {
					names = append(names, name)
				}
			}
		}
	}
	return names
}

// joinMentionedValues returns the values of the variables that a command expands, joined without a separator.
func joinMentionedValues(command *syntax.CmdSubst, variables map[string]string) (joined string) {
	syntax.Walk(command, func(node syntax.Node) bool {
		if variable, ok := node.(*syntax.ParamExp); ok && variable.Param != nil {
			joined += variables[variable.Param.Value]
		}
		return true
	})
	return joined
}

// argumentName returns the name of the option or named argument that salt-call sees in arg, such as "--return" or
// "test". It returns "" for a positional argument.
func argumentName(arg string) string {
	switch {
	case strings.HasPrefix(arg, "--"):
		name, _, _ := strings.Cut(arg, "=")
		return name
	case len(arg) > 1 && arg[0] == '-':
		return arg[:2]
	}
	if match := namedArgumentPattern.FindStringSubmatch(arg); match != nil {
		return match[1]
	}

	// Salt reads a positional argument as YAML, and then looks for named arguments again.
	var decoded any
	_ = yaml.Unmarshal([]byte(arg), &decoded) // Salt keeps text that isn't YAML
	switch decoded := decoded.(type) {
	case string:
		if match := namedArgumentPattern.FindStringSubmatch(decoded); match != nil {
			return match[1]
		}
	case map[string]any:
		if decoded["__kwarg__"] != nil {
			return strings.Join(slices.Sorted(maps.Keys(decoded)), " ")
		}
	case map[any]any:
		if decoded["__kwarg__"] != nil {
			return arg
		}
	}
	return ""
}
