package ui

import (
	"fmt"
	"html"
	"html/template"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// A job's page has an SVG bar chart of its recent and upcoming starts. The chart is 160 units high, with a horizontal
// baseline in the middle. As always in SVG, y grows downward.

// Layout of the chart of a job's durations, in SVG units.
const (
	// barWidth is the width of one bar, including the space between bars.
	barWidth     = 24
	minBarHeight = 3
	maxBarHeight = 72
	barBaseline  = 80 // the baseline's distance from the top
)

// minBarSlots is the minimum number of bars that the chart of a job's durations has room for. Otherwise, the few bars
// of a new job would be stretched to fill the page.
const minBarSlots = 40

// durationChart is the template data of the chart of a job's durations.
type durationChart struct {
	Bars          template.HTML
	Width         int
	LongestMillis int64 // the duration at the top of the scale
	Ticks         []axisTick
}

// drawDurationChart draws a bar for each of the job's recent starts, oldest first, followed by its upcoming starts.
// Successes point up, failures point down, and the height shows the duration.
func (p *page) drawDurationChart(detail *api.JobDetail, starts []*startWithRetries) *durationChart {
	barCount := len(starts) + len(detail.Upcoming)
	if barCount == 0 {
		return nil
	}
	longestMillis := max(detail.UsualMillis, 1)
	for _, s := range starts {
		longestMillis = max(longestMillis, p.elapsedMillis(&s.RunSummary))
	}

	// Draw the past starts. Unused slots stay empty on the left.
	var b strings.Builder
	x := max(minBarSlots-barCount, 0) * barWidth
	width := x + barCount*barWidth
	var ticks []axisTick
	nextTickX := 0
	for _, s := range slices.Backward(starts) { // starts is sorted newest first
		at := s.Started
		if s.Skip != nil {
			at = s.Skip.First
		}
		if x >= nextTickX && (x < width*4/5 || len(ticks) == 0) {
			ticks = append(ticks, axisTick{formatPercent(float64(x) / float64(width)), p.timeText(at)})
			nextTickX = x + width/5
		}
		if s.Skip != nil {
			p.drawSkippedBar(&b, x, s)
		} else {
			p.drawRunBar(&b, x, s, longestMillis)
		}
		x += barWidth
	}
	nowX := x

	// Draw the upcoming starts, with the duration that they are expected to have.
	expectedMillis := detail.UsualMillis
	if expectedMillis == 0 && detail.Last != nil {
		expectedMillis = p.elapsedMillis(detail.Last)
	}
	expectedHeight := durationBarHeight(min(expectedMillis, longestMillis), longestMillis)
	for _, at := range detail.Upcoming {
		p.drawPlannedBar(&b, x, at, expectedHeight)
		x += barWidth
	}

	// Draw three lines: the baseline, the usual duration, and the current time.
	fmt.Fprintf(&b, `<path class="plan" d="M0 %dH%d"/>`, barBaseline, x)
	if detail.UsualMillis > 0 && nowX > 0 {
		// The line is level with the top of a bar that has the usual duration.
		share := float64(detail.UsualMillis) / float64(longestMillis)
		usualY := barBaseline - minBarHeight - share*(maxBarHeight-minBarHeight)
		fmt.Fprintf(&b, `<path class="usual" d="M0 %.1fH%d"/>`, usualY, nowX)
	}
	fmt.Fprintf(&b, `<path class="now" d="M%d 0V160"/>`, nowX)
	fmt.Fprintf(&b, `<path class="base" d="M0 %dH%d"/>`, barBaseline-maxBarHeight, x) // the top of the scale

	bars := template.HTML(b.String()) //nolint:gosec // all text in it is escaped
	return &durationChart{Bars: bars, Width: width, LongestMillis: longestMillis, Ticks: ticks}
}

// drawRunBar draws the bar of a run, as a link to the run's page.
func (p *page) drawRunBar(b *strings.Builder, x int, s *startWithRetries, longestMillis int64) {
	elapsed := p.elapsedMillis(&s.RunSummary)
	height := durationBarHeight(elapsed, longestMillis)
	class := chartClass(s.State, s.Class)
	var top float64
	switch class {
	case "bad", "killed": // pointing down
		top = barBaseline
	case "skip": // on the baseline, like a skipped start
		height = 8
		top = barBaseline - height/2
	default: // "ok" and "run" (still running), pointing up
		top = barBaseline - height
	}

	started := p.timeText(s.Started)
	title := fmt.Sprintf("%s: %s, %s", started, stateLabel(s.State), formatDuration(elapsed))
	if class == "run" {
		title = started + ": running"
	}
	fmt.Fprintf(b, `<a href="%s" tabindex="-1" class="%s">`, html.EscapeString(runURL(s.ID)), class)
	drawTooltip(b, x, title)
	// The visible part of a bar is centered in its barWidth.
	fmt.Fprintf(b, `<rect x="%d" y="%.1f" width="16" height="%.1f"/></a>`, x+4, top, height)
}

// drawSkippedBar draws a small mark, centered on the baseline, for one or more skipped starts.
func (p *page) drawSkippedBar(b *strings.Builder, x int, s *startWithRetries) {
	b.WriteString(`<g class="skip">`)
	drawTooltip(b, x, p.TimeRange(s.Skip.First, s.Skip.Last)+": skipped: "+stateLabel(s.Skip.Reason))
	fmt.Fprintf(b, `<rect x="%d" y="76" width="16" height="8"/></g>`, x+4)
}

func (p *page) drawPlannedBar(b *strings.Builder, x int, at api.Time, height float64) {
	b.WriteString(`<g class="plan">`)
	drawTooltip(b, x, "planned "+p.timeText(at))
	fmt.Fprintf(b, `<rect x="%d" y="%.1f" width="14" height="%.1f"/></g>`, x+5, barBaseline-height, height)
}

// drawTooltip adds the tooltip of the bar at x. It also draws a rectangle over the chart's full height, so that even a
// short bar is easy to point at.
func drawTooltip(b *strings.Builder, x int, text string) {
	fmt.Fprintf(b, `<title>%s</title>`, html.EscapeString(text))
	fmt.Fprintf(b, `<rect class="hit" x="%d" width="%d" height="160"/>`, x, barWidth)
}

// durationBarHeight scales a duration so that the longest one gets maxBarHeight.
func durationBarHeight(millis, longestMillis int64) float64 {
	return minBarHeight + float64(millis)/float64(longestMillis)*(maxBarHeight-minBarHeight)
}
