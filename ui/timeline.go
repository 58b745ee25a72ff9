package ui

import (
	"context"
	"net/url"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// The kinds of period that the Timeline page shows. The first three are also the values of the "show" parameter.
const (
	periodDefault = ""      // about the last 24 hours and the next hour
	periodNight   = "night" // last night
	periodWeek    = "week"  // the last seven days
	periodDate    = "date"  // a calendar day in the user's time zone
	periodRange   = "range" // any other period
)

// timelineData is the template data of the Timeline page, which shows the runs of a period. The default period also
// includes the starts planned for the next hour.
type timelineData struct {
	api.Timeline
	Headline     string
	Query        string
	Date         string // value of the date input
	Chart        *timeChart
	Filters      []filterLink
	Show         string // value of the "show" parameter
	Since, Until string // values of the "since" and "until" parameters
	AllFailedURL string // lists all failed runs of the period
	AllKilledURL string

	// These fields list the visible failures, the collapsed failures, and the skipped starts.
	Failures, FoldedFailures, Skips []api.TimelineEvent
	// Retried lists the failed attempts that were retried, or will be.
	Retried []api.TimelineEvent
}

// maxUnfoldedFailures is the number of failures that the timeline shows before it collapses the rest.
const maxUnfoldedFailures = 12

func buildTimelinePage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	from, to, periodKind, err := p.timelinePeriod(query)
	if err != nil {
		return "", nil, err
	}
	links := p.timelinePeriodLinks(periodKind, query.Get("q"))
	if from.After(p.now) {
		// A period in the future has no runs yet, so show the planned starts instead.
		upcoming := &upcomingRunsData{Query: query.Get("q"), Date: query.Get("date"), Filters: links}
		return p.buildUpcomingRunsPage(ctx, upcoming, from, to)
	}
	filter := summary.JobFilter{Query: query.Get("q"), Group: p.Group}
	lastInstant := to.Add(-time.Millisecond) // the period doesn't include its end
	timeline, err := p.state.TimelineOfAllJobs(ctx, from, lastInstant, filter, maxChartRows)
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
		Filters:  links,
	}
	runsURL := func(state string) string {
		return buildURL("/ui/runs", "state", state, "last_attempts", "true",
			"active_since", from.Format(time.RFC3339), "until", to.Format(time.RFC3339))
	}
	data.AllFailedURL = runsURL(api.StateUnsuccessful)
	data.AllKilledURL = runsURL("killed")

	for _, e := range timeline.Events {
		switch {
		case !e.Failed: // an event is either a failure or a skipped start
			data.Skips = append(data.Skips, e)
		case e.Retried:
			data.Retried = append(data.Retried, e)
		case len(data.Failures) < maxUnfoldedFailures:
			data.Failures = append(data.Failures, e)
		default:
			data.FoldedFailures = append(data.FoldedFailures, e)
		}
	}

	var rows []chartRow
	for i := range timeline.Lanes {
		rows = append(rows, timelineRow(&timeline.Lanes[i]))
	}
	data.Chart = p.newTimeChart(api.TimeOf(from), api.TimeOf(to), rows, p.describeJobBar)

	data.Headline = p.timelineHeadline(from, to, periodKind, &timeline)
	endsBeforeHistory := timeline.HistoryFrom >= api.TimeOf(to)
	if timelineRunCount(&timeline) == 0 && endsBeforeHistory {
		data.Headline = beforeHistoryHeadline
	}
	p.Title = data.Headline
	return "timeline", data, nil
}

func timelineRow(lane *api.Lane) chartRow {
	row := chartRow{Name: lane.Job, URL: jobURL(lane.Job)}
	for kind, spans := range map[barKind][]api.Span{
		barMaintenance: lane.Windows, barPlanned: lane.Planned, barOK: lane.OK, barRunning: lane.Running,
		barSkipped: lane.Skipped, barKilled: lane.Killed, barFailed: lane.Failed,
	} {
		for _, span := range spans {
			bar := chartBar{barKind: kind, from: span.From, to: span.To, count: span.N}
			if span.Run != "" {
				bar.URL = runURL(span.Run)
			}
			if kind == barPlanned {
				bar.to += api.Time(lane.UsualMillis)
			}
			row.Bars = append(row.Bars, bar)
			if end := span.From + api.Time(lane.UsualMillis); kind == barRunning && end > span.To {
				row.Bars = append(row.Bars, chartBar{barKind: barPlanned, from: span.To, to: end, URL: bar.URL})
			}
		}
	}
	return row
}

