package ui

import (
	"context"
	"fmt"
	"html/template"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// timeline is what happened in a time, and what comes in the next hour.
type timeline struct {
	api.Timeline
	Headline  string
	Query     string
	Date      string // in the field
	Lanes     []lane
	Hours     []hour
	Now       int // place of now; -1 if it is not in the time shown
	Picks     []pick
	Show      string // in the address
	AllFailed string // address of the list of failed runs

	Failures, MoreFailures, Skips []api.TimelineEvent
}

// firstFailures is how many lines of failures are shown unfolded.
const firstFailures = 12

// CalmShown gives the calm jobs that the page names.
func (t *timeline) CalmShown() []string { return t.Calm[:min(len(t.Calm), maxJobs)] }

// NotDue counts the jobs that have not started in the period, and won't.
func (t *timeline) NotDue() int { return t.Quiet - t.Later }

// lane is the row of a job.
type lane struct {
	Job   string
	Paths template.HTML
	Says  string
}

// hour is a label above the lanes.
type hour struct {
	Text string
	Day  bool
	Now  bool
}

// laneWidth is the width of a lane in its own units.
const laneWidth = 2880

func timelinePage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	from, to, which, err := p.between(query.Get("date"), query.Get("show"))
	if err != nil {
		return "", nil, err
	}
	var picks []pick
	for _, c := range []struct{ show, word string }{{"", "24 hours"}, {"night", "Last night"}, {"week", "7 days"}} {
		picks = append(picks, pick{c.word, address("/ui/timeline", "show", c.show, "q", query.Get("q")), -1, c.show == which})
	}
	if from.After(p.now) {
		return p.plan(ctx, &tonight{Query: query.Get("q"), Date: query.Get("date"), Picks: picks}, from, to)
	}
	t, err := p.state.Timeline(ctx, from, to.Add(-time.Millisecond), summary.JobFilter{Query: query.Get("q"), Group: p.Group})
	if err != nil {
		return "", nil, err
	}
	it := &timeline{Timeline: t, Query: query.Get("q"), Date: query.Get("date"), Show: query.Get("show"), Now: -1, Picks: picks}
	it.AllFailed = address("/ui/runs", "state", "failed", "since", from.Format(time.RFC3339), "until", to.Format(time.RFC3339))
	for _, e := range t.Events {
		switch {
		case !e.Failed:
			it.Skips = append(it.Skips, e)
		case len(it.Failures) < firstFailures:
			it.Failures = append(it.Failures, e)
		default:
			it.MoreFailures = append(it.MoreFailures, e)
		}
	}
	axis := axis{from.UnixMilli(), to.UnixMilli()}
	if p.now.After(from) && p.now.Before(to) {
		it.Now = axis.at(api.TimeOf(p.now))
	}
	for _, l := range t.Lanes {
		it.Lanes = append(it.Lanes, axis.lane(&l))
	}
	it.Hours = p.hours(from, to)
	it.Headline = p.happened(from, which, &t)
	p.Title = it.Headline
	return "timeline", it, nil
}

// between gives the time that is asked for: a day, the last night, a week, or the last 24 hours with the next one.
func (p *page) between(date, show string) (from, to time.Time, which string, err error) {
	y, m, d := p.now.Date()
	switch {
	case date != "":
		from, err = p.dayOf(date)
		return from, from.AddDate(0, 0, 1), "date", err
	case show == "night":
		from, to = p.lastNight()
		return from, to, show, nil
	case show == "week":
		return time.Date(y, m, d-6, 0, 0, 0, 0, p.zone), time.Date(y, m, d+1, 0, 0, 0, 0, p.zone), show, nil
	case show == "":
		hour := p.now.Truncate(time.Hour)
		return hour.Add(-24 * time.Hour), hour.Add(2 * time.Hour), show, nil
	default:
		return from, to, "", badAddress("show", show, "night or week")
	}
}

