package term

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Cell is a table cell's text and color.
type Cell struct{ Text, Color string }

// Colored returns a cell with the given text and color.
func Colored(text, color string) Cell { return Cell{text, color} }

// Table holds rows of text to print in aligned columns. The last column is not padded.
type Table struct {
	Header []string
	// If Tight is true, the columns are separated by one space instead of two.
	Tight bool
	// WideColumns is how many trailing columns are printed only with -o wide.
	WideColumns int
	// NameColumn is the index of the column that -o name prints. If it is NoNameColumn, -o name prints Names instead.
	NameColumn int
	Names      []string
	// EndsWithRemarks says that the last column holds sentences, which are clear without their header.
	EndsWithRemarks bool
	// OptionalColumns names the columns that are omitted, in this order, while the table is too wide for the terminal.
	OptionalColumns []string

	rows     []*tableRow
	colorize func(color, text string) string
}

// tableRow is a row's cells, and the text that Table.fit has moved out of them.
type tableRow struct {
	above Cell
	cells []Cell
	below []Cell
}

const emptyCellText = "-"

// NoNameColumn marks a table in which no column holds the plain names of the command's items.
const NoNameColumn = -1

// AddRow appends a row, which it builds with newRow.
func (t *Table) AddRow(cells ...any) { t.rows = append(t.rows, &tableRow{cells: newRow(cells...)}) }

// newRow returns a table row. An argument that is not a cell is formatted with fmt.Sprint. Empty cells become "-".
func newRow(cells ...any) (row []Cell) {
	for _, v := range cells {
		item, ok := v.(Cell)
		if !ok {
			item = Cell{Text: fmt.Sprint(v)}
		}
		item.Text = cmp.Or(Printable(item.Text), emptyCellText)
		row = append(row, item)
	}
	return row
}

// Len returns the number of rows.
func (t *Table) Len() int { return len(t.rows) }

// InsertCells inserts cells into a row, before the given column.
func (t *Table) InsertCells(row, column int, cells ...any) {
	t.rows[row].cells = slices.Insert(t.rows[row].cells, column, newRow(cells...)...)
}

// Column returns the texts of a column, without its header.
func (t *Table) Column(column int) (texts []string) {
	for _, row := range t.rows {
		texts = append(texts, row.cells[column].Text)
	}
	return texts
}

// RemoveWideColumns removes the columns that only -o wide prints.
func (t *Table) RemoveWideColumns() {
	for range t.WideColumns {
		t.removeColumn(len(t.Header) - 1)
	}
}

// Render returns the table as lines. If maxWidth is positive, it fits the table to that width, and also returns the
// headers of the columns that it had to drop. The colorize function applies a color, if colors are wanted.
func (t *Table) Render(maxWidth int, colorize func(color, text string) string) (text string, dropped []string) {
	t.colorize = colorize
	if maxWidth > 0 {
		return t.renderFitted(maxWidth)
	}

	widths := t.usualWidths()
	var b strings.Builder
	for _, row := range t.rowsWithHeader() {
		b.WriteString(t.alignCells(row.cells, widths, t.columnGap()) + "\n")
	}
	return b.String(), nil
}

func (t *Table) renderFitted(maxWidth int) (text string, dropped []string) {
	widths, dropped := t.fit(maxWidth)
	var b strings.Builder
	for _, row := range t.rowsWithHeader() {
		if row.above.Text != "" {
			b.WriteString(WrapLine(t.colorize(row.above.Color, row.above.Text), "", maxWidth) + "\n")
		}

		var lines [][]Cell
		for column, item := range row.cells {
			for i, part := range t.wrapCell(row.cells, column, widths[column]) {
				if i == len(lines) {
					lines = append(lines, make([]Cell, len(widths)))
				}
				lines[i][column] = Cell{part, item.Color}
			}
		}
		for _, line := range lines {
			b.WriteString(strings.TrimRight(t.alignCells(line, widths, t.columnGap()), " ") + "\n")
		}

		for _, item := range row.below {
			b.WriteString(WrapLine(belowRowIndent+t.colorize(item.Color, item.Text), belowRowIndent, maxWidth))
			b.WriteByte('\n')
		}
	}
	return b.String(), dropped
}

func (t *Table) rowsWithHeader() []*tableRow {
	header := &tableRow{}
	for _, name := range t.Header {
		header.cells = append(header.cells, Cell{name, Faint})
	}
	return append([]*tableRow{header}, t.rows...)
}

// alignCells pads each cell but the last to the width of its column, and puts gap spaces between the columns.
func (t *Table) alignCells(cells []Cell, widths []int, gap int) (line string) {
	for i, item := range cells {
		line += t.colorize(item.Color, item.Text)
		if i < len(cells)-1 {
			line += strings.Repeat(" ", max(widths[i]-Width(item.Text), 0)+gap)
		}
	}
	return line
}

// usualWidths returns the width of each column, for a table that need not fit a terminal. It ignores unusually long
// cells, because one long name would otherwise widen its column in every row.
func (t *Table) usualWidths() []int {
	const longCellWidth = 40
	widths := make([]int, len(t.Header))
	for i, name := range t.Header {
		var cellWidths []int
		for _, row := range t.rows {
			cellWidths = append(cellWidths, Width(row.cells[i].Text))
		}
		slices.Sort(cellWidths)

		widths[i] = Width(name)
		for _, width := range cellWidths {
			if median := cellWidths[(len(cellWidths)-1)/2]; width <= max(longCellWidth, 2*median) {
				widths[i] = max(widths[i], width)
			}
		}
	}
	return widths
}

func (t *Table) removeColumn(column int) {
	t.Header = slices.Delete(t.Header, column, column+1)
	for _, row := range t.rows {
		row.cells = slices.Delete(row.cells, column, column+1)
	}
}

func (t *Table) columnGap() int {
	if t.Tight {
		return 1
	}
	return 2
}
