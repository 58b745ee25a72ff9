package ui

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// goTo lists where a typed text may lead. The dialog of Ctrl-K shows the list of this page.
type goTo struct {
	Query string
	Hits  []hit
}

type hit struct{ Kind, Text, Detail, Address string }

// destinations are the pages. Detail has other words by which people look for them.
var destinations = []hit{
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

// verbs may begin what is typed: "kill backup". Then only that action is offered.
var verbs = []string{"start", "pause", "resume", "kill", "stop", "maintenance"}

func goToPage(ctx context.Context, p *page) (string, any, error) {
	it := &goTo{Query: strings.TrimSpace(p.r.URL.Query().Get("q"))}
	p.Title = "Go to"
	verb, rest, _ := strings.Cut(it.Query, " ")
	if verb = strings.ToLower(verb); slices.Contains(verbs, verb) {
		names, err := p.state.Names(ctx, rest)
		if err != nil {
			return "", nil, err
		}
		it.Hits = p.actions(&names, strings.Replace(verb, "stop", "kill", 1))
	}
	names, err := p.state.Names(ctx, it.Query)
	if err != nil {
		return "", nil, err
	}
	for _, d := range destinations {
		if words := summary.WordsOf(it.Query); words.In(d.Text) || len(it.Query) > 2 && words.In(d.Text+" "+d.Detail) {
			it.Hits = append(it.Hits, d)
		}
	}
	it.Hits = append(it.Hits, p.named(&names)...)
	if it.Query != "" {
		first := api.Names{Jobs: names.Jobs[:min(len(names.Jobs), 1)], Machines: names.Machines[:min(len(names.Machines), 1)], Runs: names.Runs}
		it.Hits = append(append(it.Hits, p.actions(&first, "")...), hit{"search", "Runs that printed “" + brief(it.Query) + "”", "", address("/ui/runs", "q", it.Query)})
	}
	return "goto", it, nil
}

func (p *page) named(names *api.Names) (hits []hit) {
	for _, j := range names.Jobs {
		hits = append(hits, hit{"job", j.Name, brief(j.Command), "/ui/jobs/" + escape(j.Name)})
	}
	for _, m := range names.Machines {
		hits = append(hits, hit{"machine", m, "", address("/ui/machines", "machine", m)})
	}
	for _, r := range names.Runs {
		hits = append(hits, hit{"run", r.Job, p.runDetail(&r), "/ui/runs/" + escape(r.ID)})
	}
	return hits
}

func (p *page) runDetail(r *api.RunSummary) string {
	return word(r.State) + ", started " + clock(r.Started.Time().In(p.zone), p.now)
}

// actions gives those that the reader may do, with one verb or any. Each leads to the form that asks before anything happens.
func (p *page) actions(names *api.Names, verb string) (hits []hit) {
	add := func(does string, may bool, name, detail, to string) {
		if may && (verb == "" || verb == does) {
			hits = append(hits, hit{"action", capital(does) + " " + name + " …", detail, to})
		}
	}
	for _, r := range names.Runs {
		add("kill", r.Ended == 0 && p.MayOn("kill", r.Group), r.Job, p.runDetail(&r), "/ui/runs/"+escape(r.ID)+"#kill")
	}
	for _, j := range names.Jobs {
		at := "/ui/jobs/" + escape(j.Name)
		add("start", p.MayOn("start", j.Group), j.Name, "", at+"#start")
		add("pause", !j.Paused && p.MayOn("maintenance", j.Group), j.Name, "", at+"#pause")
		add("resume", j.Paused && p.MayOn("maintenance", j.Group), j.Name, "", at+"#resume")
	}
	for _, m := range names.Machines {
		add("maintenance", p.May("maintenance") && p.visit.Who().Groups == nil, "for "+m, "", address("/ui/maintenance", "scope", "machine", "name", m))
	}
	return hits
}
