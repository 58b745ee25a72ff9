package main

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) whyCommand() *cobra.Command {
	var at string
	cmd := &cobra.Command{
		Use:   "why JOB [--at 02:00]",
		Short: "Explain what happened to a job's last start, and what to do",
		Long: "Explain what happened to a job's last start, or to the one given with --at, and what to do about it. " +
			"If the job ran, show which machines failed and what they printed. If it didn't, show why.",
		Args: exactArgs("JOB"),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
			return c.diagnoseJob(ctx, cl, args[0], at)
		}),
	}
	cmd.Flags().StringVar(&at, "at", "", "when it was due: 02:00, yesterday 02:00, 2026-12-24 02:00; or a day")
	return c.completeFirstArg(cmd, (*cli).jobNames)
}

// jobDiagnosis holds what is known about a job's last start, or the start at a given time. It is the output of spctl
// why.
type jobDiagnosis struct {
	Job  api.Job        `json:"job"`
	Run  *api.RunDetail `json:"run"`  // null if there was no run
	Skip *api.JobSkip   `json:"skip"` // why the job did not run; null if it ran
	// Removed reports that the job is no longer in the configuration. Job then has only its name and group.
	Removed bool `json:"removed,omitempty"`
	// Blocker is the earlier run that was still in progress, if the start was skipped because of it.
	Blocker *api.RunDetail `json:"blocker,omitempty"`
	// Failed is the run that caused the job's open failures, on machines where the job has not succeeded since. It is
	// nil if the Run field already holds that run.
	Failed *api.RunDetail `json:"failed,omitempty"`
	// Retrying is a failed run whose retry is pending. It is nil if another field already holds that run.
	Retrying *api.RunDetail `json:"retrying,omitempty"`
	// Planned is the planned start that was skipped, if the skip is about one and that start is still stored.
	Planned *api.PlannedManualStart `json:"planned_start,omitempty"`
	// Off is why the job is not due on the requested day: the name of a calendar, or the job's "every" interval.
	Off string `json:"off,omitempty"`
	// Next is the first scheduled time at or after the requested time. It is set only if no run or skip was found.
	Next api.Time `json:"next_due,omitempty"`
	// HistoryFrom is when the job's history begins, if that is after the requested time.
	HistoryFrom api.Time `json:"history_from,omitempty"`
}

// timeRange is the time or the day given with --at. Both ends are inclusive. The zero value means that none was given.
type timeRange struct{ from, to time.Time }

// parseDayOrTime parses the value of --at. A date without a time covers the whole day.
func (c *cli) parseDayOrTime(text string) (due timeRange, err error) {
	if text == "" {
		return due, nil
	}
	zone := cmp.Or(c.zone.location, time.UTC)
	if day, err := time.ParseInLocation(time.DateOnly, strings.TrimSpace(text), zone); err == nil {
		return timeRange{day, day.AddDate(0, 0, 1).Add(-time.Second)}, nil
	}
	due.from, err = c.parsePastTime("--at", text, c.now())
	due.to = due.from
	return due, err
}

func (r timeRange) contains(t api.Time) bool {
	return !t.Time().Before(r.from) && !t.Time().After(r.to)
}

// containsPlannedRun reports whether run is a manual run that a user requested in advance, and that began in r or
// within a minute after it.
func (r timeRange) containsPlannedRun(run api.Run) bool {
	return run.Planned != 0 && timeRange{r.from, r.to.Add(time.Minute)}.contains(run.Claimed)
}

