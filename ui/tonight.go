package ui

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// upcomingRunsData is the template data of the Tonight page, which shows what will run during a night or another future
// period.
type upcomingRunsData struct {
	api.Plan
	Headline, Query, Date string
	From, To              string // as the user typed them
	Hours                 []hourOfUpcomingRuns
	Chart                 *timeChart
	IsChartCut            bool // the chart leaves out starts that aren't frequent
	// A collision is a predicted conflict between runs. BlockingCollisions cause a start to be skipped or delayed.
	// MachineCollisions are between jobs that merely run on one machine at the same time.
	BlockingCollisions, MachineCollisions []api.Collision
	Filters                               []filterLink
}

// hourOfUpcomingRuns describes one hour on the Tonight page. During that hour, at least one job will start or still be
// running.
type hourOfUpcomingRuns struct {
	api.PlanHour
	Label, URL   string
	HasCollision bool
	IsOpen       bool
	// OpenKey is the value of the "hour" parameter that expands this hour. It is empty if all hours are expanded.
	OpenKey string
}

// A night lasts from eveningHour until noonHour. Before morningHour, "tonight" means the night that has already begun.
const (
	eveningHour = 18
	morningHour = 6
	noonHour    = 12
)

// maxUnfoldedStarts is the maximum number of job starts that the Tonight page shows expanded. If there are more, the
// page's hourly sections are collapsed at first.
const maxUnfoldedStarts = 60

func buildTonightPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	data := &upcomingRunsData{
		Query: query.Get("q"), Date: query.Get("date"), From: query.Get("from"), To: query.Get("to"),
	}

	endOfTonight := wallClockTime(p.now, 1, noonHour)
	if p.now.Hour() < morningHour { // the night began yesterday
		endOfTonight = wallClockTime(p.now, 0, noonHour)
	}

	var from, to time.Time
	var err error
	switch {
	case data.Date != "":
		data.From, data.To = "", ""
		from, to, err = p.parseNight(data.Date)
	case data.From != "" || data.To != "":
		from, to, err = p.parseFuturePeriod(data.From, data.To)
	default:
		// Begin with the current hour. Truncate(time.Hour) would be wrong in zones with a half-hour offset.
		minutesIntoHour := time.Duration(p.now.Minute()) * time.Minute
		from = p.now.Add(-minutesIntoHour).Truncate(time.Minute)
		to = endOfTonight
	}
	if err != nil {
		return "", nil, err
	}

	nextNight := endOfTonight.Format(time.DateOnly)
	tonightURL := buildURL("/ui/tonight", "q", data.Query)
	nextNightURL := buildURL("/ui/tonight", "date", nextNight, "zone", p.zone.String(), "q", data.Query)
	isTonight := data.Date == "" && data.From == "" && data.To == ""
	data.Filters = []filterLink{
		{Label: "Tonight", URL: tonightURL, Count: noCount, IsCurrent: isTonight},
		{Label: "The night after", URL: nextNightURL, Count: noCount, IsCurrent: data.Date == nextNight},
	}
	return p.buildUpcomingRunsPage(ctx, data, from, to)
}

// parseNight returns the night that begins on the given date.
func (p *page) parseNight(date string) (from, to time.Time, err error) {
	day, err := p.parseDate(date)
	if err != nil {
		return from, to, err
	}
	return wallClockTime(day, 0, eveningHour), wallClockTime(day, 1, noonHour), nil
}

// buildUpcomingRunsPage builds the page that shows which jobs will start in the given period. The data argument must
// already hold the form values and the filter links. Its other fields are filled in here.
func (p *page) buildUpcomingRunsPage(
	ctx context.Context, data *upcomingRunsData, from, to time.Time,
) (string, any, error) {
	plan, err := p.state.ForecastRuns(ctx, from, to, summary.JobFilter{Query: data.Query, Group: p.Group})
	if err != nil {
		return "", nil, err
	}
	data.Plan = plan
	data.Hours = p.upcomingHours(plan.Hours, data.Query)
	rows, isCut := upcomingRows(plan.Hours)
	data.Chart, data.IsChartCut = p.newTimeChart(plan.From, plan.To, rows, p.describeJobBar), isCut
	for _, c := range plan.Collisions {
		if c.Kind == api.CollisionMachine {
			data.MachineCollisions = append(data.MachineCollisions, c)
		} else {
			data.BlockingCollisions = append(data.BlockingCollisions, c)
		}
	}

	periodText := "before " + formatTime(to.In(p.zone), p.now)
	if from.After(p.now) {
		periodText = "from " + p.TimeRange(api.TimeOf(from), api.TimeOf(to))
	}
	switch {
	case !to.After(p.now):
		data.Headline = "That time has passed"
		data.Date = from.Format(time.DateOnly) // for the link to that day's timeline
	case plan.Jobs == 0:
		data.Headline = "No job" + inGroupPhrase(p.Group) + " starts " + periodText
	case plan.Jobs == 1:
		data.Headline = "1 job" + inGroupPhrase(p.Group) + " starts " + periodText
	default:
		data.Headline = formatNumber(plan.Jobs) + " jobs" + inGroupPhrase(p.Group) + " start " + periodText
	}
	if plan.Incomplete && plan.Jobs > 0 {
		data.Headline = "At least " + data.Headline
	}
	p.Title = data.Headline
	return "tonight", data, nil
}

