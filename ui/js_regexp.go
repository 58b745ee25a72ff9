package ui

import (
	"fmt"
	"regexp/syntax"
	"strings"
	"unicode"
)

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

func writeJSRegexp(b *strings.Builder, re *syntax.Regexp) bool {
	separator, suffix := "", ""
	switch re.Op {
	case syntax.OpEmptyMatch, syntax.OpConcat, syntax.OpCapture:
	case syntax.OpLiteral:
		ignoreCase := re.Flags&syntax.FoldCase != 0
		for _, r := range re.Rune {
			writeJSRegexpRune(b, r, ignoreCase)
		}
	case syntax.OpCharClass:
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
		if re.Max < 0 {
			suffix = fmt.Sprintf("{%d,}", re.Min)
		}
	default:
		return false
	}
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

func writeJSRegexpRune(b *strings.Builder, r rune, ignoreCase bool) {
	if !ignoreCase {
		b.WriteString(escapeJSRegexpRune(r))
		return
	}
	b.WriteString("[" + escapeJSRegexpRune(r))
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
