package ui

import (
	"context"
	"fmt"
	"html/template"
	"net/url"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// timelineData is the template data of the Timeline page, which shows the runs of a period. The default period also
// includes the starts planned for the next hour.
type timelineData struct {
	api.Timeline
	Headline     string
	Query        string
	Date         string // value of the date input
	Lanes        []timelineLane
	Hours        []axisLabel
	NowX         int // position of the current time; -1 if it is outside the period
	Filters      []filterLink
	Show         string // value of the "show" parameter
	Since, Until string // values of the parameters
	AllFailedURL string // lists all failed runs of the period
	AllKilledURL string

	Failures, FoldedFailures, Skips []api.TimelineEvent
}

// maxUnfoldedFailures is the number of failures that the timeline shows before it collapses the rest.
const maxUnfoldedFailures = 12

// ListedHealthyJobs returns up to maxListedJobs of the jobs that had neither a failed run nor a skipped start.
func (t *timelineData) ListedHealthyJobs() []string { return t.Calm[:min(len(t.Calm), maxListedJobs)] }

// SucceededCount returns the number of finished runs that neither failed nor were killed.
func (t *timelineData) SucceededCount() int { return t.OK - t.Killed - t.Running }

// JobsNotDueCount returns the number of jobs that have no start in the timeline's period, neither past nor upcoming.
func (t *timelineData) JobsNotDueCount() int { return t.Quiet - t.Later }

// timelineLane is one job's row in the timeline.
type timelineLane struct {
	Job         string
	Paths       template.HTML
	Description string
}

// axisLabel is a label on the time axis of the Timeline page.
type axisLabel struct {
	Text  string
	IsDay bool
	IsNow bool
}

// laneWidth is the width of a lane in SVG units.
const laneWidth = 2880

func buildTimelinePage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	from, to, period, err := p.timelinePeriod(query)
	if err != nil {
		return "", nil, err
	}
	links := p.timelinePeriodLinks(period, query.Get("q"))
	if from.After(p.now) {
		return p.buildUpcomingRunsPage(ctx, &upcomingRunsData{
			Query: query.Get("q"), Date: query.Get("date"), Filters: links,
		}, from, to)
	}
	filter := summary.JobFilter{Query: query.Get("q"), Group: p.Group}
	timeline, err := p.state.Timeline(ctx, from, to.Add(-time.Millisecond), filter)
	if err != nil {
		return "", nil, err
	}
	data := &timelineData{
		Timeline: timeline,
		Query:    query.Get("q"),
		Date:     query.Get("date"),
		Show:     query.Get("show"),
		Since:    query.Get("since"),
		Until:    query.Get("until"),
		NowX:     -1,
		Filters:  links,
	}
	runsURL := func(state string) string {
		return buildURL("/ui/runs", "state", state,
			"since", from.Format(time.RFC3339), "until", to.Format(time.RFC3339))
	}
	data.AllFailedURL = runsURL(api.StateUnsuccessful)
	data.AllKilledURL = runsURL("killed")
	for _, e := range timeline.Events {
		switch {
		case !e.Failed:
			data.Skips = append(data.Skips, e)
		case len(data.Failures) < maxUnfoldedFailures:
			data.Failures = append(data.Failures, e)
		default:
			data.FoldedFailures = append(data.FoldedFailures, e)
		}
	}
	axis := timeAxis{from.UnixMilli(), to.UnixMilli()}
	if p.now.After(from) && p.now.Before(to) {
		data.NowX = axis.position(api.TimeOf(p.now))
	}
	for _, l := range timeline.Lanes {
		data.Lanes = append(data.Lanes, axis.drawLane(&l))
	}
	data.Hours = p.axisLabels(from, to)
	data.Headline = p.timelineHeadline(from, to, period, &timeline)
	if timeline.OK+timeline.Failed == 0 && timeline.HistoryFrom >= api.TimeOf(to) {
		data.Headline = beforeHistoryHeadline
	}
	p.Title = data.Headline
	return "timeline", data, nil
}

