package ui

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// overviewData is the template data of the Overview page.
type overviewData struct {
	*api.Overview
	Headline                 string
	NoLeaderText             string            // explains the consequences of having no leader
	Filters                  []filterLink      // periods in which a failure counts as new
	LastNightURL             string            // lists last night's failures, as spctl report does
	Problems, FoldedProblems []api.Trouble     // visible and collapsed groups of failing jobs with a common cause
	UnlistedJobs             int               // newly failing jobs that belong to no listed problem
	Skips, FoldedSkips       []api.SkipSummary // visible and collapsed skipped starts
	Chart                    *jobStartsChart
}

// The number of rows that the overview shows before it collapses the rest.
const (
	maxUnfoldedProblems = 8
	maxUnfoldedSkips    = 4
)

func buildOverviewPage(ctx context.Context, p *page) (string, any, error) {
	// The parameter "new" selects how recently a failure must have begun to count as new.
	period := p.r.URL.Query().Get("new")
	evening, morning := p.lastNight()
	var newSince time.Time
	switch period {
	case "": // the zero time selects the default, the last 24 hours
	case "night":
		newSince = evening
	case "week":
		newSince = p.now.AddDate(0, 0, -7)
	default:
		return "", nil, invalidParamError("new", period, "night or week")
	}

	overview, err := p.state.Overview(ctx, p.Group, newSince)
	if err != nil {
		return "", nil, err
	}
	if overview.Jobs == 0 && p.Group == "" {
		p.Title = "No jobs yet"
		return "no-jobs", nil, nil
	}
	data := &overviewData{Overview: &overview, Headline: p.overviewHeadline(&overview)}
	p.Title = data.Headline

	periodLink := func(label, value string) filterLink {
		link := buildURL("/ui/", "new", value)
		return filterLink{Label: label, URL: link, Count: noCount, IsCurrent: value == period}
	}
	data.Filters = []filterLink{
		periodLink("24 hours", ""),
		periodLink("Since "+formatTime(evening, p.now), "night"),
		periodLink("7 days", "week"),
	}
	data.LastNightURL = buildURL("/ui/timeline",
		"since", formatTimestamp(api.TimeOf(evening)), "until", formatTimestamp(api.TimeOf(morning)))

	data.UnlistedJobs = overview.Triage.NewJobs
	for _, problem := range overview.Triage.Problems {
		data.UnlistedJobs -= len(problem.Jobs)
	}
	data.Problems, data.FoldedProblems = splitVisibleAndCollapsed(overview.Triage.Problems, maxUnfoldedProblems)

	slices.SortStableFunc(overview.Skipped, func(a, b api.SkipSummary) int {
		return skippedStartSortKey(&a) - skippedStartSortKey(&b)
	})
	data.Skips, data.FoldedSkips = splitVisibleAndCollapsed(overview.Skipped, maxUnfoldedSkips)

	if len(overview.Minutes.OK) > 0 {
		data.Chart = new(p.newJobStartsChart(overview.Minutes))
	}
	if p.Frame.Leader == "" {
		p.explainMissingLeader(data)
	}
	return "overview", data, nil
}

// explainMissingLeader replaces the overview's title and headline with a warning that the cluster has no leader.
func (p *page) explainMissingLeader(data *overviewData) {
	p.Title = "No leader"
	data.Headline = "No job can start"
	if lost := p.Frame.LeaderLost; lost != 0 {
		data.Headline = "No job has started since " + p.timeText(lost)
	}
	data.NoLeaderText = "When enough nodes are back, jobs that have just missed a start run " +
		"at once; the others wait for their next scheduled time."
}

// splitVisibleAndCollapsed returns the first limit rows as visible, and the rest as collapsed. If only one row would be
// collapsed, all rows are visible.
func splitVisibleAndCollapsed[T any](all []T, limit int) (visible, collapsed []T) {
	if len(all) <= limit+1 {
		return all, nil
	}
	return all[:limit], all[limit:]
}

// skippedStartSortKey returns 1 if the starts were skipped on purpose, for example because the job is paused, and 0
// otherwise. Sorting by this key puts the unexpected skips first.
func skippedStartSortKey(s *api.SkipSummary) int {
	if stateClass(s.Reason) == "wait" { // the CSS class of paused, maintenance and the like
		return 1
	}
	return 0
}

// overviewHeadline summarizes the health of all jobs in one line.
func (p *page) overviewHeadline(o *api.Overview) string {
	triage := &o.Triage
	suffix := inGroupPhrase(p.Group)
	noneFailing := o.Failures == 0
	switch {
	case o.Jobs == 0:
		return "No job is in group " + p.Group
	case triage.NewJobs == 0 && p.Frame.Overload != "":
		return "Jobs are starting late"
	case noneFailing && o.RetryingCount > 0:
		return formatCount(o.RetryingCount, "failed run"+suffix+" is", "failed runs"+suffix+" are") +
			" waiting for a retry"
	case noneFailing && slices.ContainsFunc(o.Running, func(r api.RunSummary) bool { return r.Failed > 0 }):
		return "A run in progress" + suffix + " has failures"
	case noneFailing && p.overviewHasWarning(o):
		return "No job" + suffix + " is failing"
	case noneFailing && o.Jobs == 1:
		return "The only job" + suffix + " is fine"
	case noneFailing:
		return "All " + formatNumber(o.Jobs) + " jobs" + suffix + " are fine"
	case triage.NewJobs == 0:
		return "No new failures" + suffix + ", " + formatCount(triage.OldJobs, "job is", "jobs are") + " still failing"
	case triage.NewJobs == len(triage.Problems):
		return formatCount(triage.NewJobs, "new problem", "new problems") + suffix
	default:
		return formatCount(len(triage.Problems), "new problem", "new problems") + suffix + ", affecting " +
			formatNumber(triage.NewJobs) + " jobs"
	}
}

