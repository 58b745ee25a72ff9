package plain

import "strings"

// RenderTerminalLine returns a line of output as a terminal would show it: without escape sequences, and without the
// text that carriage returns and backspaces overwrite.
func RenderTerminalLine(line string) string {
	line = strings.TrimRight(StripEscapes(line), "\r")
	afterLastReturn := line[strings.LastIndexByte(line, '\r')+1:]
	return applyBackspaces(afterLastReturn)
}

// applyBackspaces applies the backspaces in a line, so "ab\bc" becomes "ac". Trailing backspaces erase nothing, because
// a terminal only moves its cursor for them.
func applyBackspaces(line string) string {
	if !strings.Contains(line, "\b") {
		return line
	}
	var kept []rune
	for _, r := range strings.TrimRight(line, "\b") {
		if r != '\b' {
			kept = append(kept, r)
		} else if len(kept) > 0 {
			kept = kept[:len(kept)-1]
		}
	}
	return string(kept)
}
