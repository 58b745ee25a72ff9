package main

import (
	"fmt"
	"strings"
)

// field is one line in the details of a job, a run or a planned start.
type field struct{ label, value string }

// printFields prints fields, one per line. It skips those with an empty value.
func (c *cli) printFields(fields []field) {
	for _, f := range fields {
		label := c.colorize(faint, fmt.Sprintf("%-10s", f.label))
		switch {
		case f.value == "":
		case f.label == "Command" || f.label == "Function": // keep the lines as they were written
			for line := range strings.SplitSeq(strings.TrimRight(f.value, "\n"), "\n") {
				c.stdoutVerbatim(label + " " + printable(line) + "\n")
				label = strings.Repeat(" ", displayWidth(label))
			}
		default:
			c.printBesideLabel(label, printable(f.value))
		}
	}
}

// printBesideLabel prints a padded label and a value. If the value wraps, it stays to the right of the label.
func (c *cli) printBesideLabel(label, value string) {
	indent := strings.Repeat(" ", displayWidth(label)+1)
	c.stdoutVerbatim(label + " " + strings.TrimPrefix(wrapLine(indent+value, indent, c.termWidth), indent) + "\n")
}
