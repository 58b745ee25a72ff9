package ui

import (
	"context"

	"github.com/syscollective/saltpeter/api"
)

// activityData is the template data of the Activity page, which lists the actions of users.
type activityData struct {
	queryFilters // the URL's query parameters (Values), and methods that build links from them
	api.Activity // one page of actions, with its Notes and NextCursor

	Headline string
	Kinds    []filterLink      // links that filter by kind of action
	OlderURL string            // URL of the next page, or "" if there is none
	Unknown  []unknownNameNote // notes about filter values that match nothing
}

// buildActivityPage returns the name of the Activity page's template, and its data.
func buildActivityPage(_ context.Context, p *page) (string, any, error) {
	data := &activityData{queryFilters: p.queryFilters(), Headline: "Who did what"}
	var err error
	if data.Activity, err = p.pageReq.Activity(p.state, data.Values); err != nil {
		return "", nil, err
	}

	kinds := []string{ // pairs of label and value
		"All", "",
		"Starts", api.ActionStart,
		"Kills", api.ActionKill,
		"Pauses", api.ActionPause,
		"Maintenance", api.ActionMaintenance,
		"Known failures", api.ActionKnown,
		"Configuration", api.ActionConfig,
	}
	if p.pageReq.MayListTokens() {
		kinds = append(kinds, "Tokens", api.ActionToken)
	}
	data.Kinds = data.filterLinks("kind", data.Get("kind"), kinds...)

	data.Unknown = data.unknownNameNotes(unknownNamesExceptGroup(data.Notes))
	if data.NextCursor != "" {
		data.OlderURL = data.URLWith("cursor", data.NextCursor)
	}

	if data.HasAny("person") {
		person := abbreviateCommand(data.Get("person")) // shortens any text to one short line
		data.Headline = "What " + person + " did"
	}
	p.Title = data.Headline
	return "activity", data, nil
}

// SubjectURL returns the URL of the run, job or configuration that a user's action affected. It returns "" if there is
// no such page.
func (a *activityData) SubjectURL(action api.Action) string {
	switch {
	case action.Run != "":
		return runURL(action.Run)
	case action.Job != "":
		return jobURL(action.Job)
	case action.Kind == api.ActionConfig:
		return "/ui/cluster"
	default:
		return ""
	}
}
