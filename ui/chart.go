package ui

import (
	"fmt"
	"html/template"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// Charts are SVG. The x coordinate is a position or a minute, so no page needs a style attribute. Successes are drawn
// above the baseline, failures and kills below it, and skipped starts on it.

// svgPaths collects the SVG path data of a chart by CSS class.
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

// chartClass returns the CSS class that charts use for a start in the given state. The state "no-targets" is drawn as a
// failure, or as a skipped start if didNotRun is true.
func chartClass(state string, didNotRun bool) string {
	switch class := stateClass(state); {
	case class == "ok", class == "run", class == "bad":
		return class
	case state == "killed":
		return "killed"
	case state == "no-targets" && !didNotRun:
		return "bad"
	default:
		return "skip"
	}
}

// sparkline draws the last 20 starts of a job or machine, with the newest on the right.
func sparkline(starts []api.Start) template.HTML {
	if len(starts) > 20 {
		starts = starts[len(starts)-20:]
	}
	if len(starts) == 0 {
		return ""
	}
	paths := svgPaths{}
	counts := map[string]int{}
	for i, s := range starts {
		x := 2 + 4*(20-len(starts)+i)
		class := chartClass(s.State, s.DidNotRun)
		counts[class]++
		switch class {
		case "bad", "killed":
			paths.add(class, "M%d 10v6", x)
		case "skip":
			paths.add(class, "M%d 8v2", x)
		default:
			paths.add(class, "M%d 8V2", x)
		}
	}
	labels := []string{}
	for _, part := range []struct{ class, label string }{
		{"ok", "ok"}, {"bad", "failed"}, {"killed", "killed"}, {"skip", "did not start"}, {"run", "running"},
	} {
		if counts[part.class] > 0 {
			labels = append(labels, fmt.Sprintf("%d %s", counts[part.class], part.label))
		}
	}
	svg := fmt.Sprintf(`<svg class="spark" viewBox="0 0 80 18" role="img" aria-label="last %s: %s">`,
		formatCount(len(starts), "start", "starts"), strings.Join(labels, ", "))
	marks := paths.render("ok", "bad", "killed", "skip", "run")
	return template.HTML(svg) + marks + "</svg>" //nolint:gosec // no user input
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

// Vertical layout of a jobStartsChart, which is 100 units high: the position of the baseline, and the longest bars
// above and below it.
const (
	chartBaseline = 76
	chartMaxAbove = 72
	chartMaxBelow = 22
)

func (p *page) newJobStartsChart(m api.Minutes) jobStartsChart {
	chart := jobStartsChart{Width: len(m.OK)}
	peak := 1
	for i := range m.OK {
		peak = max(peak, m.OK[i]+m.Failed[i], m.Planned[i])
		chart.Started += m.OK[i] + m.Failed[i]
		chart.Failed += m.Failed[i]
		chart.Skipped += m.Skipped[i]
		chart.Planned += m.Planned[i]
	}
	height := func(n, minHeight, maxHeight int) float64 {
		return float64(minHeight) + float64(n)/float64(peak)*float64(maxHeight-minHeight)
	}
	paths := svgPaths{}
	for i := range m.OK {
		x := float64(i) + .5
		killed := 0
		if m.Killed != nil {
			killed = m.Killed[i]
		}
		chart.Killed += killed
		if n := m.OK[i] - killed; n > 0 {
			paths.add("ok", "M%.1f %dv-%.1f", x, chartBaseline, height(n, 5, chartMaxAbove))
		}
		if n := m.Planned[i]; n > 0 {
			paths.add("plan", "M%.1f %dv-%.1f", x, chartBaseline, height(n, 5, chartMaxAbove))
			paths.add("hollow", "M%.1f %dv-%.1f", x, chartBaseline, height(n, 5, chartMaxAbove)-1.2)
		}
		y := chartBaseline + 2.0
		if n := m.Failed[i]; n > 0 {
			h := height(n, 9, chartMaxBelow)
			paths.add("bad", "M%.1f %.1fv%.1f", x, y, h)
			y += h
		}
		if killed > 0 {
			h := min(height(killed, 4, chartMaxBelow/2), 100-y)
			paths.add("killed", "M%.1f %.1fv%.1f", x, y, h)
			y += h
		}
		if n := m.Skipped[i]; n > 0 {
			paths.add("skip", "M%.1f %.1fv%.1f", x, y, min(height(n, 4, chartMaxBelow/2), 100-y))
		}
	}
	chart.Paths = paths.render("ok", "bad", "killed", "skip", "plan", "hollow")
	for _, minutes := range []int{0, 30, 60, 90, 120} {
		chart.Labels = append(chart.Labels, (m.From + api.Time(minutes*60_000)).Time().In(p.zone).Format("15:04"))
	}
	return chart
}