func (c *cli) diagnoseJob(ctx context.Context, cl *client.Client, name, at string) error {
	job, err := cl.Job(ctx, name)
	runOfInactiveJob := findRunOfInactiveJob(ctx, cl, name, err)
	if err != nil && runOfInactiveJob == nil {
		if _, runErr := cl.Run(ctx, name); runErr == nil {
			return saltpeter.Errorf(saltpeter.CodeNotFound, "%s is a run, not a job", name).
				WithHint("see: %s", commandHint("runs show", name))
		}
		return withJobHint(ctx, cl, name, err)
	}
	diag := jobDiagnosis{Job: job.Value}
	due, err := c.parseDayOrTime(at)
	if err != nil {
		return err
	}
	if runOfInactiveJob != nil {
		return c.diagnoseRemovedJob(ctx, cl, runOfInactiveJob, due)
	}
	run, skip, err := findRunOrSkip(ctx, cl, &diag.Job, due)
	if err != nil {
		return err
	}
	diag.Skip = skip
	diag.Planned = findSkippedPlannedStart(ctx, cl, skip)
	if run != nil {
		detail, err := cl.RunGroups(ctx, run.ID)
		if err != nil {
			return err
		}
		diag.Run = &detail.Value
	}
	if run == nil && skip == nil && at != "" {
		if diag.Off, diag.Next, err = findDayOff(ctx, cl, &diag.Job, due); err != nil {
			return err
		}
		from, err := fetchHistoryStart(ctx, cl, name)
		if err != nil {
			return err
		}
		if from.Time().After(due.from) {
			diag.HistoryFrom = from
		}
	}
	if diag.Blocker, err = findBlockingRun(ctx, cl, &diag); err != nil {
		return err
	}
	last := job.Value.LastEnd
	hasOpenFailures := len(job.Value.FailsOn) > 0 && last != nil
	alreadyShown := run != nil && last != nil && run.ID == last.ID
	if at == "" && hasOpenFailures && !alreadyShown {
		detail, err := cl.RunGroups(ctx, last.ID)
		if err != nil {
			return err
		}
		diag.Failed = &detail.Value
	}
	if at == "" {
		if diag.Retrying, err = findOtherRunAwaitingRetry(ctx, cl, &diag); err != nil {
			return err
		}
	}
	if c.wantsJSONOrYAML() {
		return c.printValue(diag)
	}
	c.printDiagnosis(ctx, cl, &diag, due)
	return nil
}

// findOtherRunAwaitingRetry returns the job's failed run that is waiting to be retried. It returns nil if there is
// none, or if diag already includes that run.
func findOtherRunAwaitingRetry(ctx context.Context, cl *client.Client, diag *jobDiagnosis) (*api.RunDetail, error) {
	run, err := findRunAwaitingRetry(ctx, cl, diag.Job.Name)
	if run == nil {
		return nil, err
	}
	for _, shown := range []*api.RunDetail{diag.Run, diag.Blocker, diag.Failed} {
		if shown != nil && shown.Run.ID == run.ID {
			return nil, nil
		}
	}
	detail, err := cl.RunGroups(ctx, run.ID)
	return &detail.Value, err
}

// findDayOff returns why a job's schedule excludes the day of the given period, or "" if it doesn't. It also returns
// the first scheduled time at or after the period's start.
func findDayOff(
	ctx context.Context, cl *client.Client, j *api.Job, period timeRange,
) (reason string, nextDue api.Time, err error) {
	next, err := cl.NextOf(ctx, j.Name, period.from.Add(-time.Second), 1)
	if err != nil {
		return "", 0, err
	}
	if len(next.Value.Next) > 0 {
		nextDue = next.Value.Next[0]
	}
	zone, err := cronexpr.LoadLocation(j.Schedule.Timezone)
	if err != nil {
		zone = time.UTC
	}
	for _, off := range next.Value.Off {
		if off.Day == period.from.In(zone).Format(time.DateOnly) ||
			off.Day == period.to.In(zone).Format(time.DateOnly) {
			return off.For, nextDue, nil
		}
	}
	return "", nextDue, nil
}

// findBlockingRun returns the earlier run that caused a start to be skipped, because it was still in progress. It
// returns nil if there is none, or if that run is no longer in the history.
func findBlockingRun(ctx context.Context, cl *client.Client, diag *jobDiagnosis) (*api.RunDetail, error) {
	if diag.Skip == nil || diag.Skip.BlockingRun == "" {
		return nil, nil
	}
	id := diag.Skip.BlockingRun
	if diag.Run != nil && diag.Run.Run.ID == id {
		return diag.Run, nil
	}
	detail, err := cl.RunGroups(ctx, id)
	if saltpeter.CodeOf(err) == saltpeter.CodeNotFound {
		return nil, nil
	}
	return &detail.Value, err
}

