package main

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// Command output can contain anything. On a terminal, spctl lets through only text and colors. It removes escape
// sequences that clear the screen, move the cursor, set the title, query the terminal or hide text, and it resets
// colors at the end of each line.

// These patterns match the kinds of terminal escape sequence. Most begin with the ESC character (\x1b). Some kinds
// also have an 8-bit form, which begins with a single character instead.
const (
	// csiPattern matches a control sequence (CSI), such as "\x1b[2J", which clears the screen.
	csiPattern     = "\x1b\\[[0-?]*[ -/]*[@-~]"
	csi8BitPattern = "\u009b[0-?]*[ -/]*[@-~]"

	// stringPattern matches a terminal escape sequence that contains text. For example, "\x1b]0;title\x07" sets the
	// window title. If the sequence has no terminator, the match extends to the end of the input.
	stringPattern     = "\x1b[\\]PX^_].*?(?:\x07|\x1b\\\\|$)"
	string8BitPattern = "[\u0090\u0098\u009d\u009e\u009f].*?(?:\x07|\u009c|\x1b\\\\|$)"

	// otherEscapePattern matches the terminal escape sequences that the patterns above don't cover, such as "\x1bc"
	// (reset).
	otherEscapePattern = "\x1b[ -/]*[0-~]"

	// strayEscapePattern matches an ESC character that is not part of a valid escape sequence. If such an ESC were
	// kept, removing the characters after it could create a new sequence.
	strayEscapePattern = "\x1b"
)

var (
	// escapeSequence matches any terminal escape sequence, or else a stray ESC. The first pattern that matches is used.
	escapeSequence = regexp.MustCompile("(?s)" + strings.Join([]string{
		csiPattern, stringPattern, otherEscapePattern, csi8BitPattern, string8BitPattern, strayEscapePattern,
	}, "|"))

	// colorSequence matches an escape sequence that sets the color or style of text, such as "\x1b[1;31m".
	colorSequence = regexp.MustCompile("^\x1b\\[[0-9;:]*m$")
)

// sanitizeText applies sanitizeLine to each line of text.
func sanitizeText(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = sanitizeLine(line)
	}
	return strings.Join(lines, "\n")
}

// sanitizeLine returns the text that a terminal would display for line. It keeps colors and removes all other control
// sequences.
func sanitizeLine(line string) string {
	line = strings.TrimRight(strings.ToValidUTF8(line, "\uFFFD"), "\r")
	if isPlainASCII(line) {
		return line
	}

	// Remove all escape sequences except those that set a color.
	colored := false
	line = escapeSequence.ReplaceAllStringFunc(line, func(sequence string) string {
		if !isVisibleColorSequence(sequence) {
			return ""
		}
		colored = true
		return sequence
	})

	// A line that overwrites itself loses its colors too, because applyCursorMoves works on plain text.
	if strings.ContainsAny(line, "\r\b") {
		line = applyCursorMoves(escapeSequence.ReplaceAllString(line, ""))
		colored = false
	}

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

// isVisibleColorSequence reports whether an escape sequence only sets a color or style, and leaves text visible.
func isVisibleColorSequence(sequence string) bool {
	if !colorSequence.MatchString(sequence) {
		return false
	}
	paramList := sequence[len("\x1b[") : len(sequence)-len("m")]
	return !hasConcealAttribute(paramList)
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

// applyCursorMoves applies the carriage returns and backspaces in a line as a terminal would, and returns the text that
// stays visible. Progress bars use these characters to overwrite earlier text.
func applyCursorMoves(line string) string {
	var cells []rune
	cursor := 0
	for _, r := range line {
		switch r {
		case '\r':
			cursor = 0
		case '\b':
			cursor = max(cursor-1, 0)
		default:
			if cursor == len(cells) {
				cells = append(cells, r)
			}
			cells[cursor] = r
			cursor++
		}
	}
	return string(cells)
}
