// Package plain converts program output to plain text that is safe to show to users. It does no I/O and starts no
// goroutines.
package plain

import (
	"strings"
	"unicode"
)

// SingleLine converts text to a single line without escape sequences or control characters. It truncates a line that is
// longer than maxBytes, and appends an ellipsis.
func SingleLine(text string, maxBytes int) string {
	return Truncate(strings.TrimSpace(removeControls(text)), maxBytes)
}

// Truncate shortens text that is longer than maxBytes, and appends an ellipsis. It never splits a character.
func Truncate(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes], "") + "…"
}

// ElideMiddle shortens a line to about maxBytes by replacing its middle with an ellipsis. It keeps more of the end than
// of the beginning, because long error messages end with their reason.
func ElideMiddle(line string, maxBytes int) string {
	if len(line) <= maxBytes+len(" … ") {
		return line
	}
	head, tail := line[:maxBytes/3], line[len(line)-maxBytes*2/3:]
	return strings.ToValidUTF8(head, "") + " … " + strings.ToValidUTF8(tail, "")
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
	text = strings.ToValidUTF8(StripEscapes(text), "\uFFFD")
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.IsSpace(r):
			return ' '
		case unicode.IsControl(r), unicode.In(r, unicode.Bidi_Control):
			return -1 // drop the character
		}
		return r
	}, text)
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
