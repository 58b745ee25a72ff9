package ui

import (
	"context"
	"fmt"
	"html"
	"html/template"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/zones"
)

// jobData is the template data of a job's page.
type jobData struct {
	api.JobDetail
	Bars          template.HTML // chart of recent and upcoming starts
	Width         int
	History       []historyRow
	NextInJobZone string // next start in the schedule's time zone, if that differs from the user's
	FailedRun     *api.RunSummary
	Retrying      *api.RunSummary  // the newest run whose retry is pending
	Fields        []parameterField // parameters that a manual run may set
	Choices       startMachineChoices
	Followers     []string            // jobs that wait for this job's success, directly or through others
	Warnings      []saltpeter.Problem // about the job in this node's files
}

// historyRow is one row of a job's history table: either a single start, or several consecutive starts with the same
// outcome.
type historyRow struct {
	Single *startWithRetries
	Series []startWithRetries
}

// DurationRangeText returns the range of durations for a history table row that combines several runs, such as "12 to
// 14 min". If any of the runs had to wait before starting, it adds the longest wait.
func (p *page) DurationRangeText(row historyRow) string {
	var durations []int64
	var longestWait int64
	for _, r := range row.Series {
		durations = append(durations, p.elapsedMillis(&r.RunSummary))
		longestWait = max(longestWait, p.WaitMillis(r.ID))
	}
	text := formatDurationRange(slices.Min(durations), slices.Max(durations))
	if longestWait > 0 {
		text += " after waiting up to " + formatRoughMillis(longestWait)
	}
	return text
}

// OldestStart returns the start time of the oldest run in a row that combines several runs.
func (e historyRow) OldestStart() api.Time { return e.Series[len(e.Series)-1].Started }

// NewestStart returns the start time of the newest run in a row that combines several runs.
func (e historyRow) NewestStart() api.Time { return e.Series[0].Started }

func buildJobPage(ctx context.Context, p *page) (string, any, error) {
	name := p.r.PathValue("job")
	if p.isExecPseudoJob(name) {
		return buildExecRunsPage(ctx, p)
	}
	detail, err := p.state.Job(ctx, name)
	if err != nil {
		return buildRemovedJobPage(ctx, p, name, err)
	}
	starts := groupRetries(detail.Starts)
	data := &jobData{JobDetail: detail, History: collapseSimilarRuns(starts), Followers: p.state.DependentJobs(name)}
	data.Bars, data.Width = p.drawDurationChart(&detail, starts)
	p.Title = detail.Name
	if detail.State != "" {
		p.Title += ", " + stateLabel(detail.State)
	}
	if detail.Last != nil && stateClass(detail.Last.State) == "bad" {
		data.FailedRun = detail.Last
	}
	for _, start := range starts {
		if run := start.RunSummary; start.Skip == nil && run.Retry != nil && run.Retry.At != 0 {
			data.Retrying = &run
			break
		}
	}
	// For jobs that run more than once an hour, a second time zone would only be noise.
	if upcoming := detail.Upcoming; len(upcoming) > 1 && upcoming[1]-upcoming[0] >= api.Time(time.Hour.Milliseconds()) {
		data.NextInJobZone = p.formatInZone(detail.Next, detail.Timezone)
	}
	data.Warnings = p.state.JobWarnings(ctx, name).Warnings
	data.Fields = p.parameterFields(data)
	data.Choices = p.machineChoicesForStart(data)
	return "job", data, nil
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
	return j.Running != nil && !j.Job.AllowOverlap && j.Job.Overlap == ""
}

// Summary returns a pointer to the embedded JobSummary, so that the template can pass it to helpers shared with the job
// list.
func (j *jobData) Summary() *api.JobSummary { return &j.JobSummary }

// HasNotStartedMachines reports whether some of the failing machines never started the command.
func (j *jobData) HasNotStartedMachines() bool {
	isNotStarted := func(m api.FailingMachine) bool { return m.State == "not-started" }
	return j.Last.NotStarted > 0 || slices.ContainsFunc(j.FailingMachines, isNotStarted)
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
	case trend.SlowerThan != "":
		text += ", " + trend.FasterWhen() + " " + formatApproxDuration(trend.FasterMillis)
	case trend.MonthAgoMillis != 0:
		text += ", a month ago " + formatApproxDuration(trend.MonthAgoMillis)
	case trend.WeekAgoMillis != 0:
		text += ", a week ago " + formatApproxDuration(trend.WeekAgoMillis)
	}
	return text
}

// formatApproxDuration formats a duration, rounded to whole minutes if it is three minutes or longer. It is meant for
// comparing durations.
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
	inUserZone := t.Time().In(p.zone)
	if inZone.Format("15:04") == inUserZone.Format("15:04") {
		return ""
	}
	if inZone.Day() != inUserZone.Day() {
		return inZone.Format("Mon 15:04 MST")
	}
	return inZone.Format("15:04 MST")
}

// collapseSimilarRuns converts a job's starts to the rows of its history table. Three or more consecutive runs that
// succeeded, or that failed in the same way, share one row.
func collapseSimilarRuns(starts []startWithRetries) (entries []historyRow) {
	for i := 0; i < len(starts); {
		end := i
		for end < len(starts) && canShareHistoryRow(&starts[i], &starts[end]) {
			end++
		}
		if end-i >= 3 {
			entries = append(entries, historyRow{Series: starts[i:end]})
			i = end
			continue
		}
		entries = append(entries, historyRow{Single: &starts[i]})
		i++
	}
	return entries
}