// findRunOrSkip finds out what happened when j was due in the given period. It returns the run, or else the skip record
// that says why there was no run.
//
// If period is the zero value, it returns the job's newest run. It then also returns the newest skip, if that is more
// recent than the run.
func findRunOrSkip(
	ctx context.Context, cl *client.Client, j *api.Job, period timeRange,
) (*api.Run, *api.JobSkip, error) {
	run, err := findScheduledRun(ctx, cl, j, period)
	if err != nil || (run != nil && !period.from.IsZero()) {
		return run, nil, err
	}
	skips, err := cl.Skips(ctx, j.Name, 0)
	if err != nil {
		return nil, nil, err
	}
	matches := func(s *api.Skip) bool {
		if period.from.IsZero() {
			isPlannedForSameSecond := s.PlannedStart != "" && run != nil && s.Last == run.Scheduled
			return run == nil || s.Last > max(run.Scheduled, run.Claimed) || isPlannedForSameSecond
		}
		return run == nil && !period.to.Before(s.First.Time()) && !period.from.After(s.Last.Time())
	}
	var skip *api.JobSkip
	for _, s := range slices.Backward(skips.Items) {
		if matches(&s) {
			skip = &api.JobSkip{Job: j.Name, Skip: s}
			break
		}
	}
	// For a whole day, a manual run must not hide why the schedule left that day out.
	if run == nil && skip == nil && !period.from.IsZero() && (period.from.Equal(period.to) || j.Never) {
		run, err = findUnscheduledRun(ctx, cl, j.Name, period)
	}
	return run, skip, err
}

// findUnscheduledRun returns the job's newest run that began in the period or within a minute after it, such as a
// manual run. It ignores regular scheduled runs (CauseTick), and returns nil if no other run is found.
func findUnscheduledRun(ctx context.Context, cl *client.Client, job string, period timeRange) (*api.Run, error) {
	runs, err := cl.Runs(ctx, url.Values{
		"job":   {job},
		"since": {period.from.UTC().Format(time.RFC3339)},
		"until": {period.to.Add(time.Minute).UTC().Format(time.RFC3339)},
	}, 0)
	i := slices.IndexFunc(runs.Items, func(r api.Run) bool { return r.Cause != saltpeter.CauseTick })
	if i < 0 {
		return nil, err
	}
	return &runs.Items[i], nil
}

// findScheduledRun returns j's newest run whose scheduled time is in the given period. If there is none, it looks for a
// manual run that a user requested in advance for that period. If period is the zero value, it returns the job's newest
// run.
func findScheduledRun(ctx context.Context, cl *client.Client, j *api.Job, period timeRange) (*api.Run, error) {
	if period.from.IsZero() {
		runs, err := cl.Runs(ctx, url.Values{"job": {j.Name}}, 1)
		if err != nil || len(runs.Items) == 0 {
			return nil, err
		}
		return &runs.Items[0], nil
	}
	// A run is claimed at its scheduled time or up to misfire_grace later. The second search adds an hour, because
	// misfire_grace may have been longer at the time.
	since := period.from.Add(-time.Minute)
	for _, late := range []time.Duration{time.Minute, time.Hour + time.Duration(j.MisfireGrace*float64(time.Second))} {
		until := period.to.Add(late)
		runs, err := cl.Runs(ctx, url.Values{
			"job": {j.Name}, "since": {since.UTC().Format(time.RFC3339)}, "until": {until.UTC().Format(time.RFC3339)},
		}, 0)
		if i := slices.IndexFunc(runs.Items, func(r api.Run) bool { return period.contains(r.Scheduled) }); i >= 0 {
			return &runs.Items[i], nil
		}
		if i := slices.IndexFunc(runs.Items, period.containsPlannedRun); i >= 0 {
			return &runs.Items[i], nil
		}
		if err != nil {
			return nil, err
		}
		since = until
	}
	return nil, nil
}

