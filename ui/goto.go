package ui

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/suggest"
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
	{"page", "One-off commands", "spctl exec", "/ui/jobs/exec"},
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
		names, err := p.searchNamesOrSimilar(ctx, strings.TrimSpace(rest))
		if err != nil {
			return "", nil, err
		}
		if verb == "maintenance" {
			data.Hits = p.searchHitsForMaintenance(ctx, strings.TrimSpace(rest))
		}
		data.Hits = append(data.Hits, p.searchHitsForActions(&names, strings.Replace(verb, "stop", "kill", 1))...)
		if verb == "maintenance" {
			data.Hits = append(data.Hits, p.searchHitsForUnknownMachine(&names, strings.TrimSpace(rest))...)
		}
	}
	data.Hits = append(data.Hits, searchHitsForPages(data.Query)...)
	search := p.state.SearchNames
	if len(data.Hits) == 0 {
		search = p.searchNamesOrSimilar
	}
	names, err := search(ctx, data.Query)
	if err != nil {
		return "", nil, err
	}
	data.Hits = append(data.Hits, p.searchHitsForNames(&names, data.Query)...)
	if data.Query == "" {
		return "goto", data, nil
	}
	data.Hits = append(data.Hits, p.searchHitsForPattern(ctx, data.Query)...)
	if len(data.Hits) == 0 {
		data.Hits = searchHitsForSimilarPages(data.Query)
	}
	bestMatches := api.Names{
		Jobs:     names.Jobs[:min(len(names.Jobs), 1)],
		Machines: names.Machines[:min(len(names.Machines), 1)],
		Runs:     names.Runs,
	}
	data.Hits = append(data.Hits, p.searchHitsForActions(&bestMatches, "")...)
	text := "Runs that printed “" + abbreviateCommand(data.Query) + "”"
	data.Hits = append(data.Hits, quickSearchHit{"search", text, "", buildURL("/ui/runs", "q", data.Query)})
	return "goto", data, nil
}

// searchNamesOrSimilar searches for text. If that finds nothing, it returns the jobs and machines with similar names.
func (p *page) searchNamesOrSimilar(ctx context.Context, text string) (api.Names, error) {
	names, err := p.state.SearchNames(ctx, text)
	isFound := len(names.Jobs)+len(names.Machines)+len(names.Runs)+len(names.RemovedJobs) > 0
	if err != nil || isFound || saltpeter.IsPattern(text) {
		return names, err
	}
	return p.state.SimilarNames(ctx, text), nil
}

func searchHitsForPages(query string) (hits []quickSearchHit) {
	words := summary.ParseSearchTerms(query)
	for _, hit := range pageHits {
		if words.Match(hit.Text) || (len(query) > 2 && words.Match(hit.Text+" "+hit.Detail)) {
			hits = append(hits, hit)
		}
	}
	if len(query) <= 2 || words.Match("Jobs") {
		return hits
	}
	for _, filter := range jobStateFilters {
		if text := "Jobs: " + filter.label; filter.state != "" && words.Match(text) {
			hits = append(hits, quickSearchHit{"page", text, "", buildURL("/ui/jobs", "state", filter.state)})
		}
	}
	return hits
}

func searchHitsForSimilarPages(query string) []quickSearchHit {
	return slices.DeleteFunc(slices.Clone(pageHits), func(hit quickSearchHit) bool {
		return len(suggest.Nearest(query, []string{hit.Text})) == 0
	})
}

// searchHitsForNames converts the jobs, machines and runs that a search found to hits for the "Go to" page. Jobs and
// machines come first, sorted by how well their names match the query. The runs follow.
func (p *page) searchHitsForNames(names *api.Names, query string) (hits []quickSearchHit) {
	words := summary.ParseSearchTerms(query)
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
	for _, job := range names.RemovedJobs {
		hits = append(hits, quickSearchHit{"job", job, "removed", "/ui/jobs/" + pathEscape(job)})
	}
	slices.SortStableFunc(hits, func(a, b quickSearchHit) int {
		return cmp.Compare(nameMatchRank(a.Text, query), nameMatchRank(b.Text, query))
	})
	for _, r := range names.Runs {
		hits = append(hits, quickSearchHit{"run", r.Job, p.describeRun(&r), "/ui/runs/" + pathEscape(r.ID)})
	}
	return hits
}

// nameMatchRank returns how well name matches query. Lower is better. The domain may be left out: the query "db1" is an
// exact match for "db1.example.com".
func nameMatchRank(name, query string) int {
	name, query = strings.ToLower(name), strings.ToLower(query)
	switch {
	case name == query || strings.HasPrefix(name, query+"."):
		return 0
	case strings.HasPrefix(name, query):
		return 1
	case summary.ParseSearchTerms(query).Match(name):
		return 2
	default:
		return 3
	}
}