// CommonFailure returns what the failures have in common when the row combines several failed runs. It returns nil if
// that is unknown.
func (r historyRow) CommonFailure() *api.FirstFailure {
	var failures []*api.FirstFailure
	for _, start := range r.Series {
		if start.First == nil {
			return nil
		}
		failures = append(failures, start.First)
	}
	return summary.CommonFailure(failures)
}

// canShareHistoryRow reports whether two runs are similar enough to share a row of the job's history table. Both must
// have succeeded, or failed in the same way. first is the run that begins the row.
func canShareHistoryRow(first, s *startWithRetries) bool {
	switch {
	case s.Skip != nil || s.State != first.State:
		return false
	case s.State == "ok":
		return s.EarlierAttempts == nil
	default:
		retryPending := s.Retry != nil && s.Retry.At != 0
		return chartClass(s.State, s.DidNotRun) == "bad" && s.Note == "" && !retryPending &&
			summary.SameFailure(first.First, s.First)
	}
}

// Layout of a job's bar chart, in SVG units. Bars extend up or down from the baseline, so maxBarHeight applies to each
// half of the chart.
const (
	barWidth     = 24
	maxBarHeight = 72
	barBaseline  = 80

	// minBarSlots is the minimum width of the chart, in bars. It keeps a new job's few bars from growing wide.
	minBarSlots = 40
)

// drawDurationChart draws a bar for each of the job's recent starts, oldest first, followed by its upcoming starts.
// Successes point up, failures point down, and the height shows the duration. It returns the SVG content and its width.
func (p *page) drawDurationChart(detail *api.JobDetail, starts []startWithRetries) (template.HTML, int) {
	var b strings.Builder
	if len(starts)+len(detail.Upcoming) == 0 {
		return "", 0
	}
	longest := max(detail.UsualMillis, 1)
	usual := detail.UsualMillis
	if usual == 0 && detail.Last != nil {
		usual = p.elapsedMillis(detail.Last)
	}
	for _, s := range starts {
		longest = max(longest, p.elapsedMillis(&s.RunSummary))
	}
	x := max(minBarSlots-len(starts)-len(detail.Upcoming), 0) * barWidth
	for i := len(starts) - 1; i >= 0; i, x = i-1, x+barWidth {
		s := &starts[i]
		if s.Skip != nil {
			title := fmt.Sprintf("%s: skipped: %s", p.TimeRange(s.Skip.First, s.Skip.Last), stateLabel(s.Skip.Reason))
			fmt.Fprintf(&b, `<g class="skip"><title>%s</title><rect class="hit" x="%d" width="%d" height="160"/>`+
				`<rect x="%d" y="76" width="16" height="8"/></g>`,
				html.EscapeString(title), x, barWidth, x+4)
			continue
		}
		elapsed := p.elapsedMillis(&s.RunSummary)
		height := 3 + float64(elapsed)/float64(longest)*(maxBarHeight-3)
		class := chartClass(s.State, s.DidNotRun)
		y := barBaseline - height
		if class == "bad" || class == "killed" {
			y = barBaseline
		}
		if class == "skip" { // on the baseline, like a skipped start
			height = 8
			y = barBaseline - height/2
		}
		started := formatTime(s.Started.Time().In(p.zone), p.now)
		title := fmt.Sprintf("%s: %s, %s", started, stateLabel(s.State), formatDuration(elapsed))
		if class == "run" {
			title = started + ": running"
		}
		fmt.Fprintf(&b, `<a href="/ui/runs/%s" tabindex="-1" class="%s"><title>%s</title>`+
			`<rect class="hit" x="%d" width="%d" height="160"/><rect x="%d" y="%.1f" width="16" height="%.1f"/></a>`,
			html.EscapeString(pathEscape(s.ID)), class, html.EscapeString(title), x, barWidth, x+4, y, height)
	}
	nowX := x
	for _, at := range detail.Upcoming {
		height := 3 + min(float64(usual)/float64(longest), 1)*(maxBarHeight-3)
		fmt.Fprintf(&b, `<g class="plan"><title>planned %s</title><rect class="hit" x="%d" width="%d" height="160"/>`+
			`<rect x="%d" y="%.1f" width="14" height="%.1f"/></g>`,
			formatTime(at.Time().In(p.zone), p.now), x, barWidth, x+5, barBaseline-height, height)
		x += barWidth
	}
	fmt.Fprintf(&b, `<path class="plan" d="M0 %dH%d"/>`, barBaseline, x)
	if detail.UsualMillis > 0 && nowX > 0 {
		fmt.Fprintf(&b, `<path class="usual" d="M0 %.1fH%d"/>`,
			barBaseline-3-float64(detail.UsualMillis)/float64(longest)*(maxBarHeight-3), nowX)
	}
	fmt.Fprintf(&b, `<path class="now" d="M%d 0V160"/>`, nowX)
	return template.HTML(b.String()), x //nolint:gosec // all text in it is escaped
}

func (p *page) elapsedMillis(r *api.RunSummary) int64 {
	if r.Started == 0 {
		return 0
	}
	if r.Ended == 0 {
		return p.millisSince(r.Started)
	}
	if run, ok := p.state.View.RunByID(r.ID); ok {
		return summary.RunTimesOf(run).Duration().Milliseconds()
	}
	return int64(r.Ended - r.Started)
}
