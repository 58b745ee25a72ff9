package ui

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// The "Go to" search (goto.go) returns a list of links, called hits. This file builds the hits that offer an action,
// such as "Kill backup …". They include only the actions that the user has permission for.

// actionVerbs lists the verbs that a "Go to" query may start with to ask for an action, as in "kill backup".
var actionVerbs = []string{"start", "pause", "resume", "kill", "stop", "maintenance"}

// anyVerb makes searchHitsForActions offer every kind of action.
const anyVerb = ""

// searchHitsForActionQuery returns the actions that a query such as "kill backup" asks for. It returns nil if the query
// doesn't start with one of the actionVerbs.
func (p *page) searchHitsForActionQuery(ctx context.Context, query string) ([]quickSearchHit, error) {
	verb, name, _ := strings.Cut(query, " ")
	verb = strings.ToLower(verb)
	name = strings.TrimSpace(name)
	if !slices.Contains(actionVerbs, verb) {
		return nil, nil
	}
	names, err := p.searchNamesOrSimilar(ctx, name)
	if err != nil {
		return nil, err
	}

	switch verb {
	case "maintenance":
		hits := p.searchHitsForMaintenance(ctx, name)
		hits = append(hits, p.searchHitsForActions(&names, verb)...)
		return append(hits, p.searchHitsForUnknownMachine(&names, name)...), nil
	case "stop":
		return p.searchHitsForActions(&names, "kill"), nil
	default:
		return p.searchHitsForActions(&names, verb), nil
	}
}

// searchHitsForActions offers the actions that the user may perform on the given jobs, runs and machines. verb selects
// one kind of action, such as "kill", or is anyVerb. Each hit only links to a form, where the user confirms the action.
func (p *page) searchHitsForActions(names *api.Names, verb string) (hits []quickSearchHit) {
	offer := func(action, object, detail, link string) {
		if verb == anyVerb || verb == action {
			text := capitalize(action) + " " + object + " …"
			hits = append(hits, quickSearchHit{Kind: "action", Text: text, Detail: detail, URL: link})
		}
	}
	const noDetail = ""
	for _, r := range names.Runs {
		if r.Ended == 0 && p.HasGroupPermission("kill", r.Group) {
			offer("kill", r.Job, p.describeRun(&r), runURL(r.ID)+"#kill")
		}
	}
	for _, j := range names.Jobs {
		if p.HasGroupPermission("start", j.Group) {
			offer("start", j.Name, noDetail, jobURL(j.Name)+"#start")
		}
		if p.HasGroupPermission("maintenance", j.Group) { // this permission also covers pausing
			if j.Paused {
				offer("resume", j.Name, noDetail, jobURL(j.Name)+"#resume")
			} else {
				offer("pause", j.Name, noDetail, jobURL(j.Name)+"#pause")
			}
		}
	}
	for _, m := range names.Machines {
		if p.hasPermissionOnAllGroups("maintenance") { // a machine may run the jobs of any group
			offer("maintenance", "for "+m, noDetail, maintenanceFormURL("machine", m))
		}
	}
	return hits
}

// searchHitsForMaintenance returns search results that link to the maintenance form. The search text can be a group
// name, a job name or a pattern such as "db-*". Machine names are handled by [page.searchHitsForActions].
func (p *page) searchHitsForMaintenance(ctx context.Context, text string) (hits []quickSearchHit) {
	add := func(scope, detail string) {
		hits = append(hits, quickSearchHit{
			Kind:   "action",
			Text:   "Maintenance for " + text + " …",
			Detail: detail,
			URL:    maintenanceFormURL(scope, text),
		})
	}
	isGroup := slices.Contains(p.Frame.Groups, text)
	if isGroup && p.HasGroupPermission("maintenance", text) {
		add("group", "the group")
	}
	j, isJob := p.state.View.Job(text)
	if isJob && p.HasGroupPermission("maintenance", j.Job.Group) {
		add("job", "the job")
	}

	// A pattern may affect the jobs of any group.
	if model.IsPattern(text) && p.hasPermissionOnAllGroups("maintenance") {
		addIfMatching := func(scope string, names []string) {
			if n := len(matchingNames(text, names)); n > 0 {
				add(scope, formatCount(n, scope, scope+"s"))
			}
		}
		addIfMatching("machine", p.state.MachineNames(ctx))
		addIfMatching("group", p.Frame.Groups)
		addIfMatching("job", p.state.JobNames())
	}
	return hits
}

// searchHitsForUnknownMachine returns search results that offer to put an unknown machine into maintenance. The machine
// may simply be new, because the search only knows machines that have already run a job.
func (p *page) searchHitsForUnknownMachine(found *api.Names, name string) []quickSearchHit {
	_, isJob := p.state.View.Job(name)
	isGroup := slices.Contains(p.Frame.Groups, name)
	isMachine := slices.ContainsFunc(found.Machines, func(m string) bool { return nameMatchRank(m, name) == rankExact })
	if isJob || isGroup || isMachine {
		return nil
	}
	isOneWord := len(strings.Fields(name)) == 1
	if !isOneWord || model.IsPattern(name) {
		return nil
	}
	hits := p.searchHitsForActions(&api.Names{Machines: []string{name}}, "maintenance")
	for i := range hits {
		hits[i].Detail = "no job has run on a machine of this name"
	}
	return hits
}

// maintenanceFormURL returns the URL of the form that begins maintenance, with the scope and name filled in.
func maintenanceFormURL(scope, name string) string {
	return buildURL("/ui/maintenance", "scope", scope, "name", name) + "#begin"
}
