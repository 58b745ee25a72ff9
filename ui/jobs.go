package ui

import (
	"context"
	"regexp"
	"slices"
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

// A list shows all of its jobs if there are at most maxListedJobs. Users have to search a longer list anyway, so it
// shows only the first jobsOfLongList.
const (
	maxListedJobs  = 1000
	jobsOfLongList = 300
)

// jobListData is the template data of the Jobs page.
type jobListData struct {
	List       *api.JobList
	Headline   string
	Query      string // the search text
	State      string // the selected value of jobStateFilters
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

func buildJobListPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	data := &jobListData{Query: query.Get("q"), State: query.Get("state")}
	list, err := p.allMatchingJobs(ctx, summary.JobFilter{Query: data.Query, State: data.State, Group: p.Group})
	if err != nil {
		return "", nil, err
	}
	shown := list.Jobs
	if len(shown) > maxListedJobs {
		shown = shown[:jobsOfLongList]
	}
	data.List = &list
	data.ShownCount = len(shown)
	data.Groups = splitIntoGroups(shown)
	data.Filters = data.stateFilterLinks()
	data.Headline = p.jobListHeadline(data)
	p.Title = data.Headline
	return "jobs", data, nil
}

// allMatchingJobs returns all jobs that match the filter, sorted by group and name.
func (p *page) allMatchingJobs(ctx context.Context, filter summary.JobFilter) (api.JobList, error) {
	const noCursor = ""
	return p.state.Jobs(ctx, filter, noCursor, p.state.View.JobCount())
}

// splitIntoGroups returns one jobGroup for each group of the jobs, which must be sorted by group.
func splitIntoGroups(jobs []api.JobSummary) (groups []jobGroup) {
	for _, j := range jobs {
		if len(groups) == 0 || groups[len(groups)-1].Name != j.Group {
			groups = append(groups, jobGroup{Name: j.Group})
		}
		group := &groups[len(groups)-1]
		group.Jobs = append(group.Jobs, j)

		window := j.Maintenance
		coversWholeGroup := window != nil && (window.Scope == "group" || window.Scope == "all")
		if coversWholeGroup {
			group.Maintenance = window
		}
	}
	return groups
}

// stateFilterLinks returns the links that filter the job list by state.
func (d *jobListData) stateFilterLinks() (links []filterLink) {
	for _, filter := range jobStateFilters {
		isAll := filter.state == ""
		isCurrent := filter.state == d.State
		count := d.List.Counts[filter.state]
		if isAll {
			count = d.List.Counts["all"]
		}
		if count > 0 || isAll || isCurrent {
			link := buildURL("/ui/jobs", "state", filter.state, "q", d.Query)
			links = append(links, filterLink{Label: filter.label, URL: link, Count: count, IsCurrent: isCurrent})
		}
	}
	return links
}

// jobListHeadline returns a headline such as "12 jobs, 3 are failing (1 known)".
func (p *page) jobListHeadline(d *jobListData) string {
	headline := formatCount(d.List.Counts["all"], "job", "jobs") + inGroupPhrase(p.Group)
	if d.Query != "" {
		headline += " found"
	}
	if failing := d.List.Counts["failing"]; failing > 0 {
		headline += ", " + formatCount(failing, "is failing", "are failing")
	}
	// The navigation bar doesn't count failures that a user has marked as known, so explain the difference. Frame.Known
	// ignores the search text, so it is left out during a search.
	if p.Frame.Known > 0 && d.Query == "" {
		headline += " (" + formatNumber(p.Frame.Known) + " known)"
	}
	return headline
}

// dayClausePattern finds a clause such as ", every 2 weeks" or ", except holidays" in a schedule's description.
var dayClausePattern = regexp.MustCompile(`, (every \d|except )`)

// ScheduleText describes the job's schedule in words. If the description has a time of day, it includes the job's time
// zone.
func (p *page) ScheduleText(j *api.JobSummary) string {
	text := j.ScheduleWords // the schedule in English
	if text == "" {
		return j.Expr
	}
	// The API's released summary has no field for this, so it is read from the wording of Schedule.Description.
	hasTimeOfDay := slices.ContainsFunc(strings.Split(text, " and "), func(entry string) bool {
		return strings.Contains(entry, ":") && !strings.HasPrefix(entry, "every minute")
	})
	lacksZone := j.Timezone != "" && !strings.Contains(text, j.Timezone)
	if hasTimeOfDay && lacksZone {
		// Insert the zone before any clause about days, so that it stays next to the time.
		insertAt := len(text)
		if loc := dayClausePattern.FindStringIndex(text); loc != nil {
			insertAt = loc[0]
		}
		text = text[:insertAt] + " " + j.Timezone + text[insertAt:]
	}
	return text
}

// ShortScheduleText is like ScheduleText, but omits the time zone if it is the user's own.
func (p *page) ShortScheduleText(j *api.JobSummary) string {
	if j.Timezone != p.zone.String() || j.ScheduleWords == "" {
		return p.ScheduleText(j)
	}
	return strings.Replace(j.ScheduleWords, " ("+j.Timezone+")", "", 1)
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

// LatestSuccessOnSubset returns the job's newest run if that run succeeded but used only some of the job's machines.
// Otherwise it returns nil. A success on only some machines doesn't change the job's displayed state.
func (p *page) LatestSuccessOnSubset(j *api.JobSummary) *api.Start {
	if j.Running != nil || j.Last == nil || len(j.Recent) == 0 {
		return nil
	}
	// j.Last is the run that determines the job's state. A newer success would have replaced it, unless that success
	// covered only some machines.
	newest := &j.Recent[len(j.Recent)-1] // Recent lists the oldest start first
	if newest.State != "ok" || newest.Run == j.Last.ID || newest.At < j.Last.Started {
		return nil
	}
	return newest
}
