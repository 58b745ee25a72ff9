package ui

import (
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
	// BlockingCollisions skip or delay runs. MachineCollisions are jobs that run on a machine at the same time.
	BlockingCollisions, MachineCollisions []api.Collision
	Filters                               []filterLink
}

// hourOfUpcomingRuns is one hour on the Tonight page in which jobs will start or still be running.
type hourOfUpcomingRuns struct {
	api.PlanHour
	Label, URL   string
	BarPercent   int // number of starts, as a percentage of the busiest hour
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

// maxUnfoldedStarts keeps the Tonight page short. If the page lists more starts than this, its hourly sections begin
// collapsed.
const maxUnfoldedStarts = 60

func buildTonightPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	data := &upcomingRunsData{
		Query: query.Get("q"), Date: query.Get("date"), From: query.Get("from"), To: query.Get("to"),
	}
	y, m, d := p.now.Date()
	if p.now.Hour() < morningHour {
		d--
	}
	nextNoon := time.Date(y, m, d+1, noonHour, 0, 0, 0, p.zone)
	from := p.now.Add(-time.Duration(p.now.Minute()) * time.Minute).Truncate(time.Minute)
	to := nextNoon
	var err error
	switch {
	case data.Date != "":
		data.From, data.To = "", ""
		from, err = p.parseDate(data.Date)
		y, m, d = from.Date()
		zone := from.Location()
		from, to = time.Date(y, m, d, eveningHour, 0, 0, 0, zone), time.Date(y, m, d+1, noonHour, 0, 0, 0, zone)
	case data.From != "" || data.To != "":
		from, to, err = p.parseFuturePeriod(data.From, data.To)
	}
	if err != nil {
		return "", nil, err
	}
	tomorrow := nextNoon.Format(time.DateOnly)
	tomorrowURL := buildURL("/ui/tonight", "date", tomorrow, "zone", p.zone.String(), "q", data.Query)
	data.Filters = []filterLink{
		{"Tonight", buildURL("/ui/tonight", "q", data.Query), -1, data.Date+data.From+data.To == ""},
		{"The night after", tomorrowURL, -1, data.Date == tomorrow},
	}
	return p.buildUpcomingRunsPage(ctx, data, from, to)
}

// buildUpcomingRunsPage builds the Tonight page, which shows the job starts that are planned in the given period. It
// stores them in the data argument, and returns the template's name and that data.
func (p *page) buildUpcomingRunsPage(
	ctx context.Context, data *upcomingRunsData, from, to time.Time,
) (_ string, _ any, err error) {
	filter := summary.JobFilter{Query: data.Query, Group: p.Group}
	if data.Plan, err = p.state.ForecastRuns(ctx, from, to, filter); err != nil {
		return "", nil, err
	}
	periodText := "before " + formatTime(to.In(p.zone), p.now)
	if from.After(p.now) {
		periodText = "from " + p.TimeRange(api.TimeOf(from), api.TimeOf(to))
	}
	switch {
	case !to.After(p.now):
		data.Headline = "That time has passed"
		data.Date = from.Format(time.DateOnly)
	case data.Jobs == 0:
		data.Headline = "No job" + inGroupPhrase(p.Group) + " starts " + periodText
	case data.Jobs == 1:
		data.Headline = "1 job" + inGroupPhrase(p.Group) + " starts " + periodText
	default:
		data.Headline = formatNumber(data.Jobs) + " jobs" + inGroupPhrase(p.Group) + " start " + periodText
	}
	if data.Incomplete && data.Jobs > 0 {
		data.Headline = "At least " + data.Headline
	}
	p.Title = data.Headline
	for _, c := range data.Collisions {
		if c.Kind == api.CollisionMachine {
			data.MachineCollisions = append(data.MachineCollisions, c)
		} else {
			data.BlockingCollisions = append(data.BlockingCollisions, c)
		}
	}
	openHours := p.r.URL.Query()["hour"]
	busiest, rows := 1, 0
	for _, h := range data.Plan.Hours {
		busiest = max(busiest, h.Starts)
		rows += len(h.Listed)
	}
	for _, h := range data.Plan.Hours {
		if h.Starts+h.Skipped+h.Still == 0 {
			continue
		}
		begin := h.From.Time().In(p.zone)
		hour := hourOfUpcomingRuns{
			PlanHour:   h,
			Label:      formatTime(begin, p.now),
			BarPercent: (100*h.Starts + busiest - 1) / busiest,
			IsOpen:     rows <= maxUnfoldedStarts || len(data.Plan.Hours) == 1,
			URL: buildURL("/ui/tonight",
				"from", begin.Format(time.RFC3339), "to", begin.Add(time.Hour).Format(time.RFC3339), "q", data.Query),
		}
		if !hour.IsOpen {
			hour.OpenKey = formatTimestamp(h.From)
			hour.IsOpen = slices.Contains(openHours, hour.OpenKey)
		}
		for _, s := range h.Listed {
			hour.HasCollision = hour.HasCollision || s.Collides
		}
		data.Hours = append(data.Hours, hour)
	}
	return "tonight", data, nil
}

// IsPast reports whether the whole period is in the past.
func (d *upcomingRunsData) IsPast() bool { return len(d.Plan.Hours) == 0 }

// HiddenStartCount returns the number of starts in the hour that the page does not list.
func (h hourOfUpcomingRuns) HiddenStartCount() int { return h.Starts + h.Skipped - len(h.Listed) }

// RunConflictText describes what will happen in a predicted conflict between runs, such as a skipped start or a wait
// for a resource.
func (p *page) RunConflictText(c api.Collision) string {
	machines := joinNames(c.Machines, c.MachineCount, 1)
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
			formatNumber(c.Needed), c.Resource, machines, formatNumber(c.Places))
	default:
		return "They run at the same time on " + machines + "."
	}
}

// HourMinute formats the time of day of t, such as "15:04".
func (p *page) HourMinute(t api.Time) string { return t.Time().In(p.zone).Format("15:04") }
