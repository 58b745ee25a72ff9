package term

import (
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/yuin/goldmark/v2/ast"
	extast "github.com/yuin/goldmark/v2/extension/ast"
)

const (
	// manualColumnGap is the number of spaces between the columns of a table in the manual.
	manualColumnGap = 2
	// minWrappedColumnWidth is the narrowest column in which wrapped text is still easy to read.
	minWrappedColumnWidth = 24
)

// renderTable renders a Markdown table as columns with wrapped cells. If the columns don't fit in width, each row
// becomes a short paragraph instead.
func (r *markdownRenderer) renderTable(table *extast.Table, width int) string {
	var rows [][]string // the first row is the header
	rowNodes := []ast.Node{table.FirstChild()}
	if body := table.FirstChild().NextSibling(); body != nil {
		rowNodes = slices.AppendSeq(rowNodes, body.Children())
	}
	for _, row := range rowNodes {
		var cells []string
		for item := row.FirstChild(); item != nil; item = item.NextSibling() {
			cells = append(cells, r.renderInlines(item))
		}
		rows = append(rows, cells)
	}

	widths, fits := fitWrappedColumns(rows, width)
	if !fits {
		return formatRowsAsParagraphs(rows[0], rows[1:], width)
	}

	// A rule of dashes separates the header from the other rows.
	rule := make([]string, len(widths))
	for i, columnWidth := range widths {
		rule[i] = strings.Repeat("-", columnWidth)
	}
	var b strings.Builder
	for _, row := range slices.Insert(rows, 1, rule) {
		b.WriteString(formatWrappedRow(row, widths))
	}
	return b.String()
}

// fitWrappedColumns chooses column widths so that the table fits in width. fits is false if a column would have to
// break a word, or become too narrow to read.
func fitWrappedColumns(rows [][]string, width int) (widths []int, fits bool) {
	// Begin with columns that need no wrapping. A column's minimum width must hold its longest word.
	widths = make([]int, len(rows[0]))
	minWidths := slices.Repeat([]int{minWrappedColumnWidth}, len(widths))
	for _, row := range rows {
		for i, content := range row {
			widths[i] = max(widths[i], text.StringWidthWithoutEscSequences(content))
			for word := range strings.FieldsSeq(content) {
				minWidths[i] = max(minWidths[i], text.StringWidthWithoutEscSequences(word))
			}
		}
	}

	// Take one character at a time from the widest column until the table fits.
	total := manualColumnGap * (len(widths) - 1)
	for _, columnWidth := range widths {
		total += columnWidth
	}
	for ; total > width; total-- {
		column, found := widestShrinkableColumn(widths, minWidths)
		if !found {
			return nil, false
		}
		widths[column]--
	}
	return widths, true
}

// widestShrinkableColumn returns the index of the widest column that is still above its minimum width.
func widestShrinkableColumn(widths, minWidths []int) (column int, found bool) {
	for i := range widths {
		if widths[i] <= minWidths[i] {
			continue
		}
		if !found || widths[i] > widths[column] {
			column, found = i, true
		}
	}
	return column, found
}

// formatWrappedRow formats one table row, wrapping each cell to its column's width.
func formatWrappedRow(row []string, widths []int) string {
	var lines []string
	columnStart := 0
	for column, content := range row {
		// The two string arguments of WrapText are the prefixes of the first line and of the later lines.
		wrapped := WrapText(content, "", "", widths[column])
		if column == 0 {
			// If there is room, indent the first cell's later lines. That shows where the next row begins.
			indented := WrapText(content, "", " ", widths[column])
			if text.LongestLineLen(indented) <= widths[column] {
				wrapped = indented
			}
		}

		// Append each line of the cell to the same line of the row.
		cellLines := slices.Collect(strings.Lines(wrapped))
		for i, line := range cellLines {
			if i == len(lines) {
				lines = append(lines, "")
			}
			lines[i] = text.Pad(lines[i], columnStart, ' ') + strings.TrimSuffix(line, "\n")
		}
		columnStart += widths[column] + manualColumnGap
	}

	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "\n") + "\n"
}

// formatRowsAsParagraphs formats each table row as a paragraph: the first cell on a line of its own, and the other
// cells indented below it.
func formatRowsAsParagraphs(header []string, rows [][]string, width int) string {
	var b strings.Builder
	for _, row := range rows {
		b.WriteString(WrapText(row[0], "", "", width))
		for i := 1; i < len(row); i++ {
			content := row[i]
			if len(row) > 2 && content != "" { // with several indented cells, label each with its header
				content = JoinNonEmpty(": ", header[i], content)
			}
			const firstLineIndent, laterLineIndent = "    ", "      "
			b.WriteString(WrapText(content, firstLineIndent, laterLineIndent, width))
		}
	}
	return b.String()
}
