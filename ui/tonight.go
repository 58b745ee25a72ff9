package ui

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// tonight is what will run in a night, or in another period that is still to come.
type tonight struct {
	api.Plan
	Headline, Query, Date string
	From, To              string // as typed
	Hours                 []plannedHour
	Trouble, Shared       []api.Collision // those that skip or delay runs, and those on machines
	Picks                 []pick
}

// plannedHour is an hour in which something runs.
type plannedHour struct {
	api.PlanHour
	Label, Address string
	Bar            int // its starts, in percent of the busiest hour's
	Collides       bool
	Open           bool
}

// A night runs from the evening until noon. Until morning, "tonight" is the night that has begun.
const (
	evening = 18
	morning = 6
	noon    = 12
)

// fewStarts is how many starts a plan shows without folding its hours.
const fewStarts = 60

func tonightPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	it := &tonight{Query: query.Get("q"), Date: query.Get("date"), From: query.Get("from"), To: query.Get("to")}
	y, m, d := p.now.Date()
	if p.now.Hour() < morning {
		d--
	}
	next := time.Date(y, m, d+1, noon, 0, 0, 0, p.zone)
	from, to := p.now.Add(-time.Duration(p.now.Minute())*time.Minute).Truncate(time.Minute), next
	var err error
	switch {
	case it.Date != "":
		it.From, it.To = "", ""
		from, err = p.dayOf(it.Date)
		y, m, d = from.Date()
		from, to = time.Date(y, m, d, evening, 0, 0, 0, p.zone), time.Date(y, m, d+1, noon, 0, 0, 0, p.zone)
	case it.From != "" || it.To != "":
		from, to, err = p.period(it.From, it.To)
	}
	if err != nil {
		return "", nil, err
	}
	tomorrow := next.Format(time.DateOnly)
	it.Picks = []pick{
		{"Tonight", address("/ui/tonight", "q", it.Query), -1, it.Date+it.From+it.To == ""},
		{"The night after", address("/ui/tonight", "date", tomorrow, "q", it.Query), -1, it.Date == tomorrow},
	}
	return p.plan(ctx, it, from, to)
}

// plan fills the page with what will run in a period.
func (p *page) plan(ctx context.Context, it *tonight, from, to time.Time) (_ string, _ any, err error) {
	if it.Plan, err = p.state.Plan(ctx, from, to, summary.JobFilter{Query: it.Query, Group: p.Group}); err != nil {
		return "", nil, err
	}
	when := "before " + clock(to, p.now)
	if from.After(p.now) {
		when = "from " + p.Range(api.TimeOf(from), api.TimeOf(to))
	}
	switch {
	case !to.After(p.now):
		it.Headline = "That time is over"
		it.Date = from.Format(time.DateOnly)
	case it.Jobs == 0:
		it.Headline = "No job" + inGroup(p.Group) + " starts " + when
	case it.Jobs == 1:
		it.Headline = "1 job" + inGroup(p.Group) + " starts " + when
	default:
		it.Headline = number(it.Jobs) + " jobs" + inGroup(p.Group) + " start " + when
	}
	if it.Incomplete && it.Jobs > 0 {
		it.Headline = "At least " + it.Headline
	}
	p.Title = it.Headline
	for _, c := range it.Collisions {
		if c.Kind == api.CollisionMachine {
			it.Shared = append(it.Shared, c)
		} else {
			it.Trouble = append(it.Trouble, c)
		}
	}
	busiest, rows := 1, 0
	for _, h := range it.Plan.Hours {
		busiest, rows = max(busiest, h.Starts), rows+len(h.Listed)
	}
	for _, h := range it.Plan.Hours {
		if h.Starts+h.Skipped+h.Still == 0 {
			continue
		}
		begin := h.From.Time().In(p.zone)
		hour := plannedHour{
			PlanHour: h, Label: clock(begin, p.now), Bar: (100*h.Starts + busiest - 1) / busiest, Open: rows <= fewStarts || len(it.Plan.Hours) == 1,
			Address: address("/ui/tonight", "from", begin.Format(time.RFC3339), "to", begin.Add(time.Hour).Format(time.RFC3339), "q", it.Query),
		}
		for _, s := range h.Listed {
			hour.Collides = hour.Collides || s.Collides
		}
		it.Hours = append(it.Hours, hour)
	}
	return "tonight", it, nil
}

// Over reports whether the period lies in the past.
func (t *tonight) Over() bool { return len(t.Plan.Hours) == 0 }

// Cut counts the starts of an hour that are not listed.
func (h plannedHour) Cut() int { return h.Starts + h.Skipped - len(h.Listed) }

// Collision says what happens in a collision.
func (p *page) Collision(c api.Collision) string {
	on := list(c.Machines, c.MachineCount, 1)
	switch c.Kind {
	case api.CollisionOverrun:
		return "Usually takes " + duration(c.UsualMillis) + ", so it will still be running at its next start. " + map[string]string{
			"skip": "That start will be skipped.", "wait": "That start will wait.", "replace": "That start will kill the run.",
			"machine": "That start will skip the busy machines.", "allow": "Both will run at once.",
		}[c.Overlap]
	case api.CollisionResource:
		if on != "" {
			on = " on " + on
		}
		return fmt.Sprintf("They need %s places of resource %s%s, which has %s. Some will wait.", number(c.Needed), c.Resource, on, number(c.Places))
	default:
		return "They run at the same time on " + on + "."
	}
}

// Minute writes the time of day of a start.
func (p *page) Minute(t api.Time) string { return t.Time().In(p.zone).Format("15:04") }
