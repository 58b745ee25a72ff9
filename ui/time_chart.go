package ui

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// One chart shows time on the Timeline, on Tonight, and for the machines of a rollout. It has a row for each job or
// machine, and a bar for each run. Positions are percentages in SVG attributes, because pages may not use styles.

// These limits keep a page small.
const (
	maxChartRows  = 120
	maxChartBars  = 900
	maxBarsPerRow = 64
)

// timeChart is the template data of the chart.
type timeChart struct {
	from, to api.Time
	Rows     []chartRow
	Ticks    []axisTick
	Now      string // position of the current time, or "" if that is outside the chart
	Legend   []barKind
	HasMany  bool // some bar stands for many runs
}

type chartRow struct {
	Name, URL string
	Bars      []chartBar
}

// chartBar is one run or step, or several that are too close together to be drawn apart.
type chartBar struct {
	barKind
	from, to   api.Time
	count      int
	Title, URL string // a bar without a URL is no link
	X, Width   string
}

// IsMany reports whether the bar stands for several runs, and so must not look like one long run.
func (b chartBar) IsMany() bool { return b.count > 1 && b.barKind != barMaintenance }

// barKind has a bar's CSS class, and its name in the legend.
type barKind struct{ Class, Label string }

var (
	barMaintenance = barKind{"band", "maintenance or paused"}
	barPlanned     = barKind{"plan", "planned"}
	barStarting    = barKind{"plan", "starting"}
	barOK          = barKind{"ok", "ok"}
	barRunning     = barKind{"run", "running"}
	barRebooting   = barKind{"boot", "reboot and check"}
	barSkipped     = barKind{"skip", "skipped"}
	barKilled      = barKind{"killed", "killed"}
	barFailed      = barKind{"bad", "failed"}

	// barKinds is the order of painting. Taller bars come first, so that a failure doesn't hide its retry.
	barKinds = []barKind{
		barMaintenance, barKilled, barFailed, barPlanned, barStarting, barOK, barRunning, barRebooting, barSkipped,
	}
)

// axisTick is a label on a chart's axis.
type axisTick struct{ X, Text string }

// newTimeChart lays out the rows. describe fills in the Title and URL of each bar that has no title, such as a merged
// one. It may be nil if each row has only a few bars.
func (p *page) newTimeChart(from, to api.Time, rows []chartRow, describe func(*chartRow, *chartBar)) *timeChart {
	c := &timeChart{from: from, to: max(to, from+1), Rows: rows}
	if now := api.TimeOf(p.now); now > from && now < to {
		c.Now = c.position(now)
	}
	limit := barLimit(rows)
	for i := range rows {
		row := &rows[i]
		for gap := max((to-from)/400, 1); describe != nil && len(row.Bars) > limit && gap < 2*(to-from); gap *= 2 {
			row.Bars = mergeBars(row.Bars, gap)
		}
		sortBars(row.Bars)
		for n := range row.Bars {
			bar := &row.Bars[n]
			if bar.Title == "" {
				describe(row, bar)
			}
			bar.X = c.position(bar.from)
			bar.Width = formatPercent(max(c.share(bar.to)-c.share(bar.from), 0.0005))
			c.HasMany = c.HasMany || bar.IsMany()
			if !slices.Contains(c.Legend, bar.barKind) {
				c.Legend = append(c.Legend, bar.barKind)
			}
		}
	}
	c.Ticks = c.ticksIn(p.zone)
	return c
}

// barLimit returns how many bars each row may have.
func barLimit(rows []chartRow) int {
	for limit := maxBarsPerRow; ; limit-- {
		total := 0
		for _, row := range rows {
			total += min(len(row.Bars), limit)
		}
		if total <= maxChartBars || limit == 1 {
			return limit
		}
	}
}

func sortBars(bars []chartBar) {
	slices.SortStableFunc(bars, func(a, b chartBar) int {
		return cmp.Or(slices.Index(barKinds, a.barKind)-slices.Index(barKinds, b.barKind), cmp.Compare(a.from, b.from))
	})
}

// mergeBars joins the bars of the same kind that are less than gap apart.
func mergeBars(bars []chartBar, gap api.Time) (merged []chartBar) {
	sortBars(bars)
	for _, bar := range bars {
		last := len(merged) - 1
		if last < 0 || merged[last].barKind != bar.barKind || bar.from-merged[last].to >= gap {
			merged = append(merged, bar)
			continue
		}
		first := merged[last]
		merged[last] = chartBar{
			barKind: bar.barKind, from: first.from, to: max(first.to, bar.to), count: first.count + bar.count,
		}
	}
	return merged
}

// share returns how much of the chart lies before t.
func (c *timeChart) share(t api.Time) float64 {
	return float64(min(max(t, c.from), c.to)-c.from) / float64(c.to-c.from)
}

func (c *timeChart) position(t api.Time) string { return formatPercent(c.share(t)) }

func formatPercent(share float64) string { return fmt.Sprintf("%.2f%%", 100*share) }

const oneDay = 24 * time.Hour

// tickSteps are the distances between labels. Those under a day divide it evenly.
var tickSteps = []time.Duration{
	time.Second, 5 * time.Second, 15 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute,
	15 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour, 3 * time.Hour, 6 * time.Hour, oneDay, 4 * oneDay,
}

// ticksIn returns up to ten labels, at round times of the zone's clock.
func (c *timeChart) ticksIn(zone *time.Location) (ticks []axisTick) {
	const maxTicks = 10
	from, to := c.from.Time().In(zone), c.to.Time()
	step := to.Sub(from) / maxTicks
	if i := slices.IndexFunc(tickSteps, func(d time.Duration) bool { return d >= step }); i >= 0 {
		step = tickSteps[i]
	}
	stepSeconds := int(step.Seconds())
	year, month, day := from.Date()
	second := (from.Hour()*secondsPerHour + from.Minute()*secondsPerMinute) / stepSeconds * stepSeconds
	for ; ; second += stepSeconds {
		at := time.Date(year, month, day, 0, 0, second, 0, zone)
		layout := "15:04"
		switch {
		case c.share(api.TimeOf(at)) > 0.95 || at.After(to): // there is no room for the label
			return ticks
		case at.Before(from):
			continue
		case step < time.Minute:
			layout = "15:04:05"
		case step > oneDay:
			layout = "2 Jan"
		case second%secondsPerDay == 0:
			layout = "Mon 2"
		}
		ticks = append(ticks, axisTick{X: c.position(api.TimeOf(at)), Text: at.Format(layout)})
	}
}

// describeJobBar names a bar in a job's row. A bar for several runs leads to their list.
func (p *page) describeJobBar(row *chartRow, bar *chartBar) {
	bar.Title = fmt.Sprintf("%s, %s: %s", row.Name, p.TimeRange(bar.from, bar.to), bar.Label)
	isRun := bar.barKind != barMaintenance && bar.barKind != barPlanned && bar.barKind != barSkipped
	switch {
	case bar.barKind == barMaintenance:
		return
	case bar.count > 1:
		bar.Title += ", " + formatNumber(bar.count) + " times"
	case bar.to > bar.from && bar.barKind != barRunning:
		bar.Title += ", " + formatDuration(int64(bar.to-bar.from))
	}
	if bar.URL == "" && isRun {
		bar.URL = buildURL("/ui/runs",
			"job", row.Name, "active_since", formatTimestamp(bar.from), "until", formatTimestamp(bar.to+1000))
	}
	bar.URL = cmp.Or(bar.URL, row.URL)
}