func (c *cli) describeNextStart(j *api.Job) string {
	switch {
	case isTriggeredByOtherJobs(j) && j.Schedule.Words != "never":
		return j.Name + " runs " + j.Schedule.Words
	case j.Schedule.Words != "never":
		return fmt.Sprintf("%s is due %s; next: %s", j.Name, j.Schedule.Words, c.nextRunCell(j).text)
	case j.After != "":
		return j.Name + " runs after " + j.After + " succeeds"
	case j.AfterFailure != "":
		return j.Name + " runs after " + j.AfterFailure + " fails"
	}
	return j.Name + " runs only manually"
}

func (c *cli) printDiagnosis(ctx context.Context, cl *client.Client, diag *jobDiagnosis, due timeRange) {
	j := &diag.Job
	lines := []string{c.describeNextStart(j)}
	if w := j.Paused; w != nil {
		lines = append(lines, joinNonEmpty(": ", w.Actor+" paused it "+c.maintenancePeriodText(w), w.Reason))
	}
	if j.Known != nil {
		lines = append(lines, "its failure was marked as known "+c.describeKnownFailure(j.Known))
	}
	switch {
	case diag.Skip != nil:
		lines = append(lines, c.describeSkip(diag)...)
	case diag.Run != nil:
		lines = append(lines, c.describeRun(diag.Run)...)
		if line := endedCatchUpLine(diag.Run.Run.CatchUpStatus); line != "" {
			lines = append(lines, line)
		}
	case diag.Off != "":
		lines = append(lines, fmt.Sprintf("it is not due on %s: %s", due.from.Format("Mon 2006-01-02"), diag.Off))
	case !due.from.IsZero() && !due.contains(diag.Next):
		lines = append(lines, "it is not due then; next due: "+cmp.Or(c.formatTime(diag.Next), "never"))
	case due.from.After(c.now()):
		lines = append(lines, "that is in the future: it is due at "+c.formatTime(diag.Next))
	case diag.HistoryFrom != 0:
		lines = append(lines, fmt.Sprintf("no record of a start at %s: the job's history begins at %s",
			c.formatTime(diag.Next), c.formatTime(diag.HistoryFrom)))
	case !due.from.IsZero():
		lines = append(lines, fmt.Sprintf("no record of a start at %s: it was not due then, or that was too long ago",
			c.formatTime(api.TimeOf(due.from))), "when it is due: "+commandHint("jobs show", j.Name))
	default:
		lines = append(lines, "the history has no run of it: it has not been due yet, or its runs were deleted")
	}
	if missing := pendingDependenciesLine(j); missing != "" {
		lines = append(lines, "it is waiting for "+missing)
	}
	if diag.Failed != nil {
		lines = append(lines, c.describeOpenFailures(j, diag.Failed)...)
	}
	if diag.Retrying != nil {
		lines = append(append(lines, "an earlier run failed and will be retried:"), c.describeRun(diag.Retrying)...)
	}
	for _, line := range append(lines, c.describePendingStarts(j)...) {
		c.stdout("%s", c.wrapAdvice(printable(line)))
	}
	c.warnAboutMaintenance(ctx, cl, []api.Job{*j})
}

// describeOpenFailures returns lines that name the machines on which j has failed and not succeeded since. The lines
// also describe the run in which it failed there, which is passed in detail.
func (c *cli) describeOpenFailures(j *api.Job, detail *api.RunDetail) []string {
	lines := append([]string{"it has failed on " + joinFirstNames(j.FailsOn) + " and has not succeeded there since:"},
		c.describeRun(detail)...)
	r := &detail.Run
	someRecovered := len(j.FailsOn) < r.Counts["counted"]-r.Counts[saltpeter.OK.String()]
	if last := &lines[len(lines)-1]; someRecovered && strings.HasPrefix(*last, rerunAdvice) {
		command := commandHint("start", j.Name, "-m", strings.Join(j.FailsOn, ","), "--follow")
		*last = joinNonEmpty(" ", "run it again where it still fails: "+command, formatParameters(r.Parameters))
	}
	return lines
}

