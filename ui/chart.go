package ui

import (
	"fmt"
	"html/template"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// This file draws small bar charts of job starts as SVG. Successes rise above a horizontal baseline, and failures and
// kills hang below it. Colors come from CSS classes, because pages may not use style attributes.
//
// Each bar is a line in SVG path syntax: "M2 8" moves to x=2, y=8, then "V2" draws to y=2, or "v6" draws 6 units down.

// svgPaths collects the shapes of a chart. It maps each CSS class to the SVG path data that is drawn with that class.
type svgPaths map[string]*strings.Builder

func (p svgPaths) add(class, format string, args ...any) {
	if p[class] == nil {
		p[class] = &strings.Builder{}
	}
	fmt.Fprintf(p[class], format, args...)
}

// render returns one SVG path element per CSS class, in the given order. It skips classes without path data.
func (p svgPaths) render(classes ...string) template.HTML {
	var b strings.Builder
	for _, class := range classes {
		if p[class] != nil {
			b.WriteString(`<path class="` + class + `" d="` + p[class].String() + `"/>`)
		}
	}
	return template.HTML(b.String()) //nolint:gosec // only numbers and constant class names
}

// chartClass returns the CSS class for drawing a run, a machine's result or a skipped start in a chart: "ok", "run",
// "bad", "killed" or "skip". runClass is an [api.Run.Class], or empty for a machine's result.
func chartClass(state, runClass string) string {
	class := stateClass(state)
	switch {
	case runClass == api.ClassFailed:
		return "bad"
	case class == "ok", class == "run", class == "bad":
		return class
	case state == "killed":
		return "killed"
	default:
		return "skip"
	}
}

// sparkline draws the last 20 starts of a job or machine, with the newest on the right.
func sparkline(starts []api.Start) template.HTML {
	const (
		maxMarks    = 20
		markSpacing = 4
	)
	if len(starts) > maxMarks {
		starts = starts[len(starts)-maxMarks:]
	}
	if len(starts) == 0 {
		return ""
	}

	paths := svgPaths{}
	counts := map[string]int{}
	emptySlots := maxMarks - len(starts)
	for i, s := range starts {
		x := (emptySlots+i)*markSpacing + markSpacing/2
		class := chartClass(s.State, s.Class)
		counts[class]++
		switch class {
		case "bad", "killed":
			paths.add(class, "M%d 10v6", x) // below the baseline
		case "skip":
			paths.add(class, "M%d 8v2", x) // on the baseline
		default:
			paths.add(class, "M%d 8V2", x) // above the baseline
		}
	}

	// Describe the chart for screen readers.
	kinds := []struct{ class, label string }{
		{"ok", "ok"}, {"bad", "failed"}, {"killed", "killed"}, {"skip", "did not start"}, {"run", "running"},
	}
	var labels []string
	for _, kind := range kinds {
		if counts[kind.class] > 0 {
			labels = append(labels, fmt.Sprintf("%d %s", counts[kind.class], kind.label))
		}
	}

	openTag := fmt.Sprintf(`<svg class="spark" viewBox="0 0 80 18" role="img" aria-label="last %s: %s">`,
		formatCount(len(starts), "start", "starts"), strings.Join(labels, ", "))
	marks := paths.render("ok", "bad", "killed", "skip", "run")
	return template.HTML(openTag) + marks + "</svg>" //nolint:gosec // no user input
}

// jobStartsChart is the Overview page's chart of job starts per minute, from an hour ago to an hour ahead.
type jobStartsChart struct {
	Width   int
	Paths   template.HTML
	Labels  []string // five times on the axis; the middle one is now
	Started int
	Failed  int
	Killed  int
	Skipped int
	Planned int
}

// Vertical layout of a jobStartsChart, in SVG units.
const (
	chartHeight = 100
	// chartBaseline is the distance from the top of the chart to the base of the bars.
	chartBaseline = 76
	chartMaxAbove = 72 // the longest bar above the baseline
	chartMaxBelow = 22 // the longest bar below the baseline

	// chartMinAbove and the next two constants are minimum bar heights. They keep a bar visible even if it represents
	// only one run.
	chartMinAbove           = 5
	chartMinFailed          = 9
	chartMinKilledOrSkipped = 4
)

func (p *page) newJobStartsChart(m api.Minutes) jobStartsChart {
	chart := jobStartsChart{Width: len(m.OK), Paths: drawStartsPerMinute(m)}
	for i := range m.OK {
		chart.Started += m.OK[i] + m.Failed[i] // OK counts every run that did not fail, even a killed one
		chart.Failed += m.Failed[i]
		chart.Killed += m.Killed[i]
		chart.Skipped += m.Skipped[i]
		chart.Planned += m.Planned[i]
	}
	for _, offset := range []time.Duration{0, 30 * time.Minute, time.Hour, 90 * time.Minute, 2 * time.Hour} {
		at := m.From + api.Time(offset.Milliseconds())
		chart.Labels = append(chart.Labels, p.HourMinute(at))
	}
	return chart
}

// drawStartsPerMinute draws the bars of a jobStartsChart. Each minute is one SVG unit wide.
func drawStartsPerMinute(m api.Minutes) template.HTML {
	scale := barScale{peak: 1}
	for i := range m.OK {
		scale.peak = max(scale.peak, m.OK[i]+m.Failed[i], m.Planned[i])
	}

	paths := svgPaths{}
	for i := range m.OK {
		x := float64(i) + .5 // the middle of the minute
		killed := m.Killed[i]
		ok := m.OK[i] - killed // the API's OK count includes killed runs

		// Successful and planned starts rise from the baseline.
		if ok > 0 {
			paths.addBarUp("ok", x, scale.height(ok, chartMinAbove, chartMaxAbove))
		}
		if m.Planned[i] > 0 {
			const outlineWidth = 1.2
			height := scale.height(m.Planned[i], chartMinAbove, chartMaxAbove)
			paths.addBarUp("plan", x, height)
			paths.addBarUp("hollow", x, height-outlineWidth) // covers the inside of the bar, leaving an outline
		}

		// Failed, killed and skipped starts are stacked below the baseline, down to the chart's edge at most.
		const gapBelowBaseline = 2.0
		y := chartBaseline + gapBelowBaseline
		if m.Failed[i] > 0 {
			height := scale.height(m.Failed[i], chartMinFailed, chartMaxBelow)
			y = paths.addBarDown("bad", x, y, height)
		}
		if killed > 0 {
			height := scale.height(killed, chartMinKilledOrSkipped, chartMaxBelow/2)
			y = paths.addBarDown("killed", x, y, min(height, chartHeight-y))
		}
		if m.Skipped[i] > 0 {
			height := scale.height(m.Skipped[i], chartMinKilledOrSkipped, chartMaxBelow/2)
			paths.addBarDown("skip", x, y, min(height, chartHeight-y))
		}
	}
	return paths.render("ok", "bad", "killed", "skip", "plan", "hollow")
}

// barScale scales the bars of a jobStartsChart to the number of starts in the busiest minute.
type barScale struct{ peak int }

func (s barScale) height(starts, minHeight, maxHeight int) float64 {
	return float64(minHeight) + float64(starts)/float64(s.peak)*float64(maxHeight-minHeight)
}

// addBarUp draws a bar that rises from chartBaseline.
func (p svgPaths) addBarUp(class string, x, height float64) {
	p.add(class, "M%.1f %dv-%.1f", x, chartBaseline, height)
}

// addBarDown draws a bar downward from the y coordinate top. It returns the y coordinate of the bar's lower end.
func (p svgPaths) addBarDown(class string, x, top, height float64) (bottom float64) {
	p.add(class, "M%.1f %.1fv%.1f", x, top, height)
	return top + height
}
