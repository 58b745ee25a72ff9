package ui

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// quickSearchData is the template data of the "Go to" page, which lists the matches for a query. The Ctrl-K dialog
// shows the same list.
type quickSearchData struct {
	Query string
	Hits  []quickSearchHit
}

// quickSearchHit is one match on the "Go to" page: a page, job, machine, run, action or search.
type quickSearchHit struct{ Kind, Text, Detail, URL string }

// pageHits lists the pages that "Go to" can find. Detail holds additional search terms.
var pageHits = []quickSearchHit{
	{"page", "Overview", "failures now", "/ui/"},
	{"page", "Jobs", "", "/ui/jobs"},
	{"page", "Runs", "search the history", "/ui/runs"},
	{"page", "Failures by message", "last 24 hours", "/ui/runs?since=24h&view=messages"},
	{"page", "Timeline", "", "/ui/timeline"},
	{"page", "Last night", "", "/ui/timeline?show=night"},
	{"page", "Tonight", "the plan", "/ui/tonight"},
	{"page", "Machines", "", "/ui/machines"},
	{"page", "Maintenance", "", "/ui/maintenance"},
	{"page", "Activity", "who did what", "/ui/activity"},
	{"page", "Notifications", "", "/ui/notifications"},
	{"page", "Resources", "", "/ui/resources"},
	{"page", "Cluster", "nodes and configuration", "/ui/cluster"},
}

// actionVerbs are the verbs that a query may start with, as in "kill backup". Only that action is then offered.
var actionVerbs = []string{"start", "pause", "resume", "kill", "stop", "maintenance"}

func buildQuickSearchPage(ctx context.Context, p *page) (string, any, error) {
	data := &quickSearchData{Query: strings.TrimSpace(p.r.URL.Query().Get("q"))}
	p.Title = "Go to"
	verb, rest, _ := strings.Cut(data.Query, " ")
	verb = strings.ToLower(verb)
	if slices.Contains(actionVerbs, verb) {
		names, err := p.state.SearchNames(ctx, rest)
		if err != nil {
			return "", nil, err
		}
		data.Hits = p.searchHitsForActions(&names, strings.Replace(verb, "stop", "kill", 1))
	}
	names, err := p.state.SearchNames(ctx, data.Query)
	if err != nil {
		return "", nil, err
	}
	for _, pageHit := range pageHits {
		words := summary.ParseSearchTerms(data.Query)
		if words.Match(pageHit.Text) || (len(data.Query) > 2 && words.Match(pageHit.Text+" "+pageHit.Detail)) {
			data.Hits = append(data.Hits, pageHit)
		}
	}
	data.Hits = append(data.Hits, p.searchHitsForNames(&names, summary.ParseSearchTerms(data.Query))...)
	if data.Query != "" {
		bestMatches := api.Names{
			Jobs:     names.Jobs[:min(len(names.Jobs), 1)],
			Machines: names.Machines[:min(len(names.Machines), 1)],
			Runs:     names.Runs,
		}
		data.Hits = append(data.Hits, p.searchHitsForActions(&bestMatches, "")...)
		text := "Runs that printed “" + abbreviateCommand(data.Query) + "”"
		data.Hits = append(data.Hits, quickSearchHit{"search", text, "", buildURL("/ui/runs", "q", data.Query)})
	}
	return "goto", data, nil
}

func (p *page) searchHitsForNames(names *api.Names, words summary.SearchTerms) (hits []quickSearchHit) {
	for _, j := range names.Jobs {
		detail := j.Description
		foundByCommand := !words.Match(j.Name) && words.Match(j.Command)
		if detail == "" || foundByCommand {
			detail = abbreviateCommand(j.Command)
		}
		hits = append(hits, quickSearchHit{"job", j.Name, detail, "/ui/jobs/" + pathEscape(j.Name)})
	}
	for _, m := range names.Machines {
		hits = append(hits, quickSearchHit{"machine", m, "", buildURL("/ui/machines", "machine", m)})
	}
	for _, r := range names.Runs {
		hits = append(hits, quickSearchHit{"run", r.Job, p.describeRun(&r), "/ui/runs/" + pathEscape(r.ID)})
	}
	return hits
}

func (p *page) describeRun(r *api.RunSummary) string {
	at := formatTime(r.Started.Time().In(p.zone), p.now)
	switch r.State {
	case saltpeter.StartPlanned:
		return "planned for " + at
	case saltpeter.StartSkipped, saltpeter.StartCanceled:
		return r.State + ", was planned for " + at
	default:
		return stateLabel(r.State) + ", started " + at
	}
}

// searchHitsForActions returns a search result for each action that the user may perform on the matched jobs, runs and
// machines. A non-empty verb, such as "kill", selects one kind of action. Each result links to a confirmation form, so
// following the link changes nothing.
func (p *page) searchHitsForActions(names *api.Names, verb string) (hits []quickSearchHit) {
	add := func(action string, allowed bool, name, detail, link string) {
		if allowed && (verb == "" || verb == action) {
			hits = append(hits, quickSearchHit{"action", capitalize(action) + " " + name + " …", detail, link})
		}
	}
	for _, r := range names.Runs {
		allowed := r.Ended == 0 && p.MayOnGroup("kill", r.Group)
		add("kill", allowed, r.Job, p.describeRun(&r), "/ui/runs/"+pathEscape(r.ID)+"#kill")
	}
	for _, j := range names.Jobs {
		jobURL := "/ui/jobs/" + pathEscape(j.Name)
		add("start", p.MayOnGroup("start", j.Group), j.Name, "", jobURL+"#start")
		add("pause", !j.Paused && p.MayOnGroup("maintenance", j.Group), j.Name, "", jobURL+"#pause")
		add("resume", j.Paused && p.MayOnGroup("maintenance", j.Group), j.Name, "", jobURL+"#resume")
	}
	for _, m := range names.Machines {
		allowed := p.May("maintenance") && p.pageReq.Caller().Groups == nil
		add("maintenance", allowed, "for "+m, "", buildURL("/ui/maintenance", "scope", "machine", "name", m))
	}
	return hits
}
