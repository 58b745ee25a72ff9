package ui

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/zones"
)

// jobData is the template data of a job's page.
type jobData struct {
	api.JobDetail
	Chart         *durationChart // chart of recent and upcoming starts
	History       []historyRow
	NextInJobZone string              // next start in the schedule's time zone, if that differs from the user's
	FailedRun     *api.RunSummary     // the last failed run while the job is failing, or nil
	Retrying      *api.RunSummary     // the newest run whose retry is pending
	Fields        []parameterField    // parameters that a manual run may set
	Choices       startMachineChoices // sets of machines that the Start form offers
	Followers     []string            // jobs that wait for this job's success, directly or through others
	Warnings      []model.Diagnostic  // problems with the job's definition in this node's configuration files
}

func buildJobPage(ctx context.Context, p *page) (string, any, error) {
	name := p.r.PathValue("job")
	if p.isExecPseudoJob(name) {
		return buildExecRunsPage(ctx, p)
	}
	detail, err := p.state.Job(ctx, name)
	if err != nil {
		return buildRemovedJobPage(ctx, p, name, err) // passes on any error other than "not found"
	}
	p.Title = detail.Name
	if len(detail.Problems) > 0 {
		p.Title += ", " + detail.Problems[0].Kind
	} else if detail.State != "" {
		p.Title += ", " + stateLabel(detail.State)
	}

	starts := groupRetries(detail.Starts) // newest first
	data := &jobData{JobDetail: detail, History: collapseSimilarRuns(starts), Followers: p.state.DependentJobs(name)}
	data.Chart = p.drawDurationChart(&detail, starts)
	if isLastRunAnOpenFailure(&detail.JobSummary) {
		data.FailedRun = detail.Last
		data.omitRepeatedMessage()
	}
	for _, start := range starts {
		if start.Skip == nil && isRetryPending(start.Retry) {
			data.Retrying = &start.RunSummary
			break
		}
	}

	// For jobs that run more than once an hour, a second time zone would only be noise.
	upcoming := detail.Upcoming
	isHourlyOrRarer := len(upcoming) > 1 && upcoming[1]-upcoming[0] >= api.Time(time.Hour.Milliseconds())
	if isHourlyOrRarer {
		data.NextInJobZone = p.formatInZone(detail.Next, detail.Timezone)
	}

	data.Warnings = p.state.JobWarnings(ctx, name).Warnings
	data.Fields = p.parameterFields(data)
	data.Choices = p.machineChoicesForStart(data)
	return "job", data, nil
}

// isLastRunAnOpenFailure reports whether the job still fails because of the run in j.Last.
func isLastRunAnOpenFailure(j *api.JobSummary) bool {
	if j.Last == nil || len(j.Problems) == 0 {
		return false
	}
	return j.Problems[0].Kind == api.JobProblemFailed && j.Problems[0].Run == j.Last.ID
}

// omitRepeatedMessage removes the last failed run's message from the history if the list of failing machines has it.
func (j *jobData) omitRepeatedMessage() {
	for _, row := range j.History {
		if row.Single != nil {
			row.Series = []*startWithRetries{row.Single}
		}
		failure := row.CommonFailure()
		if row.Series[0].ID != j.FailedRun.ID || failure == nil || failure.Line == "" {
			continue
		}
		hasMessage := func(m api.FailingMachine) bool { return m.Machine == failure.Machine && m.Line == failure.Line }
		if slices.ContainsFunc(j.FailingMachines, hasMessage) {
			row.Series[0].First = nil // the row then has no common failure
		}
	}
}

// OtherProblems returns the open problems that the state of the last run doesn't already show.
func (j *jobData) OtherProblems() []api.JobProblem {
	if len(j.Problems) == 0 || j.FailedRun == nil || j.FailedRun.Class != api.ClassFailed {
		return j.Problems
	}
	if j.Problems[0].Known && j.Known == nil { // nothing else on the page shows this mark
		return j.Problems
	}
	return j.Problems[1:]
}

