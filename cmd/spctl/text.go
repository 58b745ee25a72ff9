package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/jedib0t/go-pretty/v6/text"
	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api"
	shown "github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/units"
)

// Colours, as ANSI parameters.
const (
	plain  = ""
	red    = "31"
	green  = "32"
	yellow = "33"
	blue   = "36"
	faint  = "2"
)

func isTerminal(f *os.File) bool {
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}

// widthOf gives the columns of a terminal, 0 where there is none.
func widthOf(f *os.File) int {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
}

// colored reports whether to paint.
func (c *cli) colored() bool {
	switch {
	case c.color == "always":
		return true
	case c.color == "never" || c.env("NO_COLOR") != "":
		return false
	case c.env("CLICOLOR_FORCE") != "" && c.env("CLICOLOR_FORCE") != "0":
		return true
	}
	return c.tty && c.env("TERM") != "dumb"
}

func (c *cli) paint(color, s string) string {
	if color == plain || s == "" || !c.colored() {
		return s
	}
	return "\x1b[" + color + "m" + s + "\x1b[0m"
}

// printable keeps names and texts of others from steering the terminal.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return ' '
		}
		if !unicode.IsPrint(r) {
			return '\uFFFD'
		}
		return r
	}, s)
}

// joined joins the parts that are not empty.
func joined(sep string, parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), sep)
}

// quote makes an argument of a shell out of a name.
func quote(name string) string { return shown.Word(printable(name)) }

// cell is a text of a table with its colour.
type cell struct{ text, color string }

// table lays out columns with two blanks between, a tight one with one; the last column is as long as it wants to be.
type table struct {
	head  []string
	rows  [][]cell
	tight bool
	more  int // the last columns, so many, are for -o wide
	name  int // the column that names a row, for -o name
}

// row adds a row; an argument is a string or a cell.
func (t *table) row(cells ...any) {
	var row []cell
	for _, v := range cells {
		one, ok := v.(cell)
		if !ok {
			one = cell{text: fmt.Sprint(v)}
		}
		one.text = printable(one.text)
		if one.text == "" {
			one.text = "-"
		}
		row = append(row, one)
	}
	t.rows = append(t.rows, row)
}

// show writes the table.
func (c *cli) show(t *table) {
	if c.format == formatName {
		c.showNames(t)
		return
	}
	if t.more > 0 && c.format != formatWide {
		t.head = t.head[:len(t.head)-t.more]
		for i := range t.rows {
			t.rows[i] = t.rows[i][:len(t.head)]
		}
	}
	gap := 2
	if t.tight {
		gap = 1
	}
	narrowed := func(widths []int) []int {
		if c.tty && c.width > 0 && c.format != formatWide {
			fit(widths, c.width-gap*(len(widths)-1))
		}
		return widths
	}
	usual := t.widths()
	common := narrowed(slices.Clone(usual))
	var b strings.Builder
	line := func(row []cell) {
		widths := common
		if own := widened(common, usual, row); own != nil {
			widths = narrowed(own)
		}
		for i, one := range row {
			shown := one.text
			if text.StringWidth(shown) > widths[i] {
				shown = text.Trim(shown, widths[i]-1) + "…"
			}
			b.WriteString(c.paint(one.color, shown))
			if i < len(row)-1 {
				b.WriteString(strings.Repeat(" ", max(widths[i]-text.StringWidth(shown), 0)+gap))
			}
		}
		b.WriteByte('\n')
	}
	head := make([]cell, len(t.head))
	for i, h := range t.head {
		head[i] = cell{h, faint}
	}
	line(head)
	for _, row := range t.rows {
		line(row)
	}
	c.stdout("%s", b.String())
}

func (c *cli) showNames(t *table) {
	for _, row := range t.rows {
		c.stdout("%s\n", row[t.name].text)
	}
}

// longCell is the width up to which a cell always widens its column.
const longCell = 40

// widths gives how wide each column wants to be. Cells that are far longer than most in their column don't count: one long name would
// otherwise pad every row.
func (t *table) widths() []int {
	widths, cells := make([]int, len(t.head)), make([]int, 0, len(t.rows))
	for i, h := range t.head {
		widths[i], cells = text.StringWidth(h), cells[:0]
		for _, row := range t.rows {
			if i < len(row) {
				cells = append(cells, text.StringWidth(row[i].text))
			}
		}
		slices.Sort(cells)
		for _, width := range cells {
			if width <= max(longCell, 2*cells[(len(cells)-1)/2]) || i == len(t.head)-1 {
				widths[i] = max(widths[i], width)
			}
		}
	}
	return widths
}

// widened gives the widths for a row that has a cell longer than usual, and nil for any other row.
func widened(common, usual []int, row []cell) (own []int) {
	for i, one := range row {
		if width := text.StringWidth(one.text); width > usual[i] {
			if own == nil {
				own = slices.Clone(common)
			}
			own[i] = width
		}
	}
	return own
}

// leastColumn and leastName are as narrow as columns are made for a terminal.
const (
	leastColumn = 8
	leastName   = 24
)

// fit takes from the widest columns until all fit into a line, from the first one last: it names the row, and people copy it.
func fit(widths []int, room int) {
	sum := 0
	for _, w := range widths {
		sum += w
	}
	for ; sum > room; sum-- {
		widest := 0
		for i := 1; i < len(widths); i++ {
			if widths[i] > leastColumn && (widest == 0 || widths[i] > widths[widest]) {
				widest = i
			}
		}
		if widest == 0 && widths[0] <= leastName {
			return
		}
		widths[widest]--
	}
}

// took gives a duration as people say it: 0.4s, 42s, 15m02s, 3h05m, 2d4h.
func took(d time.Duration) string {
	if d >= 10*time.Second {
		d = d.Round(time.Second)
	}
	switch {
	case d < 0:
		return "0.0s" // clocks of machines differ
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	default:
		return fmt.Sprintf("%dd%dh", int(d.Hours())/24, int(d.Hours())%24)
	}
}

// round gives a duration in its largest unit alone.
func round(d time.Duration) string {
	d = d.Round(time.Second)
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	default:
		return fmt.Sprintf("%dd", int(d.Hours())/24)
	}
}

// when gives an instant relative to now; null is a dash.
func (c *cli) when(t api.Time) string {
	if t == 0 {
		return "-"
	}
	d := c.now().Sub(t.Time())
	if d < 0 {
		return "in " + units.ShowSpan(-d)
	}
	return round(d) + " ago"
}

// span gives how long something took, or has taken by now.
func (c *cli) span(from, to api.Time) string {
	switch {
	case from == 0:
		return "-"
	case to == 0:
		return took(c.now().Sub(from.Time()))
	default:
		return took(to.Time().Sub(from.Time()))
	}
}

func size(n uint64) string { return units.RoundSize(n) }
