package main

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

// row is one line of the result table.
type row struct {
	label        string
	value        string
	baseline     string // reference value from the same run, such as the best that the host can do
	ratio        float64
	budget       string
	withinBudget bool // ignored if budget is empty
}

// table collects rows and prints them.
type table struct {
	out        io.Writer
	rows       []row
	oldRows    []row // the same measurement with the nodes of an older commit
	overBudget int   // rows that exceeded their budget, in all measurements so far
}

func newTable(out io.Writer) *table { return &table{out: out} }

func (t *table) add(r row) { t.rows = append(t.rows, r) }

// keepAsOld turns the collected rows into a column for comparison with the next ones.
func (t *table) keepAsOld() {
	t.oldRows = t.rows
	t.rows = nil
}

// takeOldValue returns the value of the next old row with the given label, or "" if there is none.
func (t *table) takeOldValue(label string) string {
	i := slices.IndexFunc(t.oldRows, func(r row) bool { return r.label == label })
	if i < 0 {
		return ""
	}
	value := t.oldRows[i].value
	t.oldRows = t.oldRows[i+1:]
	return value
}

// print prints the collected rows and then clears them.
func (t *table) print(title string, elapsed time.Duration) {
	fmt.Fprintf(t.out, "\n%s (%s)\n", title, elapsed.Round(time.Second))
	w := tabwriter.NewWriter(t.out, 0, 0, 2, ' ', 0)
	oldHeader := ""
	if len(t.oldRows) > 0 {
		oldHeader = "old commit"
	}
	fmt.Fprintf(w, "figure\tmeasured\t%s\tbaseline\tratio\tbudget\t\n", oldHeader)
	for _, r := range t.rows {
		ratio, status := "", ""
		if r.ratio > 0 {
			ratio = fmt.Sprintf("%.2f", r.ratio)
		}
		if r.budget != "" {
			status = "ok"
			if !r.withinBudget {
				status = "over"
				t.overBudget++
			}
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
			r.label, r.value, t.takeOldValue(r.label), r.baseline, ratio, r.budget, status)
	}
	_ = w.Flush() // a failed write is evident from the missing output
	t.rows = nil
	t.oldRows = nil
}

// formatDuration formats d in microseconds, milliseconds or seconds, depending on its size.
func formatDuration(d time.Duration) string {
	switch {
	case d.Abs() < time.Millisecond:
		return fmt.Sprintf("%d µs", d.Microseconds())
	case d.Abs() < 10*time.Second:
		return fmt.Sprintf("%.1f ms", float64(d.Microseconds())/1000)
	default:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
}

func formatMiB(bytes float64) string { return fmt.Sprintf("%.1f MiB", bytes/(1<<20)) }
func formatKiB(bytes float64) string { return fmt.Sprintf("%.1f KiB", bytes/(1<<10)) }

// percentile returns the p-th percentile of values, where 0 is the minimum and 100 the maximum. It sorts values in
// place.
func percentile(values []time.Duration, p int) time.Duration {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[min(len(values)*p/100, len(values)-1)]
}

// median returns the median of values. It sorts values in place.
func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[len(values)/2]
}

func formatRate(v float64) string { return fmt.Sprintf("%.0f/s", v) }

// ratioRow compares a time with a baseline from the same run.
func ratioRow(label string, value, baseline time.Duration, baselineName string, maxRatio float64) row {
	ratio := float64(value) / float64(baseline)
	return row{
		label: label, value: formatDuration(value), baseline: formatDuration(baseline) + " (" + baselineName + ")",
		ratio: ratio, budget: fmt.Sprintf("≤ %g ×", maxRatio), withinBudget: ratio <= maxRatio,
	}
}
