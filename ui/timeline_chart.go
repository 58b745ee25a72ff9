package ui

import (
	"fmt"
	"html/template"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// The Timeline page draws one horizontal lane for each job, as an SVG image. y runs from 0 at the top to 22 at the
// bottom, with a baseline at 11. Time runs from left to right. A single start is usually a vertical mark, and many
// starts close together form a horizontal band. In SVG path syntax, "M5 10V3" is a vertical line from (5, 10) to y=3,
// and "M5 16H40" is a horizontal line from (5, 16) to x=40.

// laneWidth is the width of a job's row in the timeline, in SVG units.
const laneWidth = 2880

// minBandWidth is the minimum width of a horizontal band on the timeline, in SVG units. Runs that would be narrower are
// drawn as a vertical mark instead.
const minBandWidth = 12

// timelineLane is one job's row in the timeline.
type timelineLane struct {
	Job         string
	Paths       template.HTML
	Description string
}

// shadeClass is the CSS class of the shaded areas that show maintenance windows and pauses.
const shadeClass = "band"

// laneShape defines how to draw runs at one height within a row of the timeline. Its fields are format strings for SVG
// path data.
type laneShape struct {
	markFormat string // takes x
	bandFormat string // takes the left and the right x
}

var (
	aboveBaseline = laneShape{markFormat: "M%d 10V3", bandFormat: "M%d 6.5H%d"}
	onBaseline    = laneShape{markFormat: "M%d 9V13", bandFormat: "M%d 11H%d"}
	belowBaseline = laneShape{markFormat: "M%d 12V20", bandFormat: "M%d 16H%d"}
)

// laneSeries defines how the timeline draws each kind of run.
var laneSeries = []struct {
	class string // CSS class
	label string
	shape laneShape
	spans func(*api.Lane) []api.Span
}{
	{"ok", "ok", aboveBaseline, func(l *api.Lane) []api.Span { return l.OK }},
	{"bad", "failed", belowBaseline, func(l *api.Lane) []api.Span { return l.Failed }},
	{"killed", "killed", belowBaseline, func(l *api.Lane) []api.Span { return l.Killed }},
	{"skip", "skipped", onBaseline, func(l *api.Lane) []api.Span { return l.Skipped }},
	{"run", "running", aboveBaseline, func(l *api.Lane) []api.Span { return l.Running }},
	{"plan", "planned", aboveBaseline, func(l *api.Lane) []api.Span { return l.Planned }},
}

// timeAxis maps times to horizontal positions in the timeline. Its bounds are in Unix milliseconds.
type timeAxis struct{ from, to int64 }

// position returns the x coordinate of t in a lane. A time outside the axis is placed at the nearest end.
func (a timeAxis) position(t api.Time) int {
	length := a.to - a.from
	offset := max(int64(t)-a.from, 0)
	offset = min(offset, length)
	return int(offset * laneWidth / length)
}

// drawLane draws one job's row of the timeline.
func (a timeAxis) drawLane(lane *api.Lane) timelineLane {
	paths := svgPaths{}
	counts := map[string]int{}

	// Shade the maintenance windows and pauses.
	const minShadeWidth = 4
	for _, window := range lane.Off {
		left := a.position(window.From)
		right := laneWidth // for a window without an end
		if window.To != 0 {
			right = a.position(window.To)
		}
		right = max(right, left+minShadeWidth)
		paths.add(shadeClass, "M%d 0H%dV22H%dz", left, right, left) // a rectangle of the lane's full height
	}

	// Draw the starts. A span holds one start, or N starts that are too close together to draw separately.
	for _, series := range laneSeries {
		for _, span := range series.spans(lane) {
			counts[series.class] += max(span.N, 1)
			from := a.position(span.From)
			to := a.position(span.To)
			switch {
			case to-from < minBandWidth:
				paths.add(series.class, series.shape.markFormat, from)
			case series.class == "plan": // a band of planned starts has only its top and bottom edges
				paths.add(series.class, "M%d 3H%dM%d 9.5H%d", from, to, from, to)
			default:
				paths.add(series.class+" many", series.shape.bandFormat, from, to)
			}
		}
	}

	// Describe the lane in words.
	labels := []string{}
	for _, series := range laneSeries {
		if count := counts[series.class]; count > 0 {
			labels = append(labels, fmt.Sprintf("%s %s", formatNumber(count), series.label))
		}
	}

	// Later classes are painted over earlier ones.
	svg := paths.render(shadeClass, "ok many", "ok", "killed many", "killed", "bad many", "bad",
		"skip many", "skip", "run many", "run", "plan")
	return timelineLane{Job: lane.Job, Paths: svg, Description: strings.Join(labels, ", ")}
}

// Legend returns the timeline's legend, which shows each kind of mark and its meaning.
func (*timelineData) Legend() template.HTML {
	// An entry is an icon 16 units wide, followed by a label. The arguments are the class, the path data and the label.
	const entryFormat = `<span><svg class="chart" viewBox="0 0 16 22" aria-hidden="true">` +
		`<path class="%s" d="%s"/><path class="base" d="M0 11H16"/></svg>%s</span> `
	const iconCenter = 8
	var b strings.Builder
	for _, series := range laneSeries {
		fmt.Fprintf(&b, entryFormat, series.class, fmt.Sprintf(series.shape.markFormat, iconCenter), series.label)
	}
	fmt.Fprintf(&b, entryFormat, shadeClass, "M0 0H16V22H0z", "maintenance or paused")
	return template.HTML(b.String()) //nolint:gosec // only constants
}

// axisLabel is a label on the time axis of the Timeline page.
type axisLabel struct {
	Text  string
	IsDay bool
	IsNow bool
}

// maxWeekdayAxisLength is the longest time axis that uses weekday names as labels. A longer axis uses dates.
const maxWeekdayAxisLength = 9 * 24 * time.Hour

// axisLabels returns evenly spaced labels for the time axis: one per day, per two hours or per hour, depending on the
// length of the period.
func (p *page) axisLabels(from, to time.Time) (labels []axisLabel) {
	step := 2 * time.Hour
	length := to.Sub(from)
	switch {
	case length > maxWeekdayAxisLength:
		return dateAxisLabels(from.In(p.zone), to)
	case length > 48*time.Hour:
		step = 24 * time.Hour
	case length < 20*time.Hour:
		step = time.Hour
	}
	isDaily := step == 24*time.Hour

	for at := from.In(p.zone); at.Before(to); at = at.Add(step) {
		containsNow := !p.now.Before(at) && p.now.Before(at.Add(step))
		isFirstAfterMidnight := at.Hour() < int(step.Hours())
		beginsNewDay := isFirstAfterMidnight && len(labels) > 0
		switch {
		case containsNow && !isDaily:
			labels = append(labels, axisLabel{Text: "now", IsNow: true})
		case beginsNewDay || isDaily:
			labels = append(labels, axisLabel{Text: at.Format("Mon"), IsDay: true})
		default:
			labels = append(labels, axisLabel{Text: at.Format("15:04")})
		}
	}
	return labels
}

// dateAxisLabels returns one label per day. At most six of them have a date, and the others are blank to make room.
func dateAxisLabels(from, to time.Time) []axisLabel {
	const day = 24 * time.Hour
	const maxDates = 6
	days := int((to.Sub(from) + day - 1) / day) // rounded up
	// Phones hide every second label, so the dates must be an even number of days apart. Use the smallest even
	// number above days/maxDates.
	daysPerDate := 2 * (days/(2*maxDates) + 1)
	labels := make([]axisLabel, days)
	for i := 0; i+daysPerDate <= days; i += daysPerDate {
		labels[i] = axisLabel{Text: from.AddDate(0, 0, i).Format("2\u00a0Jan"), IsDay: true}
	}
	return labels
}
