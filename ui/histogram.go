package ui

import (
	"html/template"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// Layout of a runHistogram, in SVG units.
const (
	histogramStepWidth    = 10
	histogramHeight       = 60
	histogramMinBarHeight = 3
)

// runHistogram is a bar chart of search results. It divides the searched period into equal steps, and shows how many
// matching runs started in each.
type runHistogram struct {
	Width int
	// BarWidth grows with the number of steps, so that bars have the same width on the screen in every chart.
	BarWidth     int
	Bars         []histogramBar
	Labels       []string // four evenly spaced times on the axis
	Step         string   // length of a step, such as "1 h"
	PeakTime     api.Time // start of the step with the most runs
	PeakCount    int
	skippedSteps int // number of oldest steps that are left out, because the search didn't reach them
}

type histogramBar struct {
	X, Y, Height int
	Title, URL   string // URL narrows the search to the bar's time step
}

// newRunHistogram charts the runs in the search result m by their start time. It returns nil if there are no runs.
func (r *runListData) newRunHistogram(p *page, m *api.Messages) *runHistogram {
	if m.Runs == 0 {
		return nil
	}
	step := api.Time(m.ChartStepMillis)
	// m.Chart holds the number of runs in each step, oldest first.
	h := &runHistogram{Step: formatDuration(m.ChartStepMillis), PeakCount: slices.Max(m.Chart)}

	// A search goes back in time, and may stop early. Leave out the steps that it didn't reach, unless they have runs.
	stoppedEarly := m.Before != 0 // runs with numbers below m.Before were not searched
	if stoppedEarly {
		unsearchedMillis := max(m.SearchedBackTo-m.ChartFrom, 0)
		firstWithRuns := slices.IndexFunc(m.Chart, func(n int) bool { return n > 0 })
		h.skippedSteps = min(int(unsearchedMillis/step), firstWithRuns)
	}
	from := m.ChartFrom + api.Time(h.skippedSteps)*step
	counts := m.Chart[h.skippedSteps:]

	h.Width = histogramStepWidth * len(counts)
	h.BarWidth = max(len(counts)/10, 1)
	h.PeakTime = from + api.Time(slices.Index(counts, h.PeakCount))*step
	for i, n := range counts {
		at := from + api.Time(i)*step
		height := max(histogramHeight*n/h.PeakCount, histogramMinBarHeight)
		if n > 0 {
			h.Bars = append(h.Bars, histogramBar{
				X:      histogramStepWidth * i,
				Y:      histogramHeight - height,
				Height: height,
				Title:  formatCount(n, "run", "runs") + ", " + p.TimeRange(at, at+step),
				URL:    r.URLWith("since", formatTimestamp(at), "until", formatTimestamp(at+step)),
			})
		}
	}
	h.Labels = p.histogramLabels(from, api.Time(len(counts))*step)
	return h
}

// histogramLabels returns the labels of a runHistogram's time axis.
func (p *page) histogramLabels(from, lengthMillis api.Time) (labels []string) {
	layout := "Mon 15:04"
	if time.Duration(lengthMillis)*time.Millisecond > 4*24*time.Hour {
		layout = "2 Jan"
	}
	const labelCount = 4
	for i := range api.Time(labelCount) {
		at := from + lengthMillis*i/(labelCount-1)
		labels = append(labels, p.inUserZone(at).Format(layout))
	}
	return labels
}

// MessageChart draws a small chart of how often one message occurred. counts has one value for each time step of the
// search.
func (h *runHistogram) MessageChart(counts []int) template.HTML {
	const height, minBarHeight = 20, 2
	paths := svgPaths{} // grouped by CSS class: "base" for the horizontal axis, and "bad" for the vertical bars
	paths.add("base", "M0 %dH%d", height, h.Width)
	peak := max(slices.Max(counts), 1)
	for i, n := range counts[h.skippedSteps:] {
		if n > 0 {
			x := histogramStepWidth*i + histogramStepWidth/2
			barHeight := max(height*n/peak, minBarHeight)
			paths.add("bad", "M%d %dv-%d", x, height, barHeight)
		}
	}
	return paths.render("base", "bad")
}
