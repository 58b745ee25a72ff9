package main

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

// field is one line in the details of a job, a run or a planned start.
type field struct{ label, value string }

// printFields prints fields, one per line. It skips those with an empty value.
func (c *cli) printFields(fields []field) {
	for _, f := range fields {
		label := c.colorize(term.Faint, fmt.Sprintf("%-10s", f.label))
		switch {
		case f.value == "":
		case f.label == "Command" || f.label == "Function": // keep the lines as they were written
			for line := range strings.SplitSeq(strings.TrimRight(f.value, "\n"), "\n") {
				c.stdoutVerbatim(label + " " + term.Printable(line) + "\n")
				label = strings.Repeat(" ", term.Width(label))
			}
		default:
			c.printBesideLabel(label, term.Printable(f.value))
		}
	}
}

// printBesideLabel prints a padded label and a value. If the value wraps, it stays to the right of the label.
func (c *cli) printBesideLabel(label, value string) {
	indent := strings.Repeat(" ", term.Width(label)+1)
	c.stdoutVerbatim(label + " " + strings.TrimPrefix(term.WrapLine(indent+value, indent, c.termWidth), indent) + "\n")
}