// LaterStarts returns the upcoming starts that the job's status doesn't name.
func (j *jobData) LaterStarts() []api.Time {
	if j.Paused != nil || len(j.Upcoming) == 0 {
		return j.Upcoming
	}
	return j.Upcoming[1:]
}

// TimeScheduleText is like ScheduleText, but omits the jobs that start j. It returns "" if only they start it.
func (p *page) TimeScheduleText(j api.JobSummary) string {
	// The API's released summary has the schedule's description only within ScheduleWords (see
	// summary.describeTriggers).
	if strings.HasPrefix(j.ScheduleWords, "after ") {
		return ""
	}
	j.ScheduleWords, _, _ = strings.Cut(j.ScheduleWords, ", and after ")
	return p.ScheduleText(&j)
}

// Predecessors returns the jobs whose success starts this job.
func (j *jobData) Predecessors() []string {
	if j.Job.After != "" {
		return []string{j.Job.After}
	}
	return j.Job.AfterAll
}

// IsBlockedByOverlap reports whether the job can't start now because it is already running.
func (j *jobData) IsBlockedByOverlap() bool {
	waitsForWholeRun := j.Job.Overlap == "" // otherwise, each machine is checked separately
	return j.Running != nil && !j.Job.AllowOverlap && waitsForWholeRun
}

// HasNotStartedMachines reports whether some of the failing machines never started the command.
func (j *jobData) HasNotStartedMachines() bool {
	isNotStarted := func(m api.FailingMachine) bool { return m.State == "not-started" }
	return (j.Last != nil && j.Last.NotStarted > 0) || slices.ContainsFunc(j.FailingMachines, isNotStarted)
}

// HiddenFailingMachineCount returns the number of failing machines that the page doesn't list.
func (j *jobData) HiddenFailingMachineCount() int { return j.FailingCount - len(j.FailingMachines) }

// TrendText compares the job's current duration with an earlier one: "Takes 11 min, a month ago 3 min". It returns ""
// if the duration is unknown.
func (j *jobData) TrendText() string {
	trend := j.Trend
	if trend.NowMillis == 0 {
		return ""
	}
	text := "Takes " + formatApproxDuration(trend.NowMillis)
	switch {
	case trend.SlowerThan != "": // the job has become clearly slower, so compare with the time when it was fast
		text += ", " + trend.FasterWhen() + " " + formatApproxDuration(trend.FasterMillis)
	case trend.MonthAgoMillis != 0:
		text += ", a month ago " + formatApproxDuration(trend.MonthAgoMillis)
	case trend.WeekAgoMillis != 0:
		text += ", a week ago " + formatApproxDuration(trend.WeekAgoMillis)
	}
	return text
}

// formatApproxDuration formats a duration. From three minutes up, it rounds to whole minutes, so that two durations are
// easy to compare.
func formatApproxDuration(millis int64) string {
	if d := time.Duration(millis) * time.Millisecond; d >= 3*time.Minute {
		return formatDuration(d.Round(time.Minute).Milliseconds())
	}
	return formatDuration(millis)
}

// AllRunsURL returns the URL of the list of all runs of the job.
func (j *jobData) AllRunsURL() string { return buildURL("/ui/runs", "job", j.Name) }

// formatInZone formats t in the named time zone, such as "02:00 UTC". It returns "" if the zone is unknown, or if the
// time of day is the same as in the user's zone.
func (p *page) formatInZone(t api.Time, zone string) string {
	loc, err := zones.Load(zone)
	if err != nil || zone == "" {
		return ""
	}
	inZone := t.Time().In(loc)
	forUser := p.inUserZone(t)
	if inZone.Format("15:04") == forUser.Format("15:04") {
		return ""
	}
	if inZone.Day() != forUser.Day() {
		return inZone.Format("Mon 15:04 MST")
	}
	return inZone.Format("15:04 MST")
}
