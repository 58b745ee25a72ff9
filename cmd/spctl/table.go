package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
)

// cell is a table cell's text and color.
type cell struct{ text, color string }

// table holds rows of text to print in aligned columns. The last column is not padded.
type table struct {
	header []string
	rows   [][]cell
	// If tight is true, the columns are separated by one space instead of two.
	tight bool
	// wideColumns is how many trailing columns are printed only with -o wide.
	wideColumns int
	// nameColumn is the index of the column that -o name prints. If it is noNameColumn, -o name prints names instead.
	nameColumn int
	names      []string
	// If wrapLastColumn is true and the table is too wide for the terminal, the last cell moves below its row.
	wrapLastColumn bool
	// optional names the columns that are omitted, in this order, while the table is too wide for the terminal.
	optional []string
}

// noNameColumn marks a table in which no column holds the plain names of the command's items.
const noNameColumn = -1

// addRow appends a row, which it builds with newRow.
func (t *table) addRow(cells ...any) { t.rows = append(t.rows, newRow(cells...)) }

// newRow returns a table row. An argument that is not a cell is formatted with fmt.Sprint. Empty cells become "-".
func newRow(cells ...any) (row []cell) {
	for _, v := range cells {
		item, ok := v.(cell)
		if !ok {
			item = cell{text: fmt.Sprint(v)}
		}
		item.text = cmp.Or(printable(item.text), "-")
		row = append(row, item)
	}
	return row
}

// printTable writes t to standard output. On a terminal, it fits the table to the width, except with -o wide.
func (c *cli) printTable(t *table) {
	if c.format == formatName {
		c.printNameColumn(t)
		return
	}
	if t.wideColumns > 0 && c.format != formatWide {
		t.keepFirstColumns(len(t.header) - t.wideColumns)
	}

	maxWidth := unlimitedWidth
	if c.stdoutTTY && c.termWidth > 0 && c.format != formatWide {
		maxWidth = c.termWidth
	}
	linesBelow := t.rearrangeToFit(maxWidth) // for each row, the text that was moved below it
	naturalWidths := t.columnWidths()        // what each column needs, ignoring unusually long cells
	sharedWidths := t.shrinkColumns(slices.Clone(naturalWidths), maxWidth)

	var b strings.Builder
	writeRow := func(row []cell) {
		// The rows share their column widths, except for a row with an unusually long cell.
		widths := sharedWidths
		if rowWidths := widenColumnsForRow(sharedWidths, naturalWidths, row); rowWidths != nil {
			widths = t.shrinkColumns(rowWidths, maxWidth)
		}
		c.writeTableRow(&b, row, widths, t.columnGap())
	}
	header := make([]cell, len(t.header))
	for i, h := range t.header {
		header[i] = cell{h, faint}
	}
	writeRow(header)
	for i, row := range t.rows {
		writeRow(row)
		b.WriteString(linesBelow[i])
	}
	c.stdout("%s", b.String())
}

// writeTableRow writes one line of a table to b. It truncates or pads each cell to the width of its column, and puts
// gap spaces between the columns.
func (c *cli) writeTableRow(b *strings.Builder, row []cell, widths []int, gap int) {
	for i, item := range row {
		content := item.text
		if text.StringWidth(content) > widths[i] {
			content = text.Trim(content, widths[i]-1) + "…"
		}
		b.WriteString(c.colorize(item.color, content))
		if i < len(row)-1 {
			padding := max(widths[i]-text.StringWidth(content), 0)
			b.WriteString(strings.Repeat(" ", padding+gap))
		}
	}
	b.WriteByte('\n')
}

func (c *cli) printNameColumn(t *table) {
	if t.nameColumn == noNameColumn {
		c.printNames(t.names...)
		return
	}
	for _, row := range t.rows {
		c.printData("%s\n", row[t.nameColumn].text)
	}
}

func (t *table) keepFirstColumns(n int) {
	t.header = t.header[:n]
	for i := range t.rows {
		t.rows[i] = t.rows[i][:n]
	}
}

func (t *table) removeColumn(name string) {
	column := slices.Index(t.header, name)
	if column < 0 {
		return
	}
	t.header = slices.Delete(t.header, column, column+1)
	for i := range t.rows {
		t.rows[i] = slices.Delete(t.rows[i], column, column+1)
	}
}

func (t *table) columnGap() int {
	if t.tight {
		return 1
	}
	return 2
}
