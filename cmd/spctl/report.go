package main

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) reportCommand() *cobra.Command {
	var since, until, group string
	cmd := &cobra.Command{
		Use:   "report [--since 18:00] [--until 06:00]",
		Short: "Summarize last night: what failed, was skipped or still runs",
		Long: "Summarize last night: what failed, what did not run, what is still running. " +
			"The report ends with the current pauses, maintenance and planned starts.\n\n" +
			"The report covers every run that was in progress during the period, even if it began earlier. Failed " +
			"runs are grouped by job and message, and NOW shows whether the job is still failing. A start counts " +
			"once, with its last attempt. Long sections are shortened; -o wide shows everything, and " +
			"lists the runs.",
		Args: exactArgs(),
	}
	cmd.RunE = c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
		// The default of --since makes the period invalid if --until is earlier. Use a plain "18:00" then, which means
		// the last 18:00 before --until. printPeriodReport parses the period again, and reports any remaining error.
		_, _, periodErr := c.parsePeriod(since, until)
		if periodErr != nil && !cmd.Flags().Changed("since") {
			since = "18:00"
		}
		return c.printPeriodReport(ctx, cl, group, since, until)
	})
	cmd.Flags().StringVar(&since, "since", "yesterday 18:00",
		"start of the period: 12h, 22:00, yesterday 18:00, 2026-12-24")
	cmd.Flags().StringVar(&until, "until", "",
		"end of the period (now); on an earlier day, the period starts at the preceding 18:00")
	c.addGroupFlag(cmd, &group)
	return cmd
}

// periodReport is the output of "spctl report". It summarizes which jobs ran or were skipped during a period.
type periodReport struct {
	Since   string        `json:"since"`
	Until   string        `json:"until"` // empty means now
	OK      int           `json:"ok"`    // the number of successful runs
	Failed  []api.Run     `json:"failed"`
	Running []api.Run     `json:"going"`
	Skips   []api.JobSkip `json:"skips"`
	// Starts counts the starts that became runs by their class, such as "failed" or "retrying".
	Starts map[string]int `json:"starts"`
	// HoldsBack maps each failing job to the jobs that wait for it.
	HoldsBack map[string][]string `json:"holds_back,omitempty"`
	// Failures groups the failed runs by job and message.
	Failures []api.FailedRunGroup `json:"failures,omitempty"`
	// Problems maps each failing job to the problems that it has now, whenever they began.
	Problems map[string][]api.JobProblem `json:"problems,omitempty"`
	// Left maps each machine that has left jobs during the period to those jobs.
	Left map[string][]string `json:"left,omitempty"`
	// Maintenance lists the maintenance and pauses that are active or planned now.
	Maintenance []api.Window `json:"maintenance,omitempty"`
	// PlannedStarts lists the planned starts that are still to come.
	PlannedStarts []api.PlannedManualStart `json:"planned_starts,omitempty"`
	// HistoryFrom is when the stored history begins. It is set only if that is later than the start of the period.
	HistoryFrom api.Time `json:"history_from,omitempty"`
	// NothingDeleted is true if nothing is missing before that time, because the cluster is new.
	NothingDeleted bool `json:"nothing_deleted,omitempty"`
	// Shorter lists the jobs that have a shorter history than the others. Each value is when the job's history begins.
	Shorter map[string]api.Time `json:"shorter,omitempty"`
	// Notes is set if --group names an unknown group.
	Notes *api.FilterNotes `json:"notes,omitempty"`
}

// period returns the start and the end of the report's period. An end of 0 means now.
func (p *periodReport) period() (since, until api.Time) {
	return parseTimestamp(p.Since), parseTimestamp(p.Until)
}

// parseTimestamp parses an RFC 3339 time. It returns 0 if text is empty or invalid.
func parseTimestamp(text string) api.Time {
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return 0
	}
	return api.TimeOf(t)
}

// hasSkipsOutsidePeriod reports whether the report's totals include any skipped starts from outside the report's
// period. This can happen because consecutive skipped starts are stored as a single record.
func (p *periodReport) hasSkipsOutsidePeriod() bool {
	since, until := p.period()
	return slices.ContainsFunc(p.Skips, func(s api.JobSkip) bool {
		beginsBefore := s.First < since
		endsAfter := until != 0 && s.Last > until
		return s.Count > 1 && (beginsBefore || endsAfter)
	})
}

