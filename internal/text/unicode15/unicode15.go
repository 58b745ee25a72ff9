// Package unicode15 quotes and matches text as Go 1.26 does, whose tables are those of Unicode 15. It starts no
// goroutines.
//
// The state machine stores the results, and its nodes may be built with different versions of Go. So characters that
// later versions of Unicode have added count as unassigned. Two things still depend on the node's version of Go: the
// few letters whose case or category has changed since then, and the names of scripts that a pattern may use.
package unicode15

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/rangetable"
)

var assigned = rangetable.Assigned("15.0.0")

func isUnassigned(r rune) bool { return !unicode.Is(assigned, r) }

// Quote is like [strconv.Quote].
func Quote(text string) string {
	var b strings.Builder
	for _, r := range strconv.Quote(text) {
		if isUnassigned(r) {
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// escapePattern finds the escapes of a regular expression. Its group is a Unicode class, such as \pL or \P{Greek}.
var escapePattern = regexp.MustCompile(`(?s)(\\[pP](?:\{.*?\}|.))|\\Q.*?(?:\\E|$)|\\.`)

// Matches reports whether pattern is a valid regular expression that matches text.
func Matches(pattern, text string) bool {
	re, err := regexp.Compile(pattern)
	if err == nil && strings.ContainsFunc(text, isUnassigned) {
		re, err = regexp.Compile(expandClasses(pattern, text))
	}
	return err == nil && re.MatchString(text)
}

// expandClasses replaces each Unicode class in a valid pattern with a list of its members that can match text.
func expandClasses(pattern, text string) string {
	candidates := []rune(text + strings.ToUpper(text) + strings.ToLower(text)) // the pattern may ignore case
	slices.Sort(candidates)
	candidates = slices.Compact(candidates)

	for _, at := range slices.Backward(escapePattern.FindAllStringSubmatchIndex(pattern, -1)) {
		start, end := at[2], at[3]
		if start < 0 {
			continue // another escape
		}
		members := listMembers(regexp.MustCompile(pattern[start:end]), candidates)
		if !endsInsideBrackets(pattern[:start]) {
			members = "[" + members + "]"
		}
		pattern = pattern[:start] + members + pattern[end:]
	}
	return pattern
}

// listMembers returns the candidates that are in class. Each is written as a range, so that a "-" after the list
// stays a plain character.
func listMembers(class *regexp.Regexp, candidates []rune) string {
	var b strings.Builder
	b.WriteString(`\x{d800}-\x{d800}`) // a list can't be empty, and no text has a surrogate
	includesUnassigned := class.MatchString(string(unicode.MaxRune))
	for _, r := range candidates {
		isMember := includesUnassigned
		if !isUnassigned(r) {
			isMember = class.MatchString(string(r))
		}
		if isMember {
			fmt.Fprintf(&b, `\x{%x}-\x{%[1]x}`, r)
		}
	}
	return b.String()
}

func endsInsideBrackets(prefix string) bool {
	_, err := syntax.Parse(prefix, syntax.Perl)
	syntaxErr, ok := errors.AsType[*syntax.Error](err)
	return ok && syntaxErr.Code == syntax.ErrMissingBracket
}