// timelinePeriodLinks returns the links to the usual periods. The link to last night has absolute times, so that it
// shows the same night to everyone, on any day.
func (p *page) timelinePeriodLinks(period, search string) []filterLink {
	evening, morning := p.lastNight()
	nightURL := buildURL("/ui/timeline",
		"since", formatTimestamp(api.TimeOf(evening)), "until", formatTimestamp(api.TimeOf(morning)), "q", search)
	return []filterLink{
		{"24 hours", buildURL("/ui/timeline", "q", search), -1, period == ""},
		{"Last night", nightURL, -1, period == "night"},
		{"7 days", buildURL("/ui/timeline", "show", "week", "q", search), -1, period == "week"},
	}
}

// timelinePeriod returns the time range selected by the query parameters "date", "since" and "until", or "show". period
// is the kind of range:
//   - "": the default, about the last 24 hours and the next hour.
//   - "date": a calendar day in the user's time zone.
//   - "night": last night.
//   - "week": the last seven days.
//   - "range": anything else.
func (p *page) timelinePeriod(query url.Values) (from, to time.Time, period string, err error) {
	y, m, d := p.now.Date()
	switch show := query.Get("show"); {
	case query.Get("date") != "":
		from, err = p.parseDate(query.Get("date"))
		to = from.AddDate(0, 0, 1)
		return from, to, p.classifyPeriod(from, to), err
	case query.Get("since") != "" || query.Get("until") != "":
		from, to, err = parseAbsolutePeriod(query.Get("since"), query.Get("until"))
		return from, to, p.classifyPeriod(from, to), err
	case show == "night":
		from, to = p.lastNight()
		return from, to, show, nil
	case show == "week":
		return time.Date(y, m, d-6, 0, 0, 0, 0, p.zone), time.Date(y, m, d+1, 0, 0, 0, 0, p.zone), show, nil
	case show == "":
		hour := p.now.Truncate(time.Hour)
		return hour.Add(-24 * time.Hour), hour.Add(2 * time.Hour), show, nil
	default:
		return from, to, "", invalidParamError("show", show, "night or week")
	}
}

// classifyPeriod returns "night" if the period is last night, "date" if it is one calendar day, and "range" otherwise.
// Nights and days are those of the user's time zone.
func (p *page) classifyPeriod(from, to time.Time) string {
	evening, morning := p.lastNight()
	y, m, d := from.In(p.zone).Date()
	midnight := time.Date(y, m, d, 0, 0, 0, 0, p.zone)
	switch {
	case from.Equal(evening) && to.Equal(morning):
		return "night"
	case from.Equal(midnight) && to.Equal(midnight.AddDate(0, 0, 1)):
		return "date"
	default:
		return "range"
	}
}

func (p *page) timelineHeadline(from, to time.Time, period string, t *api.Timeline) string {
	prefix := "In the last 24 hours, "
	switch period {
	case "night":
		prefix = "Last night "
	case "week":
		prefix = "In the last 7 days, "
	case "date":
		prefix = "On " + from.In(p.zone).Format("2 January") + ", "
	case "range":
		prefix = "From " + p.TimeRange(api.TimeOf(from), api.TimeOf(to)) + ", "
	}
	if t.Failed == 0 && t.OK == 0 {
		return prefix + "nothing ran"
	}
	if t.Failed == 0 {
		return prefix + "no run failed"
	}
	return prefix + formatCount(t.Failed, "run failed", "runs failed")
}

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
	for at := from.In(p.zone); at.Before(to); at = at.Add(step) {
		label := axisLabel{Text: at.Format("15:04")}
		if (at.Hour() < int(step.Hours()) && len(labels) > 0) || step > 2*time.Hour {
			label = axisLabel{Text: at.Format("Mon"), IsDay: true}
		}
		if step <= 2*time.Hour && !p.now.Before(at) && p.now.Before(at.Add(step)) {
			label = axisLabel{Text: "now", IsNow: true}
		}
		labels = append(labels, label)
	}
	return labels
}

// maxWeekdayAxisLength is the longest time axis that uses weekday names as labels. A longer axis uses dates.
const maxWeekdayAxisLength = 9 * 24 * time.Hour

// dateAxisLabels returns one label per day. At most six of them have a date, and the others are blank to make room.
func dateAxisLabels(from, to time.Time) []axisLabel {
	const day = 24 * time.Hour
	labels := make([]axisLabel, (to.Sub(from)+day-1)/day)
	daysPerDate := 2 * (len(labels)/12 + 1) // even, because phones hide every second label
	for i := 0; i+daysPerDate <= len(labels); i += daysPerDate {
		labels[i] = axisLabel{Text: from.AddDate(0, 0, i).Format("2\u00a0Jan"), IsDay: true}
	}
	return labels
}