// upcomingRows returns the chart's rows in the order of their first starts. If there are too many, it prefers jobs with
// long runs.
func upcomingRows(hours []api.PlanHour) (rows []chartRow, isCut bool) {
	rowByJob := map[string]int{}
	longest := map[string]int64{}
	for i, hour := range hours {
		starts := hour.Listed
		if i == 0 {
			starts = slices.Concat(hour.Earlier, starts)
			isCut = hour.EarlierCount > len(hour.Earlier)
		}
		isCut = isCut || len(hour.Listed) < hour.Starts+hour.Skipped
		for _, start := range starts {
			if _, ok := rowByJob[start.Job]; !ok {
				rowByJob[start.Job] = len(rows)
				rows = append(rows, chartRow{Name: start.Job, URL: jobURL(start.Job)})
			}
			bar := chartBar{barKind: barPlanned, from: start.At, to: start.At + api.Time(start.UsualMillis), count: 1}
			if start.Skipped != "" {
				bar.barKind, bar.to = barSkipped, start.At
			}
			row := &rows[rowByJob[start.Job]]
			row.Bars = append(row.Bars, bar)
			longest[start.Job] = max(longest[start.Job], start.UsualMillis)
		}
	}
	slices.SortStableFunc(rows, func(a, b chartRow) int { return cmp.Compare(longest[b.Name], longest[a.Name]) })
	rows = firstN(rows, maxChartRows)
	slices.SortFunc(rows, func(a, b chartRow) int { return rowByJob[a.Name] - rowByJob[b.Name] })
	return rows, isCut || len(rows) < len(rowByJob)
}

// maxListedStarts keeps a page with several hours small. Each hour has a page of its own.
const maxListedStarts = 700

// upcomingHours returns a section of the Tonight page for each hour in which jobs are due.
func (p *page) upcomingHours(planned []api.PlanHour, search string) (hours []hourOfUpcomingRuns) {
	listedStarts := 0
	for _, h := range planned {
		listedStarts += len(h.Listed) // in a busy period, only some of the starts are listed
	}
	expandAll := listedStarts <= maxUnfoldedStarts || len(planned) == 1
	expandedByUser := p.r.URL.Query()["hour"]

	for _, h := range planned {
		// If there is an earlier hour, that shows what is still running.
		hasUnlistedRuns := h.EarlierCount > 0 && len(hours) == 0
		if h.Starts+h.Skipped == 0 && !hasUnlistedRuns {
			continue
		}
		begin := p.inUserZone(h.From)
		hourURL := buildURL("/ui/tonight",
			"from", begin.Format(time.RFC3339), "to", begin.Add(time.Hour).Format(time.RFC3339), "q", search)
		hour := hourOfUpcomingRuns{
			PlanHour:     h,
			Label:        formatTime(begin, p.now),
			URL:          hourURL,
			HasCollision: slices.ContainsFunc(h.Listed, func(s api.PlannedStart) bool { return s.Collides }),
			IsOpen:       expandAll,
		}
		if len(planned) > 1 && listedStarts > maxListedStarts {
			hour.Listed = firstN(h.Listed, max(len(h.Listed)*maxListedStarts/listedStarts, 10))
		}
		if !expandAll {
			hour.OpenKey = formatTimestamp(h.From)
			hour.IsOpen = slices.Contains(expandedByUser, hour.OpenKey)
		}
		hours = append(hours, hour)
	}
	return hours
}

// IsPast reports whether the whole period is in the past.
func (d *upcomingRunsData) IsPast() bool { return len(d.Plan.Hours) == 0 }

// HiddenStartCount returns how many of this hour's job starts are not shown on the page.
func (h hourOfUpcomingRuns) HiddenStartCount() int { return h.Starts + h.Skipped - len(h.Listed) }

// RunConflictText describes what will happen in a predicted conflict between runs, such as a skipped start or a wait
// for a resource.
func (p *page) RunConflictText(c api.Collision) string {
	const maxNames = 1 // as in "web1 and 3 more"
	machines := joinNames(c.Machines, c.MachineCount, maxNames)
	switch c.Kind {
	case api.CollisionOverrun:
		consequence := map[string]string{
			"skip":    "That start will be skipped.",
			"wait":    "That start will wait.",
			"replace": "That start will kill the run.",
			"machine": "That start will skip the busy machines.",
			"allow":   "Both will run at once.",
		}[c.Overlap]
		expected := formatDuration(c.UsualMillis)
		return "Takes about " + expected + ", so it will still be running at its next start. " + consequence
	case api.CollisionResource:
		if machines != "" {
			machines = " on " + machines
		}
		return fmt.Sprintf("They need %s slots of resource %s%s, which has %s. Some will wait.",
			formatNumber(c.Needed), c.Resource, machines, formatNumber(c.Slots)) // Places is its number of slots
	default:
		return "They run at the same time on " + machines + "."
	}
}