const rerunAdvice = "run it again on those machines: "

// adviceForSkip returns what the user can do about a skipped start, or "" if there is no advice.
func adviceForSkip(skip *api.JobSkip) string {
	switch skip.Reason {
	case saltpeter.SkipMaintenance.String():
		return "a maintenance was on; see what is still on: spctl maintenance"
	case saltpeter.SkipPaused.String():
		return "the job was paused; resume it with: " + commandHint("jobs resume", skip.Job)
	case saltpeter.SkipOverlap.String():
		return "the previous run was still running; see: " + commandHint("runs", skip.Job)
	case saltpeter.SkipMissed.String():
		return "no node could start it in time (misfire_grace); see: spctl events --topics cluster"
	case saltpeter.SkipNoLauncher.String():
		return "nothing could start it on machines; see: spctl doctor"
	case saltpeter.SkipChanged.String():
		return "the job was changed or removed before the start; see: spctl config history"
	default:
		return ""
	}
}

// skipSummaryLine says when and why a job did not run.
func (c *cli) skipSummaryLine(skip *api.JobSkip) string {
	times := "at " + c.formatTime(skip.Last)
	if skip.Count > 1 {
		times = fmt.Sprintf("%d times from %s to %s", skip.Count, c.formatTime(skip.First), c.formatTime(skip.Last))
	}
	line := "it did not run " + times + ": " + skip.Reason
	if skip.PlannedStart != "" {
		line = "a planned start was skipped " + times + ": " + skip.Reason
	}
	if skip.Detail != "" {
		line += " (" + skip.Detail + ")"
	}
	return line
}

func (c *cli) describeSkip(diag *jobDiagnosis) []string {
	skip := diag.Skip
	if skip.Reason == saltpeter.SkipShadow.String() {
		return []string{
			"it was due at " + c.formatTime(skip.Last) + ", and left to another scheduler (shadow: true)",
			"to see whether that scheduler started it: spctl shadow report",
		}
	}
	lines := []string{c.skipSummaryLine(skip)}
	if p := diag.Planned; p != nil {
		lines = append(lines, "before you start it again, see what was planned: "+commandHint("runs show", p.ID))
	}
	if skip.PlannedStart != "" {
		if diag.Run != nil {
			lines = append(lines, "its last run: "+c.runSummaryLine(&diag.Run.Run))
		}
		return lines // a plain start would have other machines and parameters
	}
	if blocker := diag.Blocker; blocker != nil {
		lines = append(append(lines, "it was blocked by:"), c.describeRun(blocker)...)
		if !blocker.Run.Final() {
			return append(lines, "if it hangs, end it: "+commandHint("kill", blocker.Run.ID))
		}
		return append(lines, "start it now with: "+commandHint("start", skip.Job, "--follow"))
	}
	if diag.Run != nil {
		lines = append(lines, "before that, "+c.runSummaryLine(&diag.Run.Run))
	}
	start := "start it now with: "
	if skip.Reason == saltpeter.SkipMaintenance.String() {
		start = "once maintenance is over, start it with: "
	}
	if advice := adviceForSkip(skip); advice != "" {
		lines = append(lines, advice)
	}
	return append(lines, start+commandHint("start", skip.Job, "--follow"))
}

// isTargetingProblem reports whether a run failed to get any machines, and checking the job's targets might show why.
func isTargetingProblem(r *api.Run) bool {
	if r.EndReason != "" || r.Counts[saltpeter.InMaintenance.String()] > 0 {
		return false
	}
	return r.State == saltpeter.RunNoTargets.String() || r.State == saltpeter.RunLaunchFailed.String()
}

// maxNamesListed is how many names one line of output lists.
const maxNamesListed = 8

// joinFirstNames joins up to maxNamesListed names with commas, and adds "and others" if there are more.
func joinFirstNames(names []string) string {
	text := strings.Join(names[:min(len(names), maxNamesListed)], ", ")
	if len(names) > maxNamesListed {
		text += " and others"
	}
	return text
}

