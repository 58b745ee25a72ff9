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
	Now, Ended      []api.WindowDetail // Now ends with those that are planned
	Draft           draft
}

// draft is a maintenance that has not begun: the page says what it would cover.
type draft struct {
	Scope, Name, For, Reason string
	Cover                    *api.Impact
	Problem                  string // why it can't be
	Until                    api.Time
	Instead                  *pick // the same name in a scope in which it matches something
}

func maintenancePage(ctx context.Context, p *page) (string, any, error) {
	it := &maintenance{Draft: p.draft(ctx)}
	var planned []api.WindowDetail
	for _, w := range p.state.Maintenance(ctx) {
		switch {
		case w.Active:
			it.Now = append(it.Now, w)
		case w.Planned:
			planned = append(planned, w)
		default:
			it.Ended = append(it.Ended, w)
		}
	}
	it.Headline, it.Below = p.off(it.Now)
	it.Now = append(it.Now, planned...)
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
		headline = capital(p.Covered(first.Window)) + " is in maintenance"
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
		below = "Also, " + list(others, len(others), 9) + "."
		if first == nil {
			headline, below = capital(list(others, len(others), 9)), ""
		}
	}
	if first == nil || first.Scope != "all" {
		below = strings.TrimSpace(below + " Everything else starts as planned.")
	}
	if first == nil && len(others) == 0 {
		below = "No maintenance is active, and no job is paused."
	}
	return headline, below
}

// draft reads the form, and finds out what the maintenance would cover.
func (p *page) draft(ctx context.Context) draft {
	q := p.r.URL.Query()
	d := draft{Scope: cmp.Or(q.Get("scope"), "machine"), Name: strings.TrimSpace(q.Get("name")), For: "2h", Reason: q.Get("reason")}
	if q.Has("for") {
		d.For = cmp.Or(q.Get("for"), "forever")
	}
	if err := d.checkScope(); err != nil {
		d.Problem = (&refused{Problem: api.NewProblem(err)}).Says()
		return d
	}
	if d.Scope != "all" && d.Name == "" {
		if q.Has("for") {
			d.Problem = "Enter the name of a " + d.Scope + "."
		}
		return d
	}
	var err error
	if d.Until, err = readEnd(d.For, p.now, p.zone); err != nil {
		d.Problem = (&refused{Problem: api.NewProblem(err)}).Says()
		return d
	}
	c, err := p.visit.Impact(ctx, d.Scope, d.Name, d.Until)
	switch {
	case err == nil:
		d.Cover = &c
	case d.Scope == "job": // its hint is for programs
		d.Problem = capital(api.NewProblem(err).Detail) + "."
	default:
		d.Problem = (&refused{Problem: api.NewProblem(err)}).Says()
	}
	if err != nil || len(c.Warnings) > 0 && c.MachineCount+c.Jobs == 0 {
		d.Instead = p.otherScope(ctx, d)
	}
	return d
}

// checkScope refuses names together with "Everything", which would stop far more than what was typed.
func (d draft) checkScope() error {
	if d.Scope != "all" || d.Name == "" {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeInvalid, "names are entered, but “Everything” is chosen").
		WithHint("choose Machines, Groups or Jobs, or remove the names")
}

// otherScope looks for a scope in which the name of a draft does match.
func (p *page) otherScope(ctx context.Context, d draft) *pick {
	for _, scope := range []string{"group", "job", "machine"} {
		if scope == d.Scope {
			continue
		}
		if c, err := p.visit.Impact(ctx, scope, d.Name, d.Until); err == nil && len(c.Warnings) == 0 && (scope != "machine" || c.MachineCount > 0) {
			d.Scope = scope
			return &pick{Word: scope + " " + d.Name, Address: d.address()}
		}
	}
	return nil
}

// address gives the page that previews the draft.
func (d draft) address() string {
	return address("/ui/maintenance", "scope", d.Scope, "name", d.Name, "for", cmp.Or(d.For, "forever"), "reason", d.Reason) + "#begin"
}

// Covers says what a maintenance would skip.
func (p *page) Covers(d draft) string {
	c, within := d.Cover, ""
	if d.Until == 0 {
		within = " in the next 24 hours"
	}
	starts := count(c.Starts, "start", "starts") + within
	switch {
	case d.Scope == "machine" && c.Starts > 0:
		return fmt.Sprintf("It covers %s. %s will skip %s.", count(c.MachineCount, "machine", "machines"), starts, map[bool]string{true: "it", false: "them"}[c.MachineCount == 1])
	case d.Scope == "machine":
		return fmt.Sprintf("It covers %s. No start is due there%s.", count(c.MachineCount, "known machine", "known machines"), cmp.Or(within, " in that time"))
	case c.Starts > 0:
		return starts + " will be skipped."
	default:
		return "No start is due" + cmp.Or(within, " in that time") + "."
	}
}

func beginMaintenance(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	until, err := end(ctx, v, r)
	if err != nil {
		return "", err
	}
	d := draft{Scope: r.PostFormValue("scope"), Name: strings.TrimSpace(r.PostFormValue("name")), For: r.PostFormValue("for"), Reason: r.PostFormValue("reason")}
	if err := d.checkScope(); err != nil {
		return "", err
	}
	if d.Scope != "all" && d.Name == "" {
		return "", saltpeter.Errorf(saltpeter.CodeInvalid, "the name of the %s is missing", d.Scope)
	}
	c, err := v.Impact(ctx, d.Scope, d.Name, until)
	if err != nil {
		return "", err
	}
	if len(c.Warnings) > 0 && r.PostFormValue("anyway") != d.Scope+" "+d.Name { // the name was changed after the preview
		return d.address(), nil
	}
	_, err = v.SetWindow(ctx, d.Scope, d.Name, false, d.Reason, until)
	return "/ui/maintenance", err
}

func endMaintenance(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	_, err := v.LiftWindow(ctx, r.PostFormValue("scope"), r.PostFormValue("name"), r.PostFormValue("pause") == "true")
	return "/ui/maintenance", err
}
