package ui

import (
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// overview is what the first page shows.
type overview struct {
	*api.Overview
	Headline       string
	NoLeader       string // what happens without one
	Picks          []pick // since when a failure is new
	LastNight      string // address of its failed runs
	Problems, More []api.Trouble
	Unlisted       int // jobs with a new failure that are in no problem
	Skips, Older   []api.SkipSummary
	Beat           *beat
}

// How many rows are shown before the rest is folded.
const (
	shownProblems = 8
	shownSkips    = 4
)

func overviewPage(ctx context.Context, p *page) (string, any, error) {
	which := p.r.URL.Query().Get("new")
	evening, morning := p.lastNight()
	since, ok := map[string]time.Time{"": {}, "night": evening, "week": p.now.AddDate(0, 0, -7)}[which]
	if !ok {
		return "", nil, badAddress("new", which, "night or week")
	}
	o, err := p.state.Overview(ctx, p.Group, since)
	if err != nil {
		return "", nil, err
	}
	if o.Jobs == 0 && p.Group == "" {
		p.Title = "No jobs yet"
		return "empty", nil, nil
	}
	it := &overview{Overview: &o, Headline: p.health(&o), Unlisted: o.Triage.NewJobs}
	it.LastNight = address("/ui/runs", "view", "messages", "state", "failed", "since", stamp(api.TimeOf(evening)), "until", stamp(api.TimeOf(morning)))
	for _, c := range []struct{ which, word string }{{"", "24 hours"}, {"night", "Since " + clock(evening, p.now)}, {"week", "7 days"}} {
		it.Picks = append(it.Picks, pick{c.word, address("/ui/", "new", c.which), -1, c.which == which})
	}
	for _, t := range o.Triage.Problems {
		it.Unlisted -= len(t.Jobs)
	}
	it.Problems, it.More = split(o.Triage.Problems, shownProblems)
	// Starts that nobody meant to skip come first.
	slices.SortStableFunc(o.Skipped, func(a, b api.SkipSummary) int { return intended(&a) - intended(&b) })
	it.Skips, it.Older = split(o.Skipped, shownSkips)
	if len(o.Minutes.OK) > 0 {
		it.Beat = new(p.beat(o.Minutes))
	}
	p.Title = it.Headline
	if p.Frame.Leader == "" {
		p.Title = "No leader"
		it.Headline, it.NoLeader = "No job can start", "There is no leader. When enough nodes are back, jobs that have just missed a start run at once; the others wait for their next scheduled time."
		if lost := p.Frame.LeaderLost; lost != 0 {
			it.Headline = "No job has started since " + clock(lost.Time().In(p.zone), p.now)
		}
	}
	return "overview", it, nil
}

// split divides a list into the rows that are shown and those that are folded. A single row is not worth folding.
func split[T any](all []T, shown int) (first, rest []T) {
	if len(all) <= shown+1 {
		return all, nil
	}
	return all[:shown], all[shown:]
}

func intended(s *api.SkipSummary) int {
	if class(s.Reason) == "wait" {
		return 1
	}
	return 0
}

// health says in a line how the jobs are.
func (p *page) health(o *api.Overview) string {
	t, in := &o.Triage, inGroup(p.Group)
	switch {
	case o.Jobs == 0:
		return "No job is in group " + p.Group
	case o.Failures == 0 && o.Jobs == 1:
		return "The only job" + in + " is fine"
	case o.Failures == 0:
		return "All " + number(o.Jobs) + " jobs" + in + " are fine"
	case t.NewJobs == 0:
		return "No new problems" + in + ", " + count(t.OldJobs, "job is", "jobs are") + " still failing"
	case t.NewJobs == len(t.Problems):
		return count(t.NewJobs, "new problem", "new problems") + in
	default:
		return count(len(t.Problems), "new problem", "new problems") + in + ", affecting " + number(t.NewJobs) + " jobs"
	}
}

// Select gives the address of the page that starts jobs again, or marks them as known.
func (*page) Select(do string, jobs []api.FailingJob) string {
	query := url.Values{"do": {do}}
	for i := range jobs {
		query.Add("job", jobs[i].Name)
	}
	return "/ui/failing?" + query.Encode()
}

// MayOnAny reports whether the reader may do something to at least one of some jobs.
func (p *page) MayOnAny(what string, jobs []api.FailingJob) bool {
	return slices.ContainsFunc(jobs, func(j api.FailingJob) bool { return p.MayOn(what, j.Group) })
}

// Names lists the first few of some jobs.
func (*page) Names(jobs []api.FailingJob) string {
	const most = 3
	var names []string
	for i := range jobs[:min(len(jobs), most)] {
		names = append(names, jobs[i].Name)
	}
	return list(names, len(jobs), most)
}

// Where says on how many machines a job still fails.
func (p *page) Where(j api.FailingJob) string {
	run := *j.Last
	if j.Machines > 0 && (run.Cause == saltpeter.CauseRerun || run.Cause == saltpeter.CauseRetry || run.Machines < j.Machines) { // that run was not on all of the job's machines
		return "on " + count(j.Machines, "machine", "machines")
	}
	run.Failed = j.Machines
	return p.On(&run)
}

// LastFailed gives the last start that failed, or nil.
func (*page) LastFailed(starts []api.Start) *api.Start {
	for _, s := range slices.Backward(starts) {
		if s.Run != "" && class(s.State) == "bad" {
			return &s
		}
	}
	return nil
}
