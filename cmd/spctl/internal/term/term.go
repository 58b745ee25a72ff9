// Package term formats text for a terminal: colors, wrapped lines, tables and Markdown. It also removes the control
// characters with which a job's output or name could take over the terminal.
package term

import (
	"slices"
	"strings"
)

// These are the colors and styles of text. Each value is the number in the ANSI escape sequence that selects it.
const (
	Plain  = ""
	Red    = "31"
	Green  = "32"
	Yellow = "33"
	// Blue is actually the ANSI color cyan.
	Blue  = "36"
	Faint = "2"
	Bold  = "1"
)

// Colorize returns s in the given color.
func Colorize(color, s string) string {
	if s == "" || color == Plain {
		return s
	}
	return "\x1b[" + color + "m" + s + "\x1b[0m"
}

// Printable replaces the control characters in s, so that untrusted names and text can't control the terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return ' '
		}
		if !isSafeToPrint(r) {
			return '\uFFFD'
		}
		return r
	}, s)
}

// JoinNonEmpty is like strings.Join, but leaves out empty parts.
func JoinNonEmpty(sep string, parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), sep)
}
