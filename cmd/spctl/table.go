package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// cell is a table cell's text and color.
type cell struct{ text, color string }

// table holds rows of text to print in aligned columns. The last column is not padded.
type table struct {
	header []string
	rows   []*tableRow
	// If tight is true, the columns are separated by one space instead of two.
	tight bool
	// wideColumns is how many trailing columns are printed only with -o wide.
	wideColumns int
	// nameColumn is the index of the column that -o name prints. If it is noNameColumn, -o name prints names instead.
	nameColumn int
	names      []string
	// endsWithRemarks says that the last column holds sentences, which are clear without their header.
	endsWithRemarks bool
	// optional names the columns that are omitted, in this order, while the table is too wide for the terminal.
	optional []string
}

// tableRow is a row's cells, and the text that table.fit has moved out of them.
type tableRow struct {
	above cell
	cells []cell
	below []cell
}

const emptyCellText = "-"

// noNameColumn marks a table in which no column holds the plain names of the command's items.
const noNameColumn = -1

// addRow appends a row, which it builds with newRow.
func (t *table) addRow(cells ...any) { t.rows = append(t.rows, &tableRow{cells: newRow(cells...)}) }

// newRow returns a table row. An argument that is not a cell is formatted with fmt.Sprint. Empty cells become "-".
func newRow(cells ...any) (row []cell) {
	for _, v := range cells {
		item, ok := v.(cell)
		if !ok {
			item = cell{text: fmt.Sprint(v)}
		}
		item.text = cmp.Or(printable(item.text), emptyCellText)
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
	if c.format != formatWide {
		for range t.wideColumns {
			t.removeColumn(len(t.header) - 1)
		}
	}
	if c.termWidth > 0 && c.format != formatWide {
		c.printFittedTable(t)
		return
	}

	widths := t.usualWidths()
	var b strings.Builder
	for _, row := range t.rowsWithHeader() {
		b.WriteString(c.alignCells(row.cells, widths, t.columnGap()) + "\n")
	}
	c.stdoutVerbatim(b.String())
}

func (c *cli) printFittedTable(t *table) {
	widths, dropped := t.fit(c.termWidth)
	var b strings.Builder
	for _, row := range t.rowsWithHeader() {
		if row.above.text != "" {
			b.WriteString(wrapLine(c.colorize(row.above.color, row.above.text), "", c.termWidth) + "\n")
		}

		var lines [][]cell
		for column, item := range row.cells {
			for i, part := range t.wrapCell(row.cells, column, widths[column]) {
				if i == len(lines) {
					lines = append(lines, make([]cell, len(widths)))
				}
				lines[i][column] = cell{part, item.color}
			}
		}
		for _, line := range lines {
			b.WriteString(strings.TrimRight(c.alignCells(line, widths, t.columnGap()), " ") + "\n")
		}

		for _, item := range row.below {
			b.WriteString(wrapLine(belowRowIndent+c.colorize(item.color, item.text), belowRowIndent, c.termWidth))
			b.WriteByte('\n')
		}
	}
	c.stdoutVerbatim(b.String())
	if len(dropped) > 0 {
		c.stdoutUnlessQuiet("%s\n", c.colorize(faint, "(-o wide also shows "+strings.Join(dropped, ", ")+")"))
	}
}

func (t *table) rowsWithHeader() []*tableRow {
	header := &tableRow{}
	for _, name := range t.header {
		header.cells = append(header.cells, cell{name, faint})
	}
	return append([]*tableRow{header}, t.rows...)
}

// alignCells pads each cell but the last to the width of its column, and puts gap spaces between the columns.
func (c *cli) alignCells(cells []cell, widths []int, gap int) (line string) {
	for i, item := range cells {
		line += c.colorize(item.color, item.text)
		if i < len(cells)-1 {
			line += strings.Repeat(" ", max(widths[i]-displayWidth(item.text), 0)+gap)
		}
	}
	return line
}

// usualWidths returns the width of each column, for a table that need not fit a terminal. It ignores unusually long
// cells, because one long name would otherwise widen its column in every row.
func (t *table) usualWidths() []int {
	const longCellWidth = 40
	widths := make([]int, len(t.header))
	for i, name := range t.header {
		var cellWidths []int
		for _, row := range t.rows {
			cellWidths = append(cellWidths, displayWidth(row.cells[i].text))
		}
		slices.Sort(cellWidths)

		widths[i] = displayWidth(name)
		for _, width := range cellWidths {
			if median := cellWidths[(len(cellWidths)-1)/2]; width <= max(longCellWidth, 2*median) {
				widths[i] = max(widths[i], width)
			}
		}
	}
	return widths
}

func (c *cli) printNameColumn(t *table) {
	if t.nameColumn == noNameColumn {
		c.printNames(t.names...)
		return
	}
	for _, row := range t.rows {
		c.printData("%s\n", row.cells[t.nameColumn].text)
	}
}

func (t *table) removeColumn(column int) {
	t.header = slices.Delete(t.header, column, column+1)
	for _, row := range t.rows {
		row.cells = slices.Delete(row.cells, column, column+1)
	}
}

func (t *table) columnGap() int {
	if t.tight {
		return 1
	}
	return 2
}
