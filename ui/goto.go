package ui

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// "Go to" is a quick search across the whole UI. The user types a few letters, such as "back", and gets a list of
// links, called hits: matching pages, jobs, machines and runs, and actions such as "Start backup". The hits for actions
// are built in goto_actions.go.

// quickSearchData is the template data of the "Go to" page, which lists the matches for a query. The Ctrl-K dialog
// shows the same list.
type quickSearchData struct {
	Query string
	Hits  []quickSearchHit
}

// quickSearchHit is one match on the "Go to" page: a page, job, machine, run, action or search.
type quickSearchHit struct{ Kind, Text, Detail, URL string }

// pageHits lists the pages that the "Go to" search can find. The search matches each page's Text and Detail.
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

func buildQuickSearchPage(ctx context.Context, p *page) (string, any, error) {
	query := strings.TrimSpace(p.r.URL.Query().Get("q"))
	p.Title = "Go to"

	// Requested actions come first, as for "kill backup". Then come pages.
	hits, err := p.searchHitsForActionQuery(ctx, query)
	if err != nil {
		return "", nil, err
	}
	hits = append(hits, searchHitsForPages(query)...)

	// Find jobs, machines and runs. Allow for typing mistakes only if nothing has matched so far.
	var names api.Names
	if len(hits) == 0 {
		names, err = p.searchNamesOrSimilar(ctx, query)
	} else {
		names, err = p.state.SearchNames(ctx, query)
	}
	if err != nil {
		return "", nil, err
	}
	hits = append(hits, p.searchHitsForNames(&names, query)...)
	if query == "" {
		return "goto", &quickSearchData{Hits: hits}, nil
	}

	hits = append(hits, p.searchHitsForPattern(ctx, query)...)
	if len(hits) == 0 { // as a last resort, assume a mistyped page name
		hits = searchHitsForSimilarPages(query)
	}

	// End with the actions on the best matches, and with a search of the runs' output.
	bestMatches := api.Names{Jobs: firstN(names.Jobs, 1), Machines: firstN(names.Machines, 1), Runs: names.Runs}
	hits = append(hits, p.searchHitsForActions(&bestMatches, anyVerb)...)
	hits = append(hits, quickSearchHit{
		Kind: "search",
		Text: "Runs that printed “" + abbreviateCommand(query) + "”",
		URL:  buildURL("/ui/runs", "q", query),
	})
	return "goto", &quickSearchData{Query: query, Hits: hits}, nil
}

// searchNamesOrSimilar finds the jobs, machines and runs that match text. If there are none, it assumes a typing
// mistake, and returns the jobs and machines with similar names.
func (p *page) searchNamesOrSimilar(ctx context.Context, text string) (api.Names, error) {
	names, err := p.state.SearchNames(ctx, text)
	isFound := len(names.Jobs)+len(names.Machines)+len(names.Runs)+len(names.RemovedJobs) > 0
	if err != nil || isFound || model.IsPattern(text) {
		return names, err
	}
	return p.state.SimilarNames(ctx, text), nil
}

// searchHitsForPages returns the pages that match query, including the filtered lists of the Jobs page.
func searchHitsForPages(query string) (hits []quickSearchHit) {
	words := summary.ParseSearchTerms(query)
	isShort := len(query) <= 2 // a short query is compared only with page names, or it would match too much
	for _, hit := range pageHits {
		matchesDetail := !isShort && words.Match(hit.Text+" "+hit.Detail)
		if words.Match(hit.Text) || matchesDetail {
			hits = append(hits, hit)
		}
	}

	// A query for the Jobs page itself would match all of its filters.
	if isShort || words.Match("Jobs") {
		return hits
	}
	for _, filter := range jobStateFilters {
		text := "Jobs: " + filter.label
		showsAllJobs := filter.state == ""
		if !showsAllJobs && words.Match(text) {
			link := buildURL("/ui/jobs", "state", filter.state)
			hits = append(hits, quickSearchHit{Kind: "page", Text: text, URL: link})
		}
	}
	return hits
}

// searchHitsForSimilarPages returns the pages whose names are similar to the query, in case the user made a typo.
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
		hits = append(hits, quickSearchHit{Kind: "job", Text: j.Name, Detail: detail, URL: jobURL(j.Name)})
	}
	for _, m := range names.Machines {
		hits = append(hits, quickSearchHit{Kind: "machine", Text: m, URL: machineURL(m)})
	}
	for _, job := range names.RemovedJobs {
		hits = append(hits, quickSearchHit{Kind: "job", Text: job, Detail: "removed", URL: jobURL(job)})
	}

	slices.SortStableFunc(hits, func(a, b quickSearchHit) int {
		return cmp.Compare(nameMatchRank(a.Text, query), nameMatchRank(b.Text, query))
	})
	for _, r := range names.Runs {
		hits = append(hits, quickSearchHit{Kind: "run", Text: r.Job, Detail: p.describeRun(&r), URL: runURL(r.ID)})
	}
	return hits
}

// The results of nameMatchRank, from best to worst.
const (
	rankExact = iota
	rankPrefix
	rankWords
	rankOther
)

// nameMatchRank returns how well name matches query. Lower is better. The domain may be left out: the query "db1" is an
// exact match for "db1.example.com".
func nameMatchRank(name, query string) int {
	name, query = strings.ToLower(name), strings.ToLower(query)
	switch {
	case name == query || strings.HasPrefix(name, query+"."):
		return rankExact
	case strings.HasPrefix(name, query):
		return rankPrefix
	case summary.ParseSearchTerms(query).Match(name):
		return rankWords
	default:
		return rankOther
	}
}

// searchHitsForPattern returns up to two search results for a pattern such as "db-*". One links to the runs on the
// matching machines. The other links to the runs of the matching jobs.
func (p *page) searchHitsForPattern(ctx context.Context, pattern string) (hits []quickSearchHit) {
	if !model.IsPattern(pattern) {
		return nil
	}
	addIfMatching := func(kind, title string, names []string) {
		if n := len(matchingNames(pattern, names)); n > 0 {
			hits = append(hits, quickSearchHit{
				Kind:   "search",
				Text:   title + pattern,
				Detail: formatCount(n, kind, kind+"s"),
				URL:    buildURL("/ui/runs", kind, pattern),
			})
		}
	}
	addIfMatching("machine", "Runs on ", p.state.MachineNames(ctx))
	addIfMatching("job", "Runs of ", p.state.JobNames())
	return hits
}

// matchingNames returns the names that match a wildcard pattern such as "db-*".
func matchingNames(pattern string, names []string) (matching []string) {
	for _, name := range names {
		if model.MatchPattern(pattern, name) {
			matching = append(matching, name)
		}
	}
	return matching
}

func (p *page) describeRun(r *api.RunSummary) string {
	at := p.timeText(r.Started)
	switch r.State {
	case model.StartPlanned:
		return "planned for " + at
	case model.StartSkipped, model.StartCanceled:
		return r.State + ", was planned for " + at
	default:
		return stateLabel(r.State) + ", started " + at
	}
}
