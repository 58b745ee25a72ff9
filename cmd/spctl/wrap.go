package main

import (
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
)

// Prose is wrapped at the terminal's width, within these limits. defaultTextWidth applies if there is no terminal.
const (
	minTextWidth     = 40
	defaultTextWidth = 80
	maxTextWidth     = 100
)

// textWidth returns the width at which prose is wrapped.
func (c *cli) textWidth() int {
	if c.termWidth == 0 {
		return defaultTextWidth
	}
	return min(max(c.termWidth, minTextWidth), maxTextWidth)
}

// wrapText breaks content into lines of at most width columns, each with a line break at its end. The first line starts
// with firstPrefix, and the others with prefix. A word that is too long for a line stays whole, so that paths and
// addresses can be copied.
func wrapText(content, firstPrefix, prefix string, width int) string {
	var b strings.Builder
	column := 0
	for word := range strings.FieldsSeq(content) {
		wordWidth := text.StringWidthWithoutEscSequences(word)
		switch {
		case b.Len() == 0:
			b.WriteString(firstPrefix)
			column = text.StringWidthWithoutEscSequences(firstPrefix)
		case column+1+wordWidth > width:
			b.WriteString("\n" + prefix)
			column = text.StringWidthWithoutEscSequences(prefix)
		default:
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += wordWidth
	}
	if b.Len() == 0 {
		return ""
	}
	return b.String() + "\n"
}

// wrapAdvice wraps a message to the terminal's width, and adds a final newline. It never splits a suggested spctl
// command, so that the user can copy the command.
func (c *cli) wrapAdvice(line string) string {
	if !c.stdoutTTY || c.termWidth == 0 || text.StringWidth(line) <= c.termWidth {
		return line + "\n"
	}
	indent := line[:len(line)-len(strings.TrimLeft(line, " "))]
	nextIndent := indent + "  "
	// A suggested command goes on a line of its own.
	prose, command, hasCommand := strings.Cut(line, ": spctl ")
	if !hasCommand {
		return wrapText(line, indent, nextIndent, c.termWidth)
	}
	return wrapText(prose+":", indent, nextIndent, c.termWidth) + nextIndent + "spctl " + command + "\n"
}
