package ui

import (
	"context"

	"github.com/syscollective/saltpeter/api"
)

// activity is what people did.
type activity struct {
	filters
	api.Activity
	Headline string
	Kinds    []pick
	Older    string // address
}

func activityPage(_ context.Context, p *page) (string, any, error) {
	it := &activity{filters: p.filters(), Headline: "Who did what"}
	var err error
	if it.Activity, err = p.visit.Activity(p.state, it.Values); err != nil {
		return "", nil, err
	}
	kinds := []string{"All", "", "Starts", api.ActionStart, "Kills", api.ActionKill, "Pauses", api.ActionPause, "Maintenance", api.ActionMaintenance,
		"Known failures", api.ActionKnown, "Configuration", api.ActionConfig}
	if p.visit.MayListTokens() {
		kinds = append(kinds, "Tokens", api.ActionToken)
	}
	it.Kinds = it.picks("kind", it.Get("kind"), kinds...)
	if it.NextCursor != "" {
		it.Older = it.With("cursor", it.NextCursor)
	}
	if it.Any("person") {
		it.Headline = "What " + brief(it.Get("person")) + " did"
	}
	p.Title = it.Headline
	return "activity", it, nil
}

// Address leads to what an action was about; empty if no page shows that.
func (a *activity) Address(action api.Action) string {
	switch {
	case action.Run != "":
		return "/ui/runs/" + escape(action.Run)
	case action.Job != "":
		return "/ui/jobs/" + escape(action.Job)
	case action.Kind == api.ActionConfig:
		return "/ui/cluster"
	default:
		return ""
	}
}
