package ui

import (
	"html/template"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// runHistogram is a bar chart of search results: the number of matching runs by start time. In SVG units, each time
// step is 10 wide and the tallest bar is 60 high.
type runHistogram struct {
	Width int
	// BarWidth grows with the number of steps, so that bars have the same width on the screen in every chart.
	BarWidth     int
	Bars         []histogramBar
	Labels       []string
	Step         string
	PeakTime     api.Time // start of the step with the most runs
	PeakCount    int
	skippedSteps int // leading steps that were not searched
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
	h := &runHistogram{Step: formatDuration(m.ChartStepMillis), PeakCount: slices.Max(m.Chart)}
	if m.Before != 0 {
		firstWithRuns := slices.IndexFunc(m.Chart, func(n int) bool { return n > 0 })
		h.skippedSteps = min(int(max(m.Reached-m.ChartFrom, 0)/step), firstWithRuns)
	}
	from := m.ChartFrom + api.Time(h.skippedSteps)*step
	counts := m.Chart[h.skippedSteps:]
	h.Width = 10 * len(counts)
	h.PeakTime = from + api.Time(slices.Index(counts, h.PeakCount))*step
	h.BarWidth = max(len(counts)/10, 1)
	for i, n := range counts {
		at := from + api.Time(i)*step
		height := max(60*n/h.PeakCount, 3)
		if n > 0 {
			h.Bars = append(h.Bars, histogramBar{
				X:      10 * i,
				Y:      60 - height,
				Height: height,
				Title:  formatCount(n, "run", "runs") + ", " + p.TimeRange(at, at+step),
				URL:    r.URLWith("since", formatTimestamp(at), "until", formatTimestamp(at+step)),
			})
		}
	}
	layout := "Mon 15:04"
	if time.Duration(len(counts))*time.Duration(step)*time.Millisecond > 4*24*time.Hour {
		layout = "2 Jan"
	}
	for i := range 4 {
		h.Labels = append(h.Labels, (from + api.Time(len(counts)*i)*step/3).Time().In(p.zone).Format(layout))
	}
	return h
}

// MessageChart draws a small chart of one message's counts, over the same period as h.
func (h *runHistogram) MessageChart(counts []int) template.HTML {
	paths := svgPaths{}
	peak := max(slices.Max(counts), 1)
	paths.add("base", "M0 20H%d", h.Width)
	for i, n := range counts[h.skippedSteps:] {
		if n > 0 {
			paths.add("bad", "M%d 20v-%d", 10*i+5, max(20*n/peak, 2))
		}
	}
	return paths.render("base", "bad")
}
