package ui

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// maintenance is what does not start now.
type maintenance struct {
	Headline, Below string
	Now, Ended      []api.WindowDetail
	Draft           draft
}

// draft is a maintenance that somebody thinks of: the page says what it would cover.
type draft struct {
	Scope, Name, For, Reason string
	Asked                    bool
	Cover                    *api.Impact
	Problem                  string // why it can't be
	Until                    api.Time
}

func maintenancePage(ctx context.Context, p *page) (string, any, error) {
	it := &maintenance{Draft: p.draft(ctx)}
	for _, w := range p.state.Maintenance(ctx) {
		if w.Active {
			it.Now = append(it.Now, w)
		} else {
			it.Ended = append(it.Ended, w)
		}
	}
	it.Headline, it.Below = p.off(it.Now)
	p.Title = it.Headline
	return "maintenance", it, nil
}

// off says in a line what does not start.
func (p *page) off(now []api.WindowDetail) (headline, below string) {
	var first *api.WindowDetail
	n := map[string]int{}
	for i, w := range now {
		if w.Pause {
			n["pause"]++
			continue
		}
		n[w.Scope]++
		if w.Scope == "all" || first == nil || first.Scope != "all" && w.Scope == "group" && first.Scope != "group" {
			first = &now[i]
		}
	}
	others := []string{}
	if first == nil {
		headline = "Everything starts as planned"
	} else {
		headline = capital(p.Covered(first.Window)) + " does not start anything"
		switch first.Scope {
		case "all":
			headline = "Nothing starts"
		case "job":
			headline = "Job " + first.Name + " does not start"
		case "machine":
			headline = "Runs go without machine " + first.Name
		}
		if first.Until != 0 {
			headline += " until " + clock(first.Until.Time().In(p.zone), p.now)
		}
		n[first.Scope]--
	}
	for _, w := range []struct{ scope, one, many string }{{"group", "group is in maintenance", "groups are in maintenance"}, {"machine", "machine is in maintenance", "machines are in maintenance"},
		{"job", "job is in maintenance", "jobs are in maintenance"}, {"pause", "job is paused", "jobs are paused"}} {
		if n[w.scope] > 0 {
			others = append(others, count(n[w.scope], w.one, w.many))
		}
	}
	if len(others) > 0 {
		below = "Also " + list(others, len(others), 9) + "."
		if first == nil {
			headline, below = capital(list(others, len(others), 9)), ""
		}
	}
	if first == nil || first.Scope != "all" {
		below = strings.TrimSpace(below + " All else starts as planned.")
	}
	if first == nil && len(others) == 0 {
		below = "No maintenance is in force, and no job is paused."
	}
	return headline, below
}

// draft reads the form, and finds out what it would cover, so that this is seen before it happens.
func (p *page) draft(ctx context.Context) draft {
	q := p.r.URL.Query()
	d := draft{Scope: cmp.Or(q.Get("scope"), "group"), Name: q.Get("name"), For: "2h", Reason: q.Get("reason"), Asked: q.Has("for")}
	if !d.Asked {
		return d
	}
	d.For = q.Get("for")
	if d.Scope == "all" {
		d.Name = ""
	}
	for _, c := range choices {
		if c.Value == d.For && c.For > 0 {
			d.Until = api.TimeOf(p.now.Add(c.For))
		}
	}
	if d.Scope != "all" && d.Name == "" {
		d.Problem = "Say which " + d.Scope + "."
		return d
	}
	c, err := p.visit.Impact(ctx, d.Scope, d.Name, d.Until)
	if err != nil {
		d.Problem = capital(api.NewProblem(err).Detail) + "."
		return d
	}
	d.Cover = &c
	return d
}

// Covers says what a maintenance would skip.
func (p *page) Covers(d draft) string {
	c := d.Cover
	if d.Scope == "machine" {
		return "Runs go without " + d.Name + "."
	}
	text := "No start is due in that time."
	if c.Starts > 0 {
		text = fmt.Sprintf("%s of %s will be skipped, the first at %s: %s.", count(c.Starts, "start", "starts"), count(c.Jobs, "job", "jobs"), clock(c.First.Time().In(p.zone), p.now), c.FirstJob)
	}
	return text
}

func beginMaintenance(ctx context.Context, v *server.Visit, r *http.Request) (string, error) {
	until, err := end(r)
	if err != nil {
		return "", err
	}
	scope, name := r.PostFormValue("scope"), r.PostFormValue("name")
	if scope != "all" && name == "" {
		return "", saltpeter.Errorf(saltpeter.CodeInvalid, "no %s is named", scope)
	}
	_, err = v.SetWindow(ctx, scope, name, false, r.PostFormValue("reason"), until)
	return "/ui/maintenance", err
}

func endMaintenance(ctx context.Context, v *server.Visit, r *http.Request) (string, error) {
	_, err := v.LiftWindow(ctx, r.PostFormValue("scope"), r.PostFormValue("name"), r.PostFormValue("pause") == "true")
	return "/ui/maintenance", err
}
