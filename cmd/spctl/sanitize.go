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

var (
	// escapeSequence matches terminal escape sequences: CSI sequences, strings such as window titles, and all others.
	escapeSequence = regexp.MustCompile("(?s)\x1b\\[[0-?]*[ -/]*[@-~]" +
		"|\x1b[\\]PX^_].*?(?:\x07|\x1b\\\\|$)" +
		"|\x1b[ -/]*[0-~]" +
		"|\u009b[0-?]*[ -/]*[@-~]" +
		"|[\u0090\u0098\u009d\u009e\u009f].*?(?:\x07|\u009c|\x1b\\\\|$)")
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
	colored := false
	line = escapeSequence.ReplaceAllStringFunc(line, func(s string) string {
		if !colorSequence.MatchString(s) || hasConcealAttribute(s[2:len(s)-1]) {
			return ""
		}
		colored = true
		return s
	})
	if strings.ContainsAny(line, "\r\b") {
		line = applyCursorMoves(escapeSequence.ReplaceAllString(line, ""))
		colored = false
	}
	line = strings.Map(func(r rune) rune {
		if isSafeToPrint(r) || (r == '\x1b' && colored) {
			return r
		}
		return -1
	}, line)
	if colored && !strings.HasSuffix(line, "\x1b[0m") {
		line += "\x1b[0m"
	}
	return line
}

// hasConcealAttribute reports whether the parameters of an ANSI style sequence include 8, which makes text invisible.
// An 8 that is part of a color, as in 38;5;8, does not count.
func hasConcealAttribute(paramList string) bool {
	params := strings.Split(paramList, ";")
	for i, param := range params {
		params[i] = strings.TrimLeft(param, "0")
	}
	for i := 0; i < len(params); i++ {
		hasColor := (params[i] == "38" || params[i] == "48") && i+1 < len(params)
		switch {
		case params[i] == "8":
			return true
		case hasColor && params[i+1] == "5": // followed by a palette index
			i += 2
		case hasColor && params[i+1] == "2": // followed by red, green and blue
			i += 4
		case hasColor || params[i] == "58":
			// Terminals differ in how they read other color formats and underline colors, so any 8 may conceal.
			return slices.Contains(params[i:], "8")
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
