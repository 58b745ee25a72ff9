// Package match evaluates Salt target expressions against simulated machines, without using Salt. [Machines] is the
// entry point. The package starts no goroutines.
package match

import (
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// TargetTypes lists the types of Salt target expressions that this package can evaluate.
var TargetTypes = []string{"glob", "list", "pcre"}

// Machines returns the machines that a target expression selects. It follows Salt's rules for each targetType:
//   - "glob" selects the simulated machines whose whole ID matches.
//   - "pcre" (a regular expression) selects the simulated machines whose ID starts with a match.
//   - "list" selects all the machines that it names, simulated or not.
//
// To only validate an expression, pass nil for simulatedMachines: the error does not depend on them.
func Machines(simulatedMachines []string, targetType string, targets []string) ([]string, error) {
	expr := strings.Join(targets, ",")
	switch targetType {
	case "list":
		return parseList(expr), nil
	case "glob", "":
		if !strings.ContainsAny(expr, "*?[") { // most globs name a single machine
			if slices.Contains(simulatedMachines, expr) {
				return []string{expr}, nil
			}
			return nil, nil
		}
		return filterMachinesByRegexp(simulatedMachines, targetType, expr, globToRegexp(expr)+`$`)
	case "pcre":
		return filterMachinesByRegexp(simulatedMachines, targetType, expr, expr)
	default:
		return nil, model.Errorf(model.CodeInvalid,
			"the local launcher can't match target_type %s", targetType).
			WithHint("it supports %s; other types need Salt", strings.Join(TargetTypes, ", "))
	}
}

// parseList returns the names in a comma-separated list, sorted and without duplicates.
func parseList(expr string) []string {
	var names []string
	for name := range strings.SplitSeq(expr, ",") {
		name = strings.TrimSpace(name)
		if name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// filterMachinesByRegexp returns the machines whose ID matches the given regular expression. The match must begin at
// the start of the ID. The targetType and expr arguments are used only in the error message.
func filterMachinesByRegexp(machines []string, targetType, expr, pattern string) ([]string, error) {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "the local launcher can't read %q as %s: %w",
			expr, targetType, err)
	}
	lacksMatchAtStart := func(machine string) bool {
		position := re.FindStringIndex(machine)
		return position == nil || position[0] > 0
	}
	return slices.DeleteFunc(slices.Clone(machines), lacksMatchAtStart), nil
}

// globToRegexp converts a glob in the syntax of Python's fnmatch to a regular expression. The wildcards * and ? also
// match slashes, and [!…] is a negated class. An unclosed bracket is a literal.
func globToRegexp(glob string) string {
	var b strings.Builder
	for rest := glob; rest != ""; {
		var translated string
		length := 1 // number of bytes of the glob that were translated
		switch rest[0] {
		case '*':
			translated = `(?s:.*)`
		case '?':
			translated = `(?s:.)`
		case '[':
			translated, length = translateCharClass(rest)
		default:
			translated = regexp.QuoteMeta(rest[:1]) // copies a multi-byte character byte by byte
		}
		b.WriteString(translated)
		rest = rest[length:]
	}
	return b.String()
}

// translateCharClass converts the glob character class at the start of s, such as [!a-z], to regexp syntax. It also
// returns the length of the class in s.
func translateCharClass(s string) (class string, length int) {
	opening := "["
	if strings.HasPrefix(s, "[!") {
		opening = "[^"
	}
	bodyStart := len(opening) // the opening has the same length in the glob

	// Find the closing bracket. Skip the first character of the body, because a ] there is a literal.
	searchStart := min(bodyStart+1, len(s))
	distance := strings.IndexByte(s[searchStart:], ']')
	if distance < 0 {
		return `\[`, 1 // an unclosed bracket is a literal
	}
	bodyEnd := searchStart + distance

	body := strings.NewReplacer(`\`, `\\`, `[`, `\[`, `]`, `\]`, `^`, `\^`).Replace(s[bodyStart:bodyEnd])
	return opening + body + "]", bodyEnd + 1
}