func (c *cli) printPeriodReport(ctx context.Context, cl *client.Client, group, since, until string) error {
	report := periodReport{
		Failed: []api.Run{}, Running: []api.Run{}, Starts: map[string]int{}, HoldsBack: map[string][]string{},
		Problems: map[string][]api.JobProblem{},
	}
	var err error
	if report.Since, report.Until, err = c.parsePeriod(since, until); err != nil {
		return err
	}
	periodQuery := buildQuery(map[string]string{"since": report.Since, "until": report.Until, "group": group})
	if err := report.fetchRuns(ctx, cl, periodQuery); err != nil {
		return err
	}

	skips, err := cl.AllSkips(ctx, periodQuery, allListItems)
	if err != nil {
		return err
	}
	report.Skips = append(skips.Items, report.Skips...) // fetchRuns has added the runs that used no machine
	// In shadow mode, another scheduler starts the jobs. Don't report those starts as skipped.
	report.Skips = slices.DeleteFunc(report.Skips, func(s api.JobSkip) bool {
		return s.Reason == model.SkipShadow.String()
	})

	failing, err := fetchFailingJobs(ctx, cl, group)
	if err != nil {
		return err
	}
	for i := range failing {
		j := &failing[i]
		if len(j.Problems) > 0 {
			report.Problems[j.Name] = j.Problems
		}
		if len(j.HoldsBack) > 0 {
			report.HoldsBack[j.Name] = j.HoldsBack
		}
	}

	departures, err := cl.Departures(ctx, periodQuery)
	if err != nil {
		c.warn("can't list the machines that left jobs: " + err.Error())
	}
	report.Left = departures.Value.Jobs
	if err := report.fetchHandover(ctx, cl, group); err != nil {
		c.warn("can't list the pauses, maintenance and planned starts: " + err.Error())
	}

	if c.wantsJSONOrYAML() {
		return c.printValue(report)
	}
	defer c.warnAboutInvalidConfig(ctx, cl, anyJob)
	return c.showReport(&report)
}

// fetchRuns fetches the runs that were in progress during the period, and adds them to the report.
func (p *periodReport) fetchRuns(ctx context.Context, cl *client.Client, periodQuery url.Values) error {
	// "since" selects the runs that began in the period. "active_since" adds those that were already in progress.
	query := maps.Clone(periodQuery)
	query.Del("since")
	query.Set("active_since", p.Since)
	query.Set("last_attempts", "true") // of a run that was retried, only the last attempt in the period counts

	groups, err := cl.FailedRuns(ctx, query)
	if err != nil {
		return err
	}
	p.Failures = groups.Value.Groups

	runs, err := p.fetchNonOKRuns(ctx, cl, query)
	if err != nil {
		return err
	}
	for _, r := range runs.Items {
		p.Starts[r.Class]++
		switch r.Class {
		case api.ClassRunning, api.ClassRetrying:
			p.Running = append(p.Running, r)
		case api.ClassFailed, api.ClassKilled:
			p.Failed = append(p.Failed, r)
		case api.ClassSkipped:
			p.Skips = append(p.Skips, skipOfRun(&r))
		}
	}
	p.Starts[api.ClassOK] = p.OK
	return nil
}

// fetchNonOKRuns returns the unsuccessful and unfinished runs that match the query. Successful runs are only counted,
// in p.OK, because there may be a million of them. It also sets p.Notes, p.Shorter and p.HistoryFrom.
func (p *periodReport) fetchNonOKRuns(
	ctx context.Context, cl *client.Client, query url.Values,
) (client.List[api.Run], error) {
	counts, err := cl.CountRuns(ctx, query)
	if err != nil {
		return client.List[api.Run]{}, err
	}
	okState := model.RunOK.String()
	p.OK = counts.States[okState]
	p.Notes = counts.Notes

	// The response also says when the history begins. That matters only if it is after the start of the period.
	since, _ := p.period()
	p.Shorter = counts.ShorterHistories
	maps.DeleteFunc(p.Shorter, func(_ string, from api.Time) bool { return from <= since })
	p.NothingDeleted = counts.NothingDeleted
	if counts.HistoryFrom > since {
		p.HistoryFrom = counts.HistoryFrom
	}

	otherStates := slices.DeleteFunc(api.RunStateNames(), func(state string) bool { return state == okState })
	nonOKQuery := maps.Clone(query)
	nonOKQuery.Set("state", strings.Join(otherStates, ","))
	return cl.Runs(ctx, nonOKQuery, allListItems)
}

