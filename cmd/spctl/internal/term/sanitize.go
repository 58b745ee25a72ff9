package term

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Command output can contain anything. On a terminal, spctl lets through only text and colors. It removes escape
// sequences that clear the screen, move the cursor, set the title, query the terminal or hide text, and it resets
// colors at the end of each line.

// expandC1Controls replaces the single characters that begin or end an escape sequence with their two-byte forms.
var expandC1Controls = strings.NewReplacer(
	"\u0090", "\x1bP", "\u0098", "\x1bX", "\u009b", "\x1b[", "\u009c", "\x1b\\", "\u009d", "\x1b]", "\u009e", "\x1b^",
	"\u009f", "\x1b_",
)

// SanitizeText applies SanitizeLine to each line of text.
func SanitizeText(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = SanitizeLine(line)
	}
	return strings.Join(lines, "\n")
}

// SanitizeLine returns the text that a terminal would display for line. It keeps colors and removes all other control
// sequences.
func SanitizeLine(line string) string {
	line = strings.TrimRight(strings.ToValidUTF8(line, "\uFFFD"), "\r")
	if isPlainASCII(line) {
		return line
	}

	line = expandC1Controls.Replace(line)
	if strings.ContainsAny(line, "\r\b") {
		line = applyCursorMoves(line)
	}
	line, colored := keepOnlyColors(line)

	// Remove the remaining control characters, except the ESC that begins a color sequence.
	line = strings.Map(func(r rune) rune {
		if isSafeToPrint(r) || (r == '\x1b' && colored) {
			return r
		}
		return -1 // drops r
	}, line)

	const resetColors = "\x1b[0m"
	if colored && !strings.HasSuffix(line, resetColors) {
		line += resetColors
	}
	return line
}

// keepOnlyColors removes all escape sequences except those that set a color or style and leave the text visible. It
// also reports whether it has kept any.
func keepOnlyColors(line string) (_ string, colored bool) {
	var kept strings.Builder
	for {
		start := strings.IndexByte(line, '\x1b')
		if start < 0 {
			return strings.ToValidUTF8(kept.String()+line, ""), colored // a sequence may have ended within a character
		}
		kept.WriteString(line[:start])
		length, _ := plain.EscapeLength(line[start:])
		sequence := line[start : start+length]
		if parameters, ok := plain.StyleParameters(sequence); ok && !hasConcealAttribute(parameters) {
			kept.WriteString(sequence)
			colored = true
		}
		line = line[start+length:]
	}
}

// hasConcealAttribute reports whether an ANSI style sequence makes text invisible. paramList holds the sequence's
// parameters, such as "1;31".
func hasConcealAttribute(paramList string) bool {
	const (
		conceal         = "8"
		foregroundColor = "38"
		backgroundColor = "48"
		underlineColor  = "58"
	)
	params := strings.Split(paramList, ";")
	for i, param := range params {
		params[i] = strings.TrimLeft(param, "0") // terminals read "08" as 8
	}

	// Look for the conceal parameter. Skip the arguments of colors, because the 8 in "38;5;8" is only a color number.
	for i := 0; i < len(params); i++ {
		hasColor := (params[i] == foregroundColor || params[i] == backgroundColor) && i+1 < len(params)
		switch {
		case params[i] == conceal:
			return true
		case hasColor && params[i+1] == "5": // followed by a palette index
			i += 2
		case hasColor && params[i+1] == "2": // followed by red, green and blue
			i += 4
		case hasColor || params[i] == underlineColor:
			// Terminals differ in how they read other color formats and underline colors, so any 8 may conceal.
			return slices.Contains(params[i:], conceal)
		}
	}
	return false
}

// isSafeToPrint reports whether r is a printable character, a tab, a space of any width, or a zero-width joiner or
// non-joiner.
func isSafeToPrint(r rune) bool {
	return r == '\t' || unicode.IsPrint(r) || r == '\u200c' || r == '\u200d' || unicode.Is(unicode.Zs, r)
}

func isPlainASCII(line string) bool {
	for i := range len(line) {
		if (line[i] < ' ' && line[i] != '\t') || line[i] >= 0x7f {
			return false
		}
	}
	return true
}

// applyCursorMoves applies the carriage returns, backspaces and "erase line" sequences in a line as a terminal would,
// and returns the text that stays visible, without colors. Progress bars use these to overwrite earlier text.
func applyCursorMoves(line string) string {
	var cells []rune
	cursor := 0
	for line != "" {
		r, size := utf8.DecodeRuneInString(line)
		switch r {
		case '\r':
			cursor = 0
		case '\b':
			cursor = max(cursor-1, 0)
		case '\x1b':
			size, _ = plain.EscapeLength(line)
			switch sequence := line[1:size]; {
			case sequence == "[K", sequence == "[0K":
				cells = cells[:cursor]
			case sequence == "[2K", sequence == "[1K" && cursor == len(cells):
				cells = nil
				cursor = 0 // a terminal would indent the next text instead
			}
		default:
			if cursor == len(cells) {
				cells = append(cells, r)
			}
			cells[cursor] = r
			cursor++
		}
		line = line[size:]
	}
	return string(cells)
}
