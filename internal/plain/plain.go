// Package plain converts program output to plain text that is safe to show to users. It does no I/O and starts no
// goroutines.
package plain

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// SingleLine converts text to a single line without escape sequences or control characters. It truncates a line that is
// longer than maxBytes, and appends an ellipsis.
func SingleLine(text string, maxBytes int) string {
	text = strings.TrimSpace(removeControls(text))
	if len(text) <= maxBytes {
		return text
	}
	cut := maxBytes
	for !utf8.RuneStart(text[cut]) {
		cut--
	}
	return text[:cut] + "…"
}

// MultiLine is like [SingleLine], but keeps line breaks and indentation, and does not truncate. Lines are separated by
// "\n" and have no trailing spaces.
func MultiLine(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = strings.TrimRight(removeControls(line), " ")
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}

// removeControls returns text as valid UTF-8 without escape sequences or control characters. All white space, including
// line breaks, becomes spaces.
func removeControls(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.IsSpace(r):
			return ' '
		case unicode.IsControl(r), unicode.In(r, unicode.Bidi_Control):
			return -1
		}
		return r
	}, strings.ToValidUTF8(StripEscapes(text), "\uFFFD"))
}

// StripEscapes removes terminal escape sequences (ECMA-48), such as colors, from text.
func StripEscapes(text string) string {
	if !strings.Contains(text, "\x1b") {
		return text
	}
	var b strings.Builder
	for {
		before, rest, found := strings.Cut(text, "\x1b")
		b.WriteString(before)
		if !found {
			return b.String()
		}
		text = skipEscape(rest)
	}
}

// skipEscape returns the text after an escape sequence. s starts just after the sequence's ESC byte.
func skipEscape(s string) string {
	switch {
	case s == "":
		return ""
	case s[0] == '[': // CSI: parameters, then one final byte
		for i := 1; i < len(s); i++ {
			if s[i] >= 0x40 && s[i] <= 0x7e {
				return s[i+1:]
			}
		}
		return ""
	case strings.ContainsRune("]P_^X", rune(s[0])): // a control string, terminated by BEL or ESC \
		end := strings.IndexAny(s, "\a\x1b")
		if end < 0 {
			return ""
		}
		if s[end] == '\a' {
			return s[end+1:]
		}
		return strings.TrimPrefix(s[end+1:], `\`)
	}
	// Other sequences have any number of intermediate bytes, then one final byte. "tput sgr0" prints ESC ( B.
	s = strings.TrimLeftFunc(s, func(r rune) bool { return r >= 0x20 && r <= 0x2f })
	return s[min(len(s), 1):]
}

// ShellQuote quotes name, if necessary, for use as a single shell argument.
func ShellQuote(name string) string {
	needsQuotes := strings.ContainsFunc(name, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.:/@%+=", r)
	})
	if !needsQuotes && name != "" {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