func (c *cli) showReport(report *periodReport) error {
	c.printFilterNotes(report.Notes)
	since, until := report.period()
	heading := "Since " + c.formatTime(since)
	if until != 0 {
		heading += " until " + c.formatTime(until)
	}

	endsBeforeHistory := until != 0 && until <= report.HistoryFrom
	isEmpty := report.OK == 0 && len(report.Failed) == 0 && len(report.Running) == 0 && len(report.Skips) == 0
	if endsBeforeHistory && isEmpty {
		c.stdout("%s: nothing is known, because the history begins at %s\n", heading, c.formatTime(report.HistoryFrom))
		return nil
	}

	c.stdoutUnlessQuiet("%s:\n%s\n", heading, report.headline())
	if report.HistoryFrom != 0 && !report.NothingDeleted {
		c.stdoutUnlessQuiet("The history begins at %s; older runs may be missing\n", c.formatTime(report.HistoryFrom))
	}
	if len(report.Shorter) > 0 {
		incompleteJobs := slices.Sorted(maps.Keys(report.Shorter))
		c.stdoutUnlessQuiet("Incomplete for jobs with more runs or skips than are kept: %s\n",
			term.Printable(joinFirstNames(incompleteJobs)))
	}

	c.showFailedSection(report)
	c.showProblemsSection(report)
	c.showHeldBackSection(report.HoldsBack)
	c.showRunningSection(report)
	c.showSkippedSection(report.Skips)
	if report.hasSkipsOutsidePeriod() {
		c.stdoutUnlessQuiet("TIMES includes starts outside the period; see FIRST and LAST\n")
	}
	c.showDepartures(report.Left)
	c.showHandover(report)
	if job := firstFailedOrSkippedJob(report); job != "" {
		c.stderrUnlessQuiet("\nwhy, and what to do: %s\n", commandHint("why", job))
	}
	return nil
}

func jobsWithSkippedStarts(skips []api.JobSkip) map[string]bool {
	jobs := map[string]bool{}
	for i := range skips {
		jobs[skips[i].Job] = true
	}
	return jobs
}

// firstFailedOrSkippedJob picks a job from the report to use in a "spctl why" hint. It returns "" if there is no
// suitable job. It ignores one-off commands (spctl exec), which have no job.
func firstFailedOrSkippedJob(report *periodReport) string {
	for i := range report.Failures {
		g := &report.Failures[i]
		isOneOffCommand := g.JobState == ""
		if !isOneOffCommand && g.JobState != api.JobStateRemoved {
			return g.Job
		}
	}

	hasOnlyUngroupedFailures := len(report.Failures) == 0 && len(report.Failed) > 0
	if hasOnlyUngroupedFailures && report.Failed[0].Cause != model.CauseExec {
		return report.Failed[0].Job
	}
	if len(report.Skips) > 0 {
		return report.Skips[0].Job
	}
	return ""
}

// headline counts the report's starts, as in "12 starts ok, 1 failed, 0 still running; 0 jobs did not run when due".
func (p *periodReport) headline() string {
	text := fmt.Sprintf("%s ok, %d failed", units.FormatCount(p.OK, "start"), p.Starts[api.ClassFailed])
	if killed := p.Starts[api.ClassKilled]; killed > 0 {
		text += fmt.Sprintf(", %d killed", killed)
	}
	if retrying := p.Starts[api.ClassRetrying]; retrying > 0 {
		text += fmt.Sprintf(", %d waiting for a retry", retrying)
	}

	notRun := jobsWithSkippedStarts(p.Skips)
	for _, waiting := range p.HoldsBack {
		for _, job := range waiting {
			notRun[job] = true
		}
	}
	return fmt.Sprintf("%s, %d still running; %s did not run when due",
		text, p.Starts[api.ClassRunning], units.FormatCount(len(notRun), "job"))
}
