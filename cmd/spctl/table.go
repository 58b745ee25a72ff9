package main

import (
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

// printTable writes t to standard output. On a terminal, it fits the table to the width, except with -o wide.
func (c *cli) printTable(t *term.Table) {
	switch {
	case c.format == formatName && t.NameColumn == term.NoNameColumn:
		c.printNames(t.Names...)
	case c.format == formatName:
		for _, name := range t.Column(t.NameColumn) {
			c.printData("%s\n", name)
		}
	case c.format == formatWide:
		text, _ := t.Render(0, c.colorize)
		c.stdoutVerbatim(text)
	default:
		t.RemoveWideColumns()
		text, dropped := t.Render(c.termWidth, c.colorize)
		c.stdoutVerbatim(text)
		if len(dropped) > 0 {
			c.stdoutUnlessQuiet("%s\n", c.colorize(term.Faint, "(-o wide also shows "+strings.Join(dropped, ", ")+")"))
		}
	}
}
