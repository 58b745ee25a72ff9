package notify

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// sanitizeText returns text as a terminal would show it, as valid UTF-8 without escape sequences or control characters.
// Unlike visibleLines, it preserves the layout of a report: tabs, indentation, long lines and inner blank lines.
func sanitizeText(text string) string {
	var b strings.Builder
	// Each line is handled separately, so that an unterminated escape sequence can't hide the lines after it.
	for line := range strings.SplitSeq(decodeInvalidBytesAsLatin1(text), "\n") {
		line = plain.RenderTerminalLine(line)
		b.WriteString(strings.TrimRight(strings.Map(sanitizeRune, line), " \t"))
		b.WriteByte('\n')
	}
	return strings.Trim(b.String(), "\n")
}

// decodeInvalidBytesAsLatin1 returns text as valid UTF-8. It interprets each invalid byte as Latin-1, which old scripts
// and file names often use. A byte that is not printable in Latin-1 becomes U+FFFD.
func decodeInvalidBytesAsLatin1(text string) string {
	if utf8.ValidString(text) {
		return text
	}
	const firstPrintable = 0xa0
	var b strings.Builder
	for i, r := range text {
		// A correctly encoded U+FFFD also decodes as RuneError.
		isInvalidByte := r == utf8.RuneError && !strings.HasPrefix(text[i:], "\uFFFD")
		if isInvalidByte && text[i] >= firstPrintable {
			r = rune(text[i])
		}
		b.WriteRune(r)
	}
	return b.String()
}

// sanitizeRune is a mapping for strings.Map that removes the characters that could break or reorder a line.
func sanitizeRune(r rune) rune {
	switch {
	case r == '\t', r >= ' ' && r <= '~':
		return r
	case unicode.IsSpace(r):
		return ' '
	case unicode.IsControl(r), unicode.Is(unicode.Bidi_Control, r):
		return -1
	default:
		return r
	}
}