func (p *page) happened(from time.Time, which string, t *api.Timeline) string {
	when := "In the last 24 hours, "
	switch which {
	case "night":
		when = "Last night "
	case "week":
		when = "In the last 7 days, "
	case "date":
		when = "On " + from.Format("2 January") + ", "
	}
	if t.Failed == 0 && t.OK == 0 {
		return when + "nothing ran"
	}
	if t.Failed == 0 {
		return when + "no run failed"
	}
	return when + count(t.Failed, "run failed", "runs failed")
}

// hours labels the axis, in places of the same width: of a day, two hours or one.
func (p *page) hours(from, to time.Time) (all []hour) {
	step := 2 * time.Hour
	switch length := to.Sub(from); {
	case length > 48*time.Hour:
		step = 24 * time.Hour
	case length < 20*time.Hour:
		step = time.Hour
	}
	for at := from.In(p.zone); at.Before(to); at = at.Add(step) {
		h := hour{Text: at.Format("15:04")}
		if at.Hour() < int(step.Hours()) && len(all) > 0 || step > 2*time.Hour {
			h = hour{Text: at.Format("Mon"), Day: true}
		}
		if step <= 2*time.Hour && !p.now.Before(at) && p.now.Before(at.Add(step)) {
			h = hour{Text: "now", Now: true}
		}
		all = append(all, h)
	}
	return all
}

// axis places instants on a lane.
type axis struct{ from, to int64 }

func (a axis) at(t api.Time) int {
	return int(min(max(int64(t)-a.from, 0), a.to-a.from) * laneWidth / (a.to - a.from))
}

// wide is the least width of a span that is drawn as a band, not as single marks.
const wide = 12

func (a axis) lane(l *api.Lane) lane {
	d, n := lines{}, map[string]int{}
	for _, s := range l.Off {
		x, end := a.at(s.From), laneWidth
		if s.To != 0 {
			end = a.at(s.To)
		}
		d.add("band", "M%d 0H%dV22H%dz", x, max(end, x+4), x)
	}
	for _, part := range []struct {
		class     string
		spans     []api.Span
		mark, way string
	}{{"ok", l.OK, "M%d 10V3", "M%d 6.5H%d"}, {"bad", l.Failed, "M%d 12V20", "M%d 16H%d"}, {"skip", l.Skipped, "M%d 9V13", "M%d 11H%d"}, {"run", l.Running, "M%d 10V3", "M%d 6.5H%d"}, {"plan", l.Planned, "M%d 10V3", "M%d 6.5H%d"}} {
		for _, s := range part.spans {
			n[part.class] += max(s.N, 1)
			from, to := a.at(s.From), a.at(s.To)
			switch {
			case to-from < wide:
				d.add(part.class, part.mark, from)
			case part.class == "plan": // hollow
				d.add(part.class, "M%d 3H%dM%d 9.5H%d", from, to, from, to)
			default:
				d.add(part.class+" many", part.way, from, to)
			}
		}
	}
	said := []string{}
	for _, w := range []struct{ class, word string }{{"ok", "ok"}, {"bad", "failed"}, {"skip", "skipped"}, {"run", "running"}, {"plan", "planned"}} {
		if n[w.class] > 0 {
			said = append(said, fmt.Sprintf("%s %s", number(n[w.class]), w.word))
		}
	}
	return lane{l.Job, d.paths("band", "ok many", "ok", "bad many", "bad", "skip many", "skip", "run many", "run", "plan"), strings.Join(said, ", ")}
}

// Why explains a reason for skipped starts.
func (p *page) Why(state string) string {
	switch state {
	case "overlap":
		return "the previous run was still running"
	case "missed":
		return "the cluster had no leader at that time"
	case "no-launcher":
		return "Salt could not be reached"
	case "changed":
		return "the job was deleted or rescheduled while all nodes were down"
	default:
		return ""
	}
}
