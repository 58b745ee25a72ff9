package ui

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// jobStateFilters lists the filters of the Jobs page.
var jobStateFilters = []struct{ state, label string }{
	{"", "All"},
	{"failing", "Failing"},
	{"running", "Running"},
	{"paused", "Paused"},
	{"slower", "Slower than before"},
	{"skipped", "Recently skipped"},
	{"hand", "Manual only"},
}

// jobListData is the template data of the Jobs page.
type jobListData struct {
	List       *api.JobList
	Headline   string
	Query      string
	State      string
	Groups     []jobGroup
	ShownCount int
	Filters    []filterLink
}

// jobGroup holds the listed jobs of one group.
type jobGroup struct {
	Name        string
	Jobs        []api.JobSummary
	Maintenance *api.Window // window that covers the whole group, or nil
}

// filterLink is a link that selects one value of a filter. Count is the number of matches, or -1 to show no number.
type filterLink struct {
	Label, URL string
	Count      int
	IsCurrent  bool
}

// maxListedJobs limits the rows of a job list. Users find the other jobs by searching.
const maxListedJobs = 1000

func buildJobListPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	data := &jobListData{Query: query.Get("q"), State: query.Get("state")}
	filter := summary.JobFilter{Query: data.Query, State: data.State, Group: p.Group}
	list, err := p.state.Jobs(ctx, filter, "", p.state.View.JobCount())
	if err != nil {
		return "", nil, err
	}
	data.List = &list
	data.ShownCount = min(len(list.Jobs), maxListedJobs)
	for _, j := range list.Jobs[:data.ShownCount] {
		if n := len(data.Groups); n == 0 || data.Groups[n-1].Name != j.Group {
			data.Groups = append(data.Groups, jobGroup{Name: j.Group})
		}
		group := &data.Groups[len(data.Groups)-1]
		group.Jobs = append(group.Jobs, j)
		if w := j.Maintenance; w != nil && (w.Scope == "group" || w.Scope == "all") {
			group.Maintenance = w
		}
	}
	failing := list.Counts["failing"]
	data.Headline = formatCount(list.Counts["all"], "job", "jobs") + inGroupPhrase(p.Group)
	if data.Query != "" {
		data.Headline += " found"
	}
	switch failing {
	case 0:
	case 1:
		data.Headline += ", 1 is failing"
	default:
		data.Headline += fmt.Sprintf(", %s are failing", formatNumber(failing))
	}
	// The navigation omits known failures from its count. The frame's count ignores the search.
	if p.Frame.Known > 0 && data.Query == "" {
		data.Headline += " (" + formatNumber(p.Frame.Known) + " known)"
	}
	p.Title = data.Headline
	for _, choice := range jobStateFilters {
		n := list.Counts[choice.state]
		if choice.state == "" {
			n = list.Counts["all"]
		}
		if n > 0 || choice.state == "" || choice.state == data.State {
			link := buildURL("/ui/jobs", "state", choice.state, "q", data.Query)
			data.Filters = append(data.Filters, filterLink{choice.label, link, n, choice.state == data.State})
		}
	}
	return "jobs", data, nil
}

// dayClausePattern finds a clause such as ", every 2 weeks" or ", except holidays" in a schedule's description.
var dayClausePattern = regexp.MustCompile(`, (every \d|except )`)

// ScheduleText returns a short description of the job's schedule. A description that includes a time of day also gets
// the job's time zone.
func (p *page) ScheduleText(j *api.JobSummary) string {
	text := j.Words
	if text == "" {
		return j.Expr
	}
	isEveryMinute := strings.HasPrefix(text, "every minute")
	if j.Timezone != "" && !strings.Contains(text, j.Timezone) && strings.Contains(text, ":") && !isEveryMinute {
		end := len(text)
		if loc := dayClausePattern.FindStringIndex(text); loc != nil {
			end = loc[0]
		}
		text = text[:end] + " " + j.Timezone + text[end:]
	}
	return text
}

// JobState returns the state to display for a job: "running", "paused", or the outcome of its last run.
func (p *page) JobState(j *api.JobSummary) string {
	switch {
	case j.Running != nil:
		return "running"
	case j.Paused != nil:
		return "paused"
	default:
		return j.State
	}
}

// LatestSuccessOnSubset returns the job's newest run if it was a success on only a subset of the machines. In that
// case, the job's displayed state still comes from an older run. Otherwise it returns nil.
func (p *page) LatestSuccessOnSubset(j *api.JobSummary) *api.Start {
	if j.Running != nil || j.Last == nil || len(j.Recent) == 0 {
		return nil
	}
	newest := &j.Recent[len(j.Recent)-1]
	if newest.State != "ok" || newest.Run == j.Last.ID || newest.At < j.Last.Started {
		return nil
	}
	return newest
}

// OKCount returns the number of machines that succeeded in the run.
func (p *page) OKCount(r *api.RunSummary) int { return r.Finished - r.Failed - r.Ignored - r.Skipped }

// IgnoredMachinesSuffix returns a text such as ", 2 unreachable" for a run's ignored machines, or "" if there are none.
func (p *page) IgnoredMachinesSuffix(r *api.RunSummary) string { return unreachableSuffix(r.Ignored) }

// MachinesNotRunSuffix returns a text such as ", 8 not started, 2 unreachable". Pages append it to the count of
// successful machines. Without it, users would assume that all other machines failed.
func (p *page) MachinesNotRunSuffix(r *api.RunSummary) string {
	if r.NotStarted == 0 {
		return skippedSuffix(r.Skipped) + unreachableSuffix(r.Ignored)
	}
	return ", " + formatNumber(r.NotStarted) + " not started" + skippedSuffix(r.Skipped) + unreachableSuffix(r.Ignored)
}

// ProgressText returns a text such as "1 of 5 done, 2 skipped" for an unfinished run.
func (p *page) ProgressText(r *api.RunSummary) string {
	return formatNumber(r.Finished-r.Skipped) + " of " + formatNumber(r.Machines) + " done" + skippedSuffix(r.Skipped)
}

func skippedSuffix(count int) string {
	if count == 0 {
		return ""
	}
	return ", " + formatNumber(count) + " skipped"
}

func unreachableSuffix(count int) string {
	if count == 0 {
		return ""
	}
	return ", " + formatNumber(count) + " unreachable"
}