// joinNamesWithRest joins up to limit names with commas, and adds how many were left out, as in "a, b and 3 more". The
// total argument is the full count, which may exceed len(names).
func joinNamesWithRest(names []string, total, limit int) string {
	names = names[:min(len(names), limit)]
	text := strings.Join(names, ", ")
	if more := total - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// runSummaryLine summarizes a run in one line.
func (c *cli) runSummaryLine(r *api.Run) string {
	line := fmt.Sprintf("run %s of %s: %s", r.ID, c.formatTime(r.Claimed), formatRunResult(r))
	if r.Ended != 0 {
		line += " after " + c.formatElapsed(r.Claimed, r.Ended)
	}
	if r.Text != "" {
		line += " (" + r.Text + ")"
	}
	if r.KilledBy != "" && !r.KilledAfterEnd {
		line += "; killed by " + r.KilledBy
	}
	return joinNonEmpty("; ", line, catchUpParentLine(r), c.retryLine(r))
}

// moreLinesSuffix returns text such as " (and 3 more lines)", to follow the one output line shown for a group of
// machines that failed to apply Salt states. The lines that it counts describe other states. It returns "" if there are
// none.
func moreLinesSuffix(group *api.MachineGroup) string {
	if group.MoreLines == 0 {
		return ""
	}
	count := units.FormatCount(group.MoreLines, "more line")
	if group.MoreLinesAtLeast {
		count = "at least " + count
	}
	return " (and " + count + ")"
}

func (c *cli) describeRun(detail *api.RunDetail) []string {
	r := &detail.Run
	lines := []string{c.runSummaryLine(r)}
	failedCount := 0
	hasOutput := false
	silentMachine := ""
	waitedTooLong := r.EndReason == saltpeter.ReasonTooLate.String()
	if detail.WaitsFor != "" {
		lines = append(lines, "it waits for "+detail.WaitsFor)
	}
	for i := range detail.Groups {
		group := &detail.Groups[i]
		if group.State == saltpeter.OK.String() {
			continue
		}
		names := joinNamesWithRest(group.Machines, group.Count, maxNamesListed)
		state := group.State
		if group.State == saltpeter.Failed.String() {
			state += fmt.Sprintf(" with exit code %d", group.Code)
		}
		text := fmt.Sprintf("  %s on %s: %s", state, units.FormatCount(group.Count, "machine"), names)
		lines = append(lines, joinNonEmpty(" — ", text, group.Line)+moreLinesSuffix(group))
		if s, ok := saltpeter.ParseTargetState(group.State); ok && s.Final() && !s.IsSkipped() {
			failedCount += group.Count
			waitedTooLong = waitedTooLong || group.EndReason == saltpeter.ReasonTooLate.String()
			if s != saltpeter.Unreachable && s != saltpeter.NotStarted {
				hasOutput = true
			} else if group.EndReason == "" {
				silentMachine = cmp.Or(silentMachine, group.Machines[0])
			}
		}
	}
	if waitedTooLong {
		lines = append(lines,
			"see what it waited for: spctl resources; "+commandHint("runs", r.Job)+"; or raise start_within")
	} else if isTargetingProblem(r) && detail.Job {
		lines = append(lines,
			"check what the targets match now: spctl config check --online; "+commandHint("jobs targets", r.Job))
	}
	if hasOutput {
		lines = append(lines, "see their output: "+commandHint("logs", r.ID, "--failed"))
	}
	if r.CatchUpStatus != nil && r.CatchUpStatus.RunCount > 0 {
		lines = append(lines, "see the catch-up runs for machines that were back: "+catchUpRunsLine(r.CatchUpStatus))
	} else if silentMachine != "" {
		lines = append(lines, "find out why "+silentMachine+" did not run it: "+commandHint("doctor", silentMachine))
	}
	if r.Retry != nil && r.Retry.Next != "" {
		return append(lines, "see how the retry went: "+commandHint("runs show", r.Retry.Next))
	}
	if failedCount > 0 && detail.Job {
		lines = append(lines, rerunAdvice+commandHint("start", r.Job, "--failed-of", r.ID, "--follow"))
	}
	return lines
}
