package saltargs

import (
	"regexp"
	resyntax "regexp/syntax"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// RequiredVariables returns the variables that a function expands without a fallback such as ${NAME:-text}. It leaves
// out those inside $(…), where a script may define its own.
func RequiredVariables(function string) (names []string) {
	for _, word := range parseWords(function) {
		syntax.Walk(word, func(node syntax.Node) bool {
			if variable, ok := node.(*syntax.ParamExp); ok && variable.Param != nil && variable.Exp == nil {
				names = append(names, variable.Param.Value)
			}
			_, isCommand := node.(*syntax.CmdSubst)
			return !isCommand
		})
	}
	return names
}

// yamlTokenPattern matches a variable, an escaped double quote or backslash, or a quote.
var yamlTokenPattern = regexp.MustCompile(`\$\w+|\\["\\]|['"]`)

// FindYAMLEscape looks for a parameter whose pattern admits a character that ends the YAML text around it, such as the
// quote in pillar={version: '$VERSION'}. A value could then add keys. word is one argument without its shell quotes,
// and patterns holds the job's parameters. The name is "" if there is no such parameter.
func FindYAMLEscape(word string, patterns map[string]string) (name string, char rune) {
	if match := namedArgumentPattern.FindStringSubmatch(word); match != nil {
		word = word[len(match[1])+len("="):]
	}
	if strings.IndexAny(word, `{['"`) != 0 {
		return "", 0 // plain text, in which quotes and brackets mean nothing
	}

	quote := "" // the open quote, if any
	for _, token := range yamlTokenPattern.FindAllString(word, -1) {
		switch {
		case token == quote:
			quote = ""
		case quote == "" && (token == `'` || token == `"`):
			quote = token
		case token[0] == '$':
			endings := map[string]string{`'`: `'`, `"`: `"\`, "": `,}]`}[quote]
			pattern, err := resyntax.Parse(patterns[token[1:]], resyntax.Perl)
			for _, ending := range endings {
				if err == nil && admits(pattern, ending) {
					return token[1:], ending
				}
			}
		}
	}
	return "", 0
}

// admits reports whether some part of a regular expression matches char, which must be punctuation.
func admits(pattern *resyntax.Regexp, char rune) bool {
	switch pattern.Op {
	case resyntax.OpAnyChar, resyntax.OpAnyCharNotNL:
		return true
	case resyntax.OpLiteral:
		return slices.Contains(pattern.Rune, char)
	case resyntax.OpCharClass:
		for bounds := range slices.Chunk(pattern.Rune, 2) {
			if bounds[0] <= char && char <= bounds[1] {
				return true
			}
		}
		return false
	default:
		return slices.ContainsFunc(pattern.Sub, func(sub *resyntax.Regexp) bool { return admits(sub, char) })
	}
}
