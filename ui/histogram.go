package ui

import (
	"html/template"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// histogram draws when the runs with some messages began. Each step of time is 10 units wide, and the highest bar 60 high.
type histogram struct {
	Width  int
	Bar    int // width of each: few bars are no wider on the screen than many
	Bars   []histogramBar
	Labels []string
	Step   string
	Peak   api.Time // when the most began
	Most   int
	skip   int // steps that were not searched
}

type histogramBar struct {
	X, Y, Height  int
	Title, Narrow string // Narrow is the address of that time alone
}

// histogram gives nil if nothing was found.
func (r *runs) histogram(p *page, m *api.Messages) *histogram {
	if m.Runs == 0 {
		return nil
	}
	step := api.Time(m.ChartStepMillis)
	h := &histogram{Step: duration(m.ChartStepMillis), Most: slices.Max(m.Chart)}
	if m.Before != 0 {
		h.skip = min(int(max(m.Reached-m.ChartFrom, 0)/step), slices.IndexFunc(m.Chart, func(n int) bool { return n > 0 }))
	}
	from, counts := m.ChartFrom+api.Time(h.skip)*step, m.Chart[h.skip:]
	h.Width, h.Peak = 10*len(counts), from+api.Time(slices.Index(counts, h.Most))*step
	h.Bar = max(len(counts)/10, 1)
	for i, n := range counts {
		if at, height := from+api.Time(i)*step, max(60*n/h.Most, 3); n > 0 {
			h.Bars = append(h.Bars, histogramBar{
				X: 10 * i, Y: 60 - height, Height: height, Title: count(n, "run", "runs") + ", " + p.Range(at, at+step), Narrow: r.With("since", stamp(at), "until", stamp(at+step)),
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

// Small draws the counts of one message over the same time.
func (h *histogram) Small(counts []int) template.HTML {
	l, most := lines{}, max(slices.Max(counts), 1)
	l.add("base", "M0 20H%d", h.Width)
	for i, n := range counts[h.skip:] {
		if n > 0 {
			l.add("bad", "M%d 20v-%d", 10*i+5, max(20*n/most, 2))
		}
	}
	return l.paths("base", "bad")
}