// countMatches returns how many names match pattern, or 0 if it has no wildcards.
func countMatches(pattern string, names []string) (n int) {
	if !saltpeter.IsPattern(pattern) {
		return 0
	}
	for _, name := range names {
		if saltpeter.MatchPattern(pattern, name) {
			n++
		}
	}
	return n
}

// searchHitsForPattern returns search hits for a pattern such as "db-*". They link to the runs on the matching
// machines, and to the runs of the matching jobs.
func (p *page) searchHitsForPattern(ctx context.Context, pattern string) (hits []quickSearchHit) {
	if !saltpeter.IsPattern(pattern) {
		return nil
	}
	if n := countMatches(pattern, p.state.MachineNames(ctx)); n > 0 {
		hits = append(hits, quickSearchHit{
			"search", "Runs on " + pattern, formatCount(n, "machine", "machines"),
			buildURL("/ui/runs", "machine", pattern),
		})
	}
	if n := countMatches(pattern, p.state.JobNames()); n > 0 {
		hits = append(hits, quickSearchHit{
			"search", "Runs of " + pattern, formatCount(n, "job", "jobs"), buildURL("/ui/runs", "job", pattern),
		})
	}
	return hits
}

// searchHitsForMaintenance returns search hits that link to the form for beginning maintenance. text may be a group
// name, a job name, or a pattern such as "db-*". Only patterns match machines here. [page.searchHitsForActions] handles
// exact machine names.
func (p *page) searchHitsForMaintenance(ctx context.Context, text string) (hits []quickSearchHit) {
	add := func(scope, detail string) {
		hits = append(hits, quickSearchHit{
			"action", "Maintenance for " + text + " …", detail,
			buildURL("/ui/maintenance", "scope", scope, "name", text) + "#begin",
		})
	}
	if slices.Contains(p.Frame.Groups, text) && p.HasGroupPermission("maintenance", text) {
		add("group", "the group")
	}
	if j, ok := p.state.View.Job(text); ok && p.HasGroupPermission("maintenance", j.Job.Group) {
		add("job", "the job")
	}
	if !saltpeter.IsPattern(text) || !p.HasPermission("maintenance") || p.pageReq.Caller().Groups != nil {
		return hits
	}
	for _, scope := range []struct {
		name  string
		names []string
	}{{"machine", p.state.MachineNames(ctx)}, {"group", p.Frame.Groups}, {"job", p.state.JobNames()}} {
		if n := countMatches(text, scope.names); n > 0 {
			add(scope.name, formatCount(n, scope.name, scope.name+"s"))
		}
	}
	return hits
}

// searchHitsForUnknownMachine offers to begin maintenance for a name that the search didn't find. The name may belong
// to a new machine: the search only knows machines that have already run a job.
func (p *page) searchHitsForUnknownMachine(found *api.Names, name string) []quickSearchHit {
	_, isJob := p.state.View.Job(name)
	isKnown := isJob || slices.Contains(p.Frame.Groups, name) ||
		slices.ContainsFunc(found.Machines, func(machine string) bool { return nameMatchRank(machine, name) == 0 })
	if isKnown || len(strings.Fields(name)) != 1 || saltpeter.IsPattern(name) {
		return nil
	}
	hits := p.searchHitsForActions(&api.Names{Machines: []string{name}}, "maintenance")
	for i := range hits {
		hits[i].Detail = "no job has run on a machine of this name"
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
		allowed := r.Ended == 0 && p.HasGroupPermission("kill", r.Group)
		add("kill", allowed, r.Job, p.describeRun(&r), "/ui/runs/"+pathEscape(r.ID)+"#kill")
	}
	for _, j := range names.Jobs {
		jobURL := "/ui/jobs/" + pathEscape(j.Name)
		add("start", p.HasGroupPermission("start", j.Group), j.Name, "", jobURL+"#start")
		add("pause", !j.Paused && p.HasGroupPermission("maintenance", j.Group), j.Name, "", jobURL+"#pause")
		add("resume", j.Paused && p.HasGroupPermission("maintenance", j.Group), j.Name, "", jobURL+"#resume")
	}
	for _, m := range names.Machines {
		allowed := p.HasPermission("maintenance") && p.pageReq.Caller().Groups == nil
		add("maintenance", allowed, "for "+m, "", buildURL("/ui/maintenance", "scope", "machine", "name", m)+"#begin")
	}
	return hits
}
