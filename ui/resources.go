package ui

import (
	"context"
	"html"
	"html/template"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// resources is who holds places of what jobs share, and who waits for them.
type resources struct {
	Headline string
	All      []saltpeter.ResourceUse
}

func resourcesPage(_ context.Context, p *page) (string, any, error) {
	it := &resources{All: p.state.View.Resources(), Headline: "No run is waiting for a resource"}
	waiting := map[string]bool{}
	for i := range it.All {
		for _, r := range it.All[i].Waiting {
			waiting[r.Run] = true
		}
	}
	if len(waiting) > 0 {
		it.Headline = count(len(waiting), "run is waiting for a resource", "runs are waiting for resources")
	}
	if len(it.All) == 0 {
		it.Headline = "No resources"
	}
	p.Title = it.Headline
	return "resources", it, nil
}

// Shared reports whether jobs share resources: only then something is said of them.
func (p *page) Shared() bool { return len(p.state.View.Settings().Resources) > 0 }

// endOf begins what a run waits for, if that is another run.
const endOf = "the end of "

// Waits says for what a run waits, and how many of its machines do if others are under way.
func (p *page) Waits(r *api.RunSummary) template.HTML {
	if run, ok := strings.CutPrefix(r.WaitsFor, endOf); ok {
		return template.HTML(`waits for the end of <a href="/ui/runs/` + html.EscapeString(escape(run)) + `">its last run</a>`) //nolint:gosec // it is escaped
	}
	who := "waits"
	if !p.Idle(r) {
		who = count(r.Waiting, "machine waits", "machines wait")
	}
	return template.HTML(who + ` for <a href="/ui/resources">` + html.EscapeString(r.WaitsFor) + `</a>`) //nolint:gosec // it is escaped
}

// Idle reports whether a run does nothing but wait.
func (p *page) Idle(r *api.RunSummary) bool {
	return r.WaitsFor != "" && r.Waiting == r.Machines-r.Finished
}

// Doing gives the state of a run as lists show it.
func (p *page) Doing(r *api.RunSummary) string {
	if p.Idle(r) {
		return "waiting"
	}
	return r.State
}