// overviewHasWarning reports whether the page warns of something that affects jobs, so that they can't be called fine.
func (p *page) overviewHasWarning(o *api.Overview) bool {
	isSlow := func(r api.RunSummary) bool { return p.IsSlow(&r) }
	isUnexpected := func(s api.SkipSummary) bool { return skippedStartSortKey(&s) == 0 }
	return p.HealthNotice() != nil || p.Frame.ConfigProblems > 0 || len(o.Maintenance) > 0 ||
		slices.ContainsFunc(o.Running, isSlow) || slices.ContainsFunc(o.Skipped, isUnexpected)
}

// BulkActionURL returns the URL of the page that confirms an action on several failing jobs. The action is "start" to
// rerun them, or "known" to acknowledge their failures.
func (*page) BulkActionURL(action string, jobs []api.FailingJob) string {
	query := url.Values{"do": {action}}
	for i := range jobs {
		query.Add("job", jobs[i].Name)
	}
	return "/ui/failing?" + query.Encode()
}

// HasPermissionOnAnyJob reports whether the user may perform action on at least one of the jobs.
func (p *page) HasPermissionOnAnyJob(action string, jobs []api.FailingJob) bool {
	return slices.ContainsFunc(jobs, func(j api.FailingJob) bool { return p.HasGroupPermission(action, j.Group) })
}

// JobNames returns the names of the first three jobs and a count of the rest, such as "a, b, c and 2 more".
func (*page) JobNames(jobs []api.FailingJob) string {
	const maxNames = 3
	var names []string
	for i := range firstN(jobs, maxNames) {
		names = append(names, jobs[i].Name)
	}
	return joinNames(names, len(jobs), maxNames)
}

// jobMessage is the message with which one job fails.
type jobMessage struct{ Job, Line string }

// splitJobsByMessage returns the jobs of a problem that fail with its most frequent message, and the messages of the
// others.
func splitJobsByMessage(problem *api.Trouble) (jobs []api.FailingJob, others []jobMessage) {
	for _, j := range problem.Jobs {
		isOnMachine := func(m api.MachineLine) bool { return m.Machine == problem.Machine }
		if slices.ContainsFunc(j.Messages, func(m api.MachineLine) bool { return m.Line == problem.Line }) {
			jobs = append(jobs, j)
		} else if len(j.Messages) > 0 {
			message := j.Messages[max(slices.IndexFunc(j.Messages, isOnMachine), 0)]
			others = append(others, jobMessage{j.Name, cmp.Or(message.Line, stateLabel(message.State))})
		}
	}
	return jobs, others
}

// AffectedJobsText returns the names of the jobs that fail with the same error message as the given problem. If it
// can't find all of the names, it returns a count instead, such as "3 jobs".
func (p *page) AffectedJobsText(problem api.Trouble) string {
	// The exact comparison can miss jobs, for example if their message contains a different number.
	jobs, _ := splitJobsByMessage(&problem)
	if len(jobs) != problem.JobsWithLine {
		return formatCount(problem.JobsWithLine, "job", "jobs")
	}
	return p.JobNames(jobs)
}

// OtherMessages returns the messages of a problem's jobs that differ from its most frequent one, each only once.
func (*page) OtherMessages(problem api.Trouble) (messages []jobMessage) {
	if problem.JobsWithLine == len(problem.Jobs) {
		return nil
	}
	_, others := splitJobsByMessage(&problem)
	for _, m := range others {
		if !slices.ContainsFunc(messages, func(shown jobMessage) bool { return shown.Line == m.Line }) {
			messages = append(messages, m)
		}
	}
	return messages
}

// FailingMachinesText describes how many machines a job is still failing on, such as "on 2 of 5 machines".
func (p *page) FailingMachinesText(j api.FailingJob) string {
	run := *j.Last.WithStartCounts()
	stillFailing := j.Machines
	isFollowUp := run.Cause == model.CauseRerun || run.Cause == model.CauseCatchUp
	isPartial := isFollowUp || j.FailsElsewhere || run.Machines < stillFailing || run.Killed > 0
	if stillFailing > 0 && isPartial {
		// The last run did not finish on all of the job's machines, so its total would be misleading.
		const noTotal = 0
		return describeFailedMachines(stillFailing, j.NotStarted, noTotal)
	}
	// Describe the last run, but count only the machines that are still failing.
	run.Failed = stillFailing
	run.NotStarted = j.NotStarted
	return p.FailedMachinesText(&run)
}

// IncompleteMessagesNote returns a note such as "Messages of 20 of the 50 machines." The note tells the user that the
// page lacks the messages of some failed machines. It is "" if the page has all of the messages, or none.
func (*page) IncompleteMessagesNote(j api.FailingJob) string {
	failed := j.Machines - j.NotStarted
	withMessage := j.MachinesRead // number of machines whose message the API has read
	if withMessage == 0 || withMessage >= failed {
		return ""
	}
	return "Messages of " + formatNumber(withMessage) + " of the " + formatNumber(failed) + " machines."
}

// LastFailedStart returns the most recent start that failed, or nil.
func (*page) LastFailedStart(starts []api.Start) *api.Start {
	for _, s := range slices.Backward(starts) {
		if s.Class == api.ClassFailed {
			return &s
		}
	}
	return nil
}
