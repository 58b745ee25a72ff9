package main

import (
	"fmt"
	"math"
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
	// tight separates columns with one space instead of two.
	tight bool
	// wideColumns is how many trailing columns are printed only with -o wide.
	wideColumns int
	// nameColumn is the index of the column that -o name prints.
	nameColumn int
	// wrapLastColumn prints the last column in full below each row if the table is too wide for the terminal.
	wrapLastColumn bool
	// optional names the columns that are omitted, in this order, while the table is too wide for the terminal.
	optional []string
}

// wholeColumns names the columns that are never truncated, because a part of a result, time or number is misleading.
var wholeColumns = []string{
	"RESULT", "LAST RESULT", "STATE", "NOW", "THIS MACHINE", "REASON", "CODE",
	"STARTED", "TOOK", "FIRST", "LAST", "NEXT", "RUNS", "TIMES", "TIME", "TAKES",
}

// addRow appends a row. Each argument is a cell, or any other value, which is formatted with fmt.Sprint. Empty cells
// are shown as "-".
func (t *table) addRow(cells ...any) {
	var row []cell
	for _, v := range cells {
		item, ok := v.(cell)
		if !ok {
			item = cell{text: fmt.Sprint(v)}
		}
		item.text = printable(item.text)
		if item.text == "" {
			item.text = "-"
		}
		row = append(row, item)
	}
	t.rows = append(t.rows, row)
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
	maxWidth := math.MaxInt
	if c.stdoutTTY && c.termWidth > 0 && c.format != formatWide {
		maxWidth = c.termWidth
	}
	linesBelow := t.rearrangeToFit(maxWidth)
	natural := t.columnWidths()
	common := t.shrinkColumns(slices.Clone(natural), maxWidth)
	var b strings.Builder
	writeRow := func(row []cell) {
		widths := common
		if rowWidths := widenColumnsForRow(common, natural, row); rowWidths != nil {
			widths = t.shrinkColumns(rowWidths, maxWidth)
		}
		for i, item := range row {
			content := item.text
			if text.StringWidth(content) > widths[i] {
				content = text.Trim(content, widths[i]-1) + "…"
			}
			b.WriteString(c.colorize(item.color, content))
			if i < len(row)-1 {
				b.WriteString(strings.Repeat(" ", max(widths[i]-text.StringWidth(content), 0)+t.columnGap()))
			}
		}
		b.WriteByte('\n')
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

func (t *table) keepFirstColumns(n int) {
	t.header = t.header[:n]
	for i := range t.rows {
		t.rows[i] = t.rows[i][:n]
	}
}

func (t *table) columnGap() int {
	if t.tight {
		return 1
	}
	return 2
}

func (t *table) totalWidth(widths []int) int {
	total := t.columnGap() * (len(widths) - 1)
	for _, width := range widths {
		total += width
	}
	return total
}

// rearrangeToFit narrows a table that is wider than maxWidth, without truncating any cell. It moves long text to extra
// lines below its row, and removes optional columns. It returns those extra lines, as one string per row.
func (t *table) rearrangeToFit(maxWidth int) (linesBelow []string) {
	linesBelow = make([]string, len(t.rows))
	if t.wrapLastColumn && t.totalWidth(t.columnWidths()) > maxWidth {
		linesBelow = t.cutLastColumn(maxWidth)
	}
	for _, name := range t.optional {
		if !t.staysReadableAtWidth(maxWidth) {
			t.removeColumn(name)
		}
	}
	if !t.staysReadableAtWidth(maxWidth) || (maxWidth != math.MaxInt && t.resultColumnOverflows()) {
		for i, rest := range t.splitLongResultCells() {
			linesBelow[i] = wrapBelowRow(rest, maxWidth) + linesBelow[i]
		}
	}
	return linesBelow
}

// staysReadableAtWidth reports whether the table can be made to fit in maxWidth without becoming hard to read. That
// means keeping the names in the first column whole, and shrinking no other column below comfortableColumnWidth.
func (t *table) staysReadableAtWidth(maxWidth int) bool {
	widths := t.columnWidths()
	t.shrinkTextColumns(widths, maxWidth, comfortableColumnWidth)
	return t.totalWidth(widths) <= maxWidth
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

// maxResultWidth is the width limit of a RESULT cell on a narrow terminal. A longer cell continues below its row.
const maxResultWidth = 23

// resultColumn returns the index of the RESULT column, or -1 if there is none.
func (t *table) resultColumn() int {
	return slices.IndexFunc(t.header, func(name string) bool { return strings.HasSuffix(name, "RESULT") })
}

// resultColumnOverflows reports whether a result is wider than its column, which would misalign the rest of its row.
func (t *table) resultColumnOverflows() bool {
	column := t.resultColumn()
	if column < 0 {
		return false
	}
	width := t.columnWidths()[column]
	return slices.ContainsFunc(t.rows, func(row []cell) bool { return text.StringWidth(row[column].text) > width })
}

// splitLongResultCells shortens the long cells of the RESULT column, so that one of them doesn't widen the column for
// all rows. Each is cut at its first comma. It returns the removed text of each row, or "" for a row that was not cut.
func (t *table) splitLongResultCells() []string {
	rests := make([]string, len(t.rows))
	column := t.resultColumn()
	if column < 0 {
		return rests
	}
	for i, row := range t.rows {
		first, rest, found := strings.Cut(row[column].text, ", ")
		if found && text.StringWidth(row[column].text) > maxResultWidth {
			row[column].text = first
			rests[i] = rest
		}
	}
	return rests
}

// cutLastColumn removes the last column, so that its text can be printed below each row instead. It returns that text
// for each row, indented and wrapped to the given width.
func (t *table) cutLastColumn(width int) []string {
	last := len(t.header) - 1
	blocks := make([]string, len(t.rows))
	for i, row := range t.rows {
		if row[last].text != "-" {
			blocks[i] = wrapBelowRow(row[last].text, width)
		}
	}
	t.keepFirstColumns(last)
	return blocks
}

func wrapBelowRow(content string, width int) string {
	const indent = "    "
	return wrapText(content, indent, indent, width)
}

func (c *cli) printNameColumn(t *table) {
	for _, row := range t.rows {
		c.stdout("%s\n", row[t.nameColumn].text)
	}
}

// longCellWidth is the width above which a table cell may be ignored as an outlier when its column is sized.
const longCellWidth = 40

// columnWidths returns the width that each column needs for its cells. It ignores cells that are far longer than their
// column's median, because one long name would otherwise pad every row.
func (t *table) columnWidths() []int {
	widths := make([]int, len(t.header))
	cellWidths := make([]int, 0, len(t.rows))
	for i, h := range t.header {
		widths[i] = text.StringWidth(h)
		cellWidths = cellWidths[:0]
		for _, row := range t.rows {
			if i < len(row) {
				cellWidths = append(cellWidths, text.StringWidth(row[i].text))
			}
		}
		slices.Sort(cellWidths)
		for _, width := range cellWidths {
			if width <= max(longCellWidth, 2*cellWidths[(len(cellWidths)-1)/2]) || i == len(t.header)-1 {
				widths[i] = max(widths[i], width)
			}
		}
	}
	return widths
}

// widenColumnsForRow returns a copy of sharedWidths that is widened to fit the row's oversized cells. It returns nil if
// no cell is oversized.
//
// The cell in column i is oversized if it is wider than naturalWidths[i], the column's width on an unlimited terminal.
func widenColumnsForRow(sharedWidths, naturalWidths []int, row []cell) (rowWidths []int) {
	for i, item := range row {
		if width := text.StringWidth(item.text); width > naturalWidths[i] {
			if rowWidths == nil {
				rowWidths = slices.Clone(sharedWidths)
			}
			rowWidths[i] = width
		}
	}
	return rowWidths
}

// These widths limit how far columns shrink to fit a terminal. minNameWidth applies to the first column.
const (
	comfortableColumnWidth = 16
	minColumnWidth         = 8
	minNameWidth           = 24
)

// shrinkColumns narrows the columns to fit the table in maxWidth, as far as their minimum widths allow. Users copy
// names from the first column, so the other columns shrink before it does. It modifies and returns widths.
func (t *table) shrinkColumns(widths []int, maxWidth int) []int {
	t.shrinkTextColumns(widths, maxWidth, comfortableColumnWidth)
	if excess := t.totalWidth(widths) - maxWidth; excess > 0 && widths[0] > minNameWidth {
		widths[0] = max(widths[0]-excess, minNameWidth)
	}
	t.shrinkTextColumns(widths, maxWidth, minColumnWidth)
	return widths
}

// shrinkTextColumns narrows the widest columns until the table fits in maxWidth, but makes no column narrower than
// minWidth. It never narrows the first column, or the columns listed in wholeColumns.
func (t *table) shrinkTextColumns(widths []int, maxWidth, minWidth int) {
	for total := t.totalWidth(widths); total > maxWidth; total-- {
		widest := 0
		for i := 1; i < len(widths); i++ {
			canShrink := widths[i] > minWidth && !slices.Contains(wholeColumns, t.header[i])
			if canShrink && (widest == 0 || widths[i] > widths[widest]) {
				widest = i
			}
		}
		if widest == 0 {
			return
		}
		widths[widest]--
	}
}