// timelinePeriodLinks returns the links that switch the Timeline page to the last 24 hours, last night or the last 7
// days. periodKind is what the page currently shows.
func (p *page) timelinePeriodLinks(periodKind, search string) []filterLink {
	defaultURL := buildURL("/ui/timeline", "q", search)
	weekURL := buildURL("/ui/timeline", "show", periodWeek, "q", search)
	// Last night's link has absolute times, so that it still shows the same night when it is shared or opened later.
	evening, morning := p.lastNight()
	nightURL := buildURL("/ui/timeline",
		"since", formatTimestamp(api.TimeOf(evening)), "until", formatTimestamp(api.TimeOf(morning)), "q", search)
	return []filterLink{
		{Label: "24 hours", URL: defaultURL, Count: noCount, IsCurrent: periodKind == periodDefault},
		{Label: "Last night", URL: nightURL, Count: noCount, IsCurrent: periodKind == periodNight},
		{Label: "7 days", URL: weekURL, Count: noCount, IsCurrent: periodKind == periodWeek},
	}
}

// timelinePeriod returns the period that the URL's query selects, and its kind, such as periodNight.
func (p *page) timelinePeriod(query url.Values) (from, to time.Time, periodKind string, err error) {
	show := query.Get("show")
	switch {
	case query.Get("date") != "":
		from, err = p.parseDate(query.Get("date"))
		to = from.AddDate(0, 0, 1)
		return from, to, p.classifyPeriod(from, to), err
	case query.Get("since") != "" || query.Get("until") != "":
		from, to, err = parseAbsolutePeriod(query.Get("since"), query.Get("until"))
		return from, to, p.classifyPeriod(from, to), err
	case show == periodNight:
		from, to = p.lastNight()
		return from, to, periodNight, nil
	case show == periodWeek:
		return wallClockTime(p.now, -6, 0), wallClockTime(p.now, 1, 0), periodWeek, nil
	case show == periodDefault:
		// Round outward to whole hours, so that the period covers the last 24 hours and the next hour.
		hour := p.now.Truncate(time.Hour)
		return hour.Add(-24 * time.Hour), hour.Add(2 * time.Hour), periodDefault, nil
	default:
		return from, to, "", invalidParamError("show", show, "night or week")
	}
}

// classifyPeriod returns periodNight if the given period is last night, periodDate if it is one calendar day, and
// otherwise periodRange. It uses the user's time zone.
func (p *page) classifyPeriod(from, to time.Time) string {
	evening, morning := p.lastNight()
	midnight := wallClockTime(from.In(p.zone), 0, 0)
	switch {
	case from.Equal(evening) && to.Equal(morning):
		return periodNight
	case from.Equal(midnight) && to.Equal(midnight.AddDate(0, 0, 1)):
		return periodDate
	default:
		return periodRange
	}
}

func (p *page) timelineHeadline(from, to time.Time, periodKind string, t *api.Timeline) string {
	prefix := "In the last 24 hours, "
	switch periodKind {
	case periodNight:
		prefix = "Last night "
	case periodWeek:
		prefix = "In the last 7 days, "
	case periodDate:
		prefix = "On " + from.In(p.zone).Format("2 January") + ", "
	case periodRange:
		prefix = "From " + p.TimeRange(api.TimeOf(from), api.TimeOf(to)) + ", "
	}
	if timelineRunCount(t)+t.Skipped == 0 {
		return prefix + "nothing ran"
	}
	failed, retrying := t.Starts[api.ClassFailed], t.Starts[api.ClassRetrying]
	switch {
	case failed > 0 && t.Skipped > 0:
		return prefix + formatCount(failed, "start failed", "starts failed") + ", and " +
			formatCount(t.Skipped, "was", "were") + " skipped"
	case t.Skipped > 0 && retrying == 0:
		return prefix + formatCount(t.Skipped, "start was", "starts were") + " skipped, and none failed"
	case failed > 0:
		return prefix + formatCount(failed, "start failed", "starts failed")
	case retrying > 0:
		return prefix + "no start failed for good"
	default:
		return prefix + "no start failed"
	}
}

// timelineRunCount returns the total number of runs in the timeline. Despite its name, t.OK includes every run that did
// not fail.
func timelineRunCount(t *api.Timeline) int { return t.OK + t.Failed }

// UnchartedJobCount returns the number of jobs that start in the period, but have no row.
func (t *timelineData) UnchartedJobCount() int {
	return t.Troubled + len(t.UntroubledJobs) + t.JobsDueLater - len(t.Lanes)
}

// JobsNotDueCount returns the number of jobs that have no start in the timeline's period, neither past nor upcoming.
func (t *timelineData) JobsNotDueCount() int {
	notStarted, startingLater := t.JobsWithoutStart, t.JobsDueLater
	return notStarted - startingLater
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
	case "overload":
		return "the cluster had too much work"
	case "recovered":
		return "the cluster was recovered, and has no record of that time"
	case "changed":
		return "the job was changed or removed before it could start"
	default:
		return ""
	}
}