// timeAxis maps times to horizontal positions in the timeline. Its bounds are in Unix milliseconds.
type timeAxis struct{ from, to int64 }

func (a timeAxis) position(t api.Time) int {
	return int(min(max(int64(t)-a.from, 0), a.to-a.from) * laneWidth / (a.to - a.from))
}

// minBandWidth is the minimum width of a band on the timeline, in SVG units. Shorter periods are drawn as a single
// mark.
const minBandWidth = 12

// laneSeries lists the kinds of marks in a lane. Successes are above the baseline, failures and kills below it.
var laneSeries = []struct {
	class, label           string
	markFormat, bandFormat string
	spans                  func(*api.Lane) []api.Span
}{
	{"ok", "ok", "M%d 10V3", "M%d 6.5H%d", func(l *api.Lane) []api.Span { return l.OK }},
	{"bad", "failed", "M%d 12V20", "M%d 16H%d", func(l *api.Lane) []api.Span { return l.Failed }},
	{"killed", "killed", "M%d 12V20", "M%d 16H%d", func(l *api.Lane) []api.Span { return l.Killed }},
	{"skip", "skipped", "M%d 9V13", "M%d 11H%d", func(l *api.Lane) []api.Span { return l.Skipped }},
	{"run", "running", "M%d 10V3", "M%d 6.5H%d", func(l *api.Lane) []api.Span { return l.Running }},
	{"plan", "planned", "M%d 10V3", "M%d 6.5H%d", func(l *api.Lane) []api.Span { return l.Planned }},
}

// Legend returns a sample of each mark in the lanes, with its meaning.
func (*timelineData) Legend() template.HTML {
	const key = `<span><svg class="chart" viewBox="0 0 16 22" aria-hidden="true">` +
		`<path class="%s" d="%s"/><path class="base" d="M0 11H16"/></svg>%s</span> `
	var b strings.Builder
	for _, series := range laneSeries {
		fmt.Fprintf(&b, key, series.class, fmt.Sprintf(series.markFormat, 8), series.label)
	}
	fmt.Fprintf(&b, key, "band", "M0 0H16V22H0z", "maintenance or paused")
	return template.HTML(b.String()) //nolint:gosec // only constants
}

func (a timeAxis) drawLane(lane *api.Lane) timelineLane {
	paths := svgPaths{}
	counts := map[string]int{}
	for _, s := range lane.Off {
		x, end := a.position(s.From), laneWidth
		if s.To != 0 {
			end = a.position(s.To)
		}
		paths.add("band", "M%d 0H%dV22H%dz", x, max(end, x+4), x)
	}
	for _, series := range laneSeries {
		for _, s := range series.spans(lane) {
			counts[series.class] += max(s.N, 1)
			from := a.position(s.From)
			to := a.position(s.To)
			switch {
			case to-from < minBandWidth:
				paths.add(series.class, series.markFormat, from)
			case series.class == "plan": // planned starts are drawn as an outline
				paths.add(series.class, "M%d 3H%dM%d 9.5H%d", from, to, from, to)
			default:
				paths.add(series.class+" many", series.bandFormat, from, to)
			}
		}
	}
	labels := []string{}
	for _, kind := range laneSeries {
		if counts[kind.class] > 0 {
			labels = append(labels, fmt.Sprintf("%s %s", formatNumber(counts[kind.class]), kind.label))
		}
	}
	svg := paths.render("band", "ok many", "ok", "killed many", "killed", "bad many", "bad",
		"skip many", "skip", "run many", "run", "plan")
	return timelineLane{lane.Job, svg, strings.Join(labels, ", ")}
}

// SkipReasonText explains why starts were skipped. It returns "" for reasons without an explanation.
func (p *page) SkipReasonText(reason string) string {
	switch reason {
	case "overlap":
		return "the previous run was still running"
	case "missed":
		return "the cluster had no leader at that time"
	case "no-launcher":
		return "Salt could not be reached"
	case "changed":
		return "the job was changed or removed before it could start"
	default:
		return ""
	}
}
