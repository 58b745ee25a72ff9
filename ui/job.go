package ui

import (
	"context"
	"fmt"
	"html"
	"html/template"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/zones"
)

// job is what the page of a job shows.
type job struct {
	api.JobDetail
	Bars    template.HTML // the last starts and the next
	Width   int
	Labels  []string // below the bars, the last one is now
	History []stretch
	Local   string // the time of the next start in the schedule's own zone, where that is another
	Failed  *api.RunSummary
	Fields  []field // that a start may set
	Choices startChoices
}

// stretch is a single start, or several in a row that ended in the same way.
type stretch struct {
	One  *start
	Many []start
}

// MinMillis and MaxMillis say how long the runs of a stretch took.
func (s stretch) MinMillis() int64 { least, _ := s.bounds(); return least }

// MaxMillis is the longest.
func (s stretch) MaxMillis() int64 { _, most := s.bounds(); return most }

func (s stretch) bounds() (least, most int64) {
	for i, r := range s.Many {
		took := int64(r.Ended - r.Started)
		if i == 0 {
			least = took
		}
		least, most = min(least, took), max(most, took)
	}
	return least, most
}

// First and Last are the ends of a stretch in time.
func (s stretch) First() api.Time { return s.Many[len(s.Many)-1].Started }

// Last is the newest.
func (s stretch) Last() api.Time { return s.Many[0].Started }

func jobPage(ctx context.Context, p *page) (string, any, error) {
	name := p.r.PathValue("job")
	if p.isCommands(name) {
		return commandsPage(ctx, p)
	}
	d, err := p.state.Job(ctx, name)
	if err != nil {
		return "", nil, err
	}
	starts := together(d.Starts)
	it := &job{JobDetail: d, History: stretches(starts)}
	it.Bars, it.Width = p.bars(&d, starts)
	p.Title = d.Name
	if d.State != "" {
		p.Title += ", " + word(d.State)
	}
	if d.Last != nil && class(d.Last.State) == "bad" {
		it.Failed = d.Last
	}
	if up := d.Upcoming; len(up) > 1 && up[1]-up[0] >= api.Time(time.Hour.Milliseconds()) { // for what comes all the time it would only be noise
		it.Local = p.elsewhere(d.Next, d.Timezone)
	}
	it.Fields = p.fields(it)
	it.Choices = p.startChoices(it)
	return "job", it, nil
}

// Before gives the jobs after whose success this one starts.
func (j *job) Before() []string {
	if j.Job.After != "" {
		return []string{j.Job.After}
	}
	return j.Job.AfterAll
}

// Clashes reports whether the job can't start now, as it runs.
func (j *job) Clashes() bool {
	return j.Running != nil && !j.Job.AllowOverlap && j.Job.Overlap == ""
}

// Summary is the part of a job that lists have too.
func (j *job) Summary() *api.JobSummary { return &j.JobSummary }

// MoreFailing counts the failing machines that the page doesn't list.
func (j *job) MoreFailing() int { return j.FailingCount - len(j.FailingMachines) }

// Takes says how long the job takes, and how long it took before: "takes 11 min, a month ago 3 min". It is empty if that isn't known.
func (j *job) Takes() string {
	t := j.Trend
	if t.NowMillis == 0 {
		return ""
	}
	takes := "Takes " + about(t.NowMillis)
	switch {
	case t.MonthAgoMillis != 0 && t.SlowerThan != "week":
		takes += ", a month ago " + about(t.MonthAgoMillis)
	case t.WeekAgoMillis != 0:
		takes += ", a week ago " + about(t.WeekAgoMillis)
	}
	return takes
}

// about writes a duration precisely enough to compare it with another.
func about(millis int64) string {
	if d := time.Duration(millis) * time.Millisecond; d >= 3*time.Minute {
		return duration(d.Round(time.Minute).Milliseconds())
	}
	return duration(millis)
}

// OlderRuns gives the address of all runs of the job.
func (j *job) OlderRuns() string { return address("/ui/runs", "job", j.Name) }

// elsewhere writes an instant in another zone, if its clocks show another time there: "02:00 UTC".
func (p *page) elsewhere(t api.Time, zone string) string {
	loc, err := zones.Load(zone)
	if err != nil || zone == "" {
		return ""
	}
	there, here := t.Time().In(loc), t.Time().In(p.zone)
	if there.Format("15:04") == here.Format("15:04") {
		return ""
	}
	if there.Day() != here.Day() {
		return there.Format("Mon 15:04 MST")
	}
	return there.Format("15:04 MST")
}

