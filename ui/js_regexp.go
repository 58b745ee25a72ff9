package ui

import (
	"fmt"
	"regexp/syntax"
	"strings"
	"unicode"
)

// Browsers can check a form field against a regular expression, but their syntax differs from Go's. This file parses a
// Go expression, and writes it again using only basic JavaScript syntax. Everything except ASCII letters and digits is
// escaped. For example, `a-\d+` becomes `(?:a\u{2d}(?:[0-9])+)`.

// toJSRegexp translates a Go regular expression to JavaScript's syntax, for validating input in the browser. It returns
// "" if the expression uses a feature that browsers lack. In that case, only the API validates the input.
func toJSRegexp(pattern string) string {
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return ""
	}
	var b strings.Builder
	if !writeJSRegexp(&b, parsed) {
		return ""
	}
	return b.String()
}

// writeJSRegexp appends the JavaScript equivalent of re to b. It returns false if there is none.
func writeJSRegexp(b *strings.Builder, re *syntax.Regexp) bool {
	// Write a simple expression directly. For an operator, choose the text between and after its operands.
	separator, suffix := "", ""
	switch re.Op {
	case syntax.OpEmptyMatch, syntax.OpConcat, syntax.OpCapture: // these need no text of their own
	case syntax.OpLiteral:
		ignoreCase := re.Flags&syntax.FoldCase != 0
		for _, r := range re.Rune {
			writeJSRegexpRune(b, r, ignoreCase)
		}
	case syntax.OpCharClass: // re.Rune holds the first and last character of each range
		b.WriteString("[")
		for i := 0; i+1 < len(re.Rune); i += 2 {
			b.WriteString(escapeJSRegexpRune(re.Rune[i]) + "-" + escapeJSRegexpRune(re.Rune[i+1]))
		}
		b.WriteString("]")
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL: // an input field has no newlines
		b.WriteString(".")
	case syntax.OpBeginText, syntax.OpBeginLine:
		b.WriteString("^")
	case syntax.OpEndText, syntax.OpEndLine:
		b.WriteString("$")
	case syntax.OpAlternate:
		separator = "|"
	case syntax.OpStar:
		suffix = "*"
	case syntax.OpPlus:
		suffix = "+"
	case syntax.OpQuest:
		suffix = "?"
	case syntax.OpRepeat:
		suffix = fmt.Sprintf("{%d,%d}", re.Min, re.Max)
		if re.Max < 0 { // no upper limit
			suffix = fmt.Sprintf("{%d,}", re.Min)
		}
	default:
		return false
	}

	// Write the operands, if there are any, as a group.
	if len(re.Sub) == 0 {
		return true
	}
	b.WriteString("(?:")
	for i, sub := range re.Sub {
		if i > 0 {
			b.WriteString(separator)
		}
		if !writeJSRegexp(b, sub) {
			return false
		}
	}
	b.WriteString(")" + suffix)
	return true
}

// writeJSRegexpRune appends an expression that matches r. With ignoreCase, it lists all cases of r, as in "[Aa]".
func writeJSRegexpRune(b *strings.Builder, r rune, ignoreCase bool) {
	if !ignoreCase {
		b.WriteString(escapeJSRegexpRune(r))
		return
	}
	b.WriteString("[" + escapeJSRegexpRune(r))
	// SimpleFold cycles through all cases of a letter, and then returns to r.
	for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
		b.WriteString(escapeJSRegexpRune(other))
	}
	b.WriteString("]")
}

func escapeJSRegexpRune(r rune) string {
	if r < unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r)) {
		return string(r)
	}
	return fmt.Sprintf(`\u{%x}`, r)
}
