package term

import (
	"slices"
	"strings"
)

// On a terminal, no value in a table is ever cut. A table that is too wide gives way in this order, until it fits:
//
//  1. Remarks move below their rows.
//  2. Values get lines of their own, if they are so long that the next two steps would not be enough.
//  3. Optional columns are dropped.
//  4. Cells wrap between words.
//
// All widths are in terminal columns.

const (
	// minWrapWidth is the width up to which a cell stays on one line.
	minWrapWidth = 18
	// minRemarkWidth is the same for a cell that holds sentences.
	minRemarkWidth = 45
	// belowRowIndent begins each line that has moved below its row.
	belowRowIndent = "    "
)

// fit rearranges t for a terminal. It returns the widths of the remaining columns, and the names of the dropped ones.
func (t *Table) fit(maxWidth int) (widths []int, dropped []string) {
	fits := func(widths []int) bool { return t.totalWidth(widths) <= maxWidth }
	if t.EndsWithRemarks && !fits(t.wrappedWidths(maxWidth, minRemarkWidth)) {
		t.moveColumnBelowRows(len(t.Header)-1, "")
		t.EndsWithRemarks = false
	}
	if !fits(t.wrappedWidths(maxWidth, minRemarkWidth)) {
		t.moveResultRemarksBelowRows()
	}

	for !fits(t.requiredWidths()) && len(t.Header) > 1 {
		t.moveLongestValues(t.requiredWidths())
	}
	for _, name := range t.OptionalColumns {
		if column := slices.Index(t.Header, name); column >= 0 && !fits(t.wrappedWidths(maxWidth, minRemarkWidth)) {
			t.removeColumn(column)
			dropped = append(dropped, name)
		}
	}

	// Wrap as little as possible, beginning with the widest column.
	narrowest := t.wrappedWidths(minWrapWidth, minRemarkWidth)
	widths = t.wrappedWidths(maxWidth, maxWidth)
	for limit := maxWidth - 1; limit >= minWrapWidth; limit-- {
		for column := len(widths) - 1; column >= 0 && !fits(widths); column-- {
			if widths[column] > max(limit, narrowest[column]) {
				widths[column] = t.wrappedWidth(column, limit)
			}
		}
	}
	return widths, dropped
}

// requiredWidths returns the least width of each column. An optional column needs none, not even its gap.
func (t *Table) requiredWidths() []int {
	widths := t.wrappedWidths(minWrapWidth, minRemarkWidth)
	for column, name := range t.Header {
		if slices.Contains(t.OptionalColumns, name) {
			widths[column] = -t.columnGap()
		}
	}
	return widths
}

// wrappedWidths returns the width that each column needs if cells wrap at limit, and remarks at remarkLimit.
func (t *Table) wrappedWidths(limit, remarkLimit int) (widths []int) {
	for column := range t.Header {
		if t.EndsWithRemarks && column == len(t.Header)-1 {
			limit = remarkLimit
		}
		widths = append(widths, t.wrappedWidth(column, limit))
	}
	return widths
}

func (t *Table) wrappedWidth(column, limit int) int {
	width := Width(t.Header[column])
	for _, row := range t.rows {
		if len(row.cells[column].Text) <= width {
			continue // no text is wider than it has bytes
		}
		for _, line := range t.wrapCell(row.cells, column, limit) {
			width = max(width, Width(line))
		}
	}
	return width
}

// wrapCell returns the lines of a cell. The name in the first column stays whole, even if it has spaces, because its
// second line would look like another row.
func (t *Table) wrapCell(cells []Cell, column, width int) []string {
	if column == 0 && t.NameColumn == 0 {
		return []string{cells[0].Text}
	}
	return strings.Split(WrapLine(cells[column].Text, "", width), "\n")
}

// moveLongestValues takes the longest values out of their column. Those of the first column move above their rows. Any
// other column moves below the rows as a whole.
func (t *Table) moveLongestValues(widths []int) {
	column := 1 + slices.Index(widths[1:], slices.Max(widths[1:]))
	if widths[0] <= max(widths[column], minWrapWidth, Width(t.Header[0])) {
		t.moveColumnBelowRows(column, strings.ToLower(t.Header[column])+": ")
		return
	}

	// Names of about the same length move together, so that their rows look alike.
	for _, row := range t.rows {
		if Width(row.cells[0].Text) > widths[0]*3/4 {
			row.above = row.cells[0]
			row.cells[0] = Cell{}
		}
	}
}

func (t *Table) moveColumnBelowRows(column int, label string) {
	for _, row := range t.rows {
		if item := row.cells[column]; item.Text != emptyCellText {
			row.below = append(row.below, Cell{label + item.Text, item.Color})
		}
	}
	t.removeColumn(column)
}

// moveResultRemarksBelowRows shortens results such as "running, still fails on web-01" to their first part.
func (t *Table) moveResultRemarksBelowRows() {
	column := slices.IndexFunc(t.Header, func(name string) bool { return strings.HasSuffix(name, "RESULT") })
	if column < 0 {
		return
	}
	for _, row := range t.rows {
		result := &row.cells[column]
		if first, rest, found := strings.Cut(result.Text, ", "); found && Width(result.Text) > minWrapWidth {
			result.Text = first
			row.below = slices.Insert(row.below, 0, Cell{rest, result.Color})
		}
	}
}

func (t *Table) totalWidth(widths []int) int {
	total := t.columnGap() * (len(widths) - 1)
	for _, width := range widths {
		total += width
	}
	return total
}