// stretches folds three or more runs in a row that succeeded, or failed in the same way, into one.
func stretches(starts []start) (all []stretch) {
	for i := 0; i < len(starts); {
		n := i
		for n < len(starts) && alike(&starts[i], &starts[n]) {
			n++
		}
		if n-i >= 3 {
			all = append(all, stretch{Many: starts[i:n]})
			i = n
			continue
		}
		all = append(all, stretch{One: &starts[i]})
		i++
	}
	return all
}

// alike reports whether a start can be folded into the first one of a stretch.
func alike(first, s *start) bool {
	switch {
	case s.Skip != nil || s.State != first.State:
		return false
	case s.State == "ok":
		return s.Before == nil
	default:
		return class(s.State) == "bad" && s.Note == "" && (s.Retry == nil || s.Retry.At == 0) && summary.SameFailure(first.First, s.First)
	}
}

// barWidth is of one start in the chart, of which barRoom is half the height.
const (
	barWidth = 24
	barRoom  = 72
	barLine  = 80

	leastBars = 40 // there is room for so many: the first runs of a job are not to look like towers
)

// bars draws the last starts of a job, oldest first, and the next: up is ok, down is failed, the height is how long it took.
func (p *page) bars(d *api.JobDetail, starts []start) (template.HTML, int) {
	var b strings.Builder
	if len(starts)+len(d.Upcoming) == 0 {
		return "", 0
	}
	longest, usual := max(d.UsualMillis, 1), d.UsualMillis
	if usual == 0 && d.Last != nil {
		usual = p.took(d.Last)
	}
	for _, s := range starts {
		longest = max(longest, p.took(&s.RunSummary))
	}
	x := max(leastBars-len(starts)-len(d.Upcoming), 0) * barWidth
	for i := len(starts) - 1; i >= 0; i, x = i-1, x+barWidth {
		s := &starts[i]
		if s.Skip != nil {
			title := fmt.Sprintf("%s: skipped: %s", p.Range(s.Skip.First, s.Skip.Last), word(s.Skip.Reason))
			fmt.Fprintf(&b, `<g class="skip"><title>%s</title><rect class="hit" x="%d" width="%d" height="160"/><rect x="%d" y="76" width="16" height="8"/></g>`, html.EscapeString(title), x, barWidth, x+4)
			continue
		}
		took := p.took(&s.RunSummary)
		h := 3 + float64(took)/float64(longest)*(barRoom-3)
		how, y := mark(s.State), barLine-h
		if how == "bad" {
			y = barLine
		}
		title := fmt.Sprintf("%s: %s, %s", clock(s.Started.Time().In(p.zone), p.now), word(s.State), duration(took))
		if how == "run" {
			title = clock(s.Started.Time().In(p.zone), p.now) + ": running"
		}
		fmt.Fprintf(&b, `<a href="/ui/runs/%s" tabindex="-1" class="%s"><title>%s</title><rect class="hit" x="%d" width="%d" height="160"/><rect x="%d" y="%.1f" width="16" height="%.1f"/></a>`,
			html.EscapeString(escape(s.ID)), how, html.EscapeString(title), x, barWidth, x+4, y, h)
	}
	now := x
	for _, at := range d.Upcoming {
		h := 3 + min(float64(usual)/float64(longest), 1)*(barRoom-3)
		fmt.Fprintf(&b, `<g class="plan"><title>planned %s</title><rect class="hit" x="%d" width="%d" height="160"/><rect x="%d" y="%.1f" width="14" height="%.1f"/></g>`,
			clock(at.Time().In(p.zone), p.now), x, barWidth, x+5, barLine-h, h)
		x += barWidth
	}
	fmt.Fprintf(&b, `<path class="plan" d="M0 %dH%d"/>`, barLine, x)
	if d.UsualMillis > 0 && now > 0 {
		fmt.Fprintf(&b, `<path class="usual" d="M0 %.1fH%d"/>`, barLine-3-float64(d.UsualMillis)/float64(longest)*(barRoom-3), now)
	}
	fmt.Fprintf(&b, `<path class="now" d="M%d 0V160"/>`, now)
	return template.HTML(b.String()), x //nolint:gosec // its texts are escaped
}

func (p *page) took(r *api.RunSummary) int64 {
	if r.Started == 0 {
		return 0
	}
	if r.Ended == 0 {
		return p.millisSince(r.Started)
	}
	return int64(r.Ended - r.Started)
}
