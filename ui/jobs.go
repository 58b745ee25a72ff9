package ui

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// jobs is what the list of jobs shows.
type jobs struct {
	List     *api.JobList
	Headline string
	Query    string
	State    string
	Groups   []jobGroup
	Shown    int
	Picks    []pick
}

// jobGroup has the jobs of one group.
type jobGroup struct {
	Name string
	Jobs []api.JobSummary
	Off  *api.Window // the maintenance that covers all of it
}

// pick is one of several choices with its count.
type pick struct {
	Word, Address string
	N             int
	Current       bool
}

// maxJobs bounds the rows of the list. The search finds the others.
const maxJobs = 1000

func jobsPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	it := &jobs{Query: query.Get("q"), State: query.Get("state")}
	list, err := p.state.Jobs(ctx, summary.JobFilter{Query: it.Query, State: it.State, Group: p.Group}, "", p.state.View.JobCount())
	if err != nil {
		return "", nil, err
	}
	it.List = &list
	it.Shown = min(len(list.Jobs), maxJobs)
	for _, j := range list.Jobs[:it.Shown] {
		if n := len(it.Groups); n == 0 || it.Groups[n-1].Name != j.Group {
			it.Groups = append(it.Groups, jobGroup{Name: j.Group})
		}
		g := &it.Groups[len(it.Groups)-1]
		g.Jobs = append(g.Jobs, j)
		if w := j.Maintenance; w != nil && (w.Scope == "group" || w.Scope == "all") {
			g.Off = w
		}
	}
	failing := list.Counts["failing"]
	it.Headline = count(list.Counts["all"], "job", "jobs") + inGroup(p.Group)
	if it.Query != "" {
		it.Headline += " found"
	}
	switch failing {
	case 0:
	case 1:
		it.Headline += ", 1 is failing"
	default:
		it.Headline += fmt.Sprintf(", %s are failing", number(failing))
	}
	p.Title = it.Headline
	for _, c := range []struct{ state, word string }{{"", "All"}, {"failing", "Failing"}, {"running", "Running"}, {"paused", "Paused"}, {"skipped", "Recently skipped"}, {"hand", "Manual only"}} {
		n := list.Counts[c.state]
		if c.state == "" {
			n = list.Counts["all"]
		}
		if n > 0 || c.state == "" || c.state == it.State {
			it.Picks = append(it.Picks, pick{c.word, address("/ui/jobs", "state", c.state, "q", it.Query), n, c.state == it.State})
		}
	}
	return "jobs", it, nil
}

// daysOnly begins what the words of a schedule say of days after the time.
var daysOnly = regexp.MustCompile(`, (every \d|except )`)

// Schedule writes when a job is due, as briefly as it can be said.
func (p *page) Schedule(j *api.JobSummary) string {
	words := j.Words
	if words == "" {
		return j.Expr
	}
	if j.Timezone != "" && !strings.Contains(words, j.Timezone) && strings.Contains(words, ":") {
		end := len(words)
		if only := daysOnly.FindStringIndex(words); only != nil {
			end = only[0]
		}
		words = words[:end] + " " + j.Timezone + words[end:]
	}
	return words
}

// Seems gives the state that a job is shown with: what keeps it from starting, what it does, or how it ended.
func (p *page) Seems(j *api.JobSummary) string {
	switch {
	case j.Running != nil:
		return "running"
	case j.Paused != nil:
		return "paused"
	default:
		return j.State
	}
}

// Fine counts the machines of a run that were ok.
func (p *page) Fine(r *api.RunSummary) int { return r.Finished - r.Failed }
