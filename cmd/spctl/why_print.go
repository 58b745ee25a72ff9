package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// printDiagnosis prints the result of "spctl why" as text. due is the time given with --at, if any.
func (c *cli) printDiagnosis(ctx context.Context, cl *client.Client, diag *jobDiagnosis, due timeRange) {
	j := &diag.Job

	// Describe the job's schedule and current state.
	lines := []string{c.describeNextStart(j)}
	if line := describeMachineMaintenance(j); line != "" {
		lines = append(lines, line+"; see: spctl maintenance")
	}
	if w := j.Paused; w != nil && (w.Active || w.Planned) {
		lines = append(lines, term.JoinNonEmpty(": ", w.Actor+" paused it "+c.maintenancePeriodText(w), w.Reason))
	}
	if j.Known != nil {
		lines = append(lines, "its failure was marked as known "+c.describeKnownFailure(j.Known))
	}
	lines = append(lines, overdueLines("it", j.Problems)...)

	// Describe the start that the user asked about.
	switch {
	case diag.Skip != nil:
		lines = append(lines, c.describeSkip(diag)...)
	case diag.Run != nil:
		lines = append(lines, c.describeRun(diag.Run)...)
		if line := catchUpEndReasonLine(diag.Run.Run.CatchUpStatus); line != "" {
			lines = append(lines, line)
		}
	case !due.isZero():
		lines = append(lines, c.describeMissingStart(diag, due)...)
	default:
		lines = append(lines, "the history has no run of it: it has not been due yet, or its runs were deleted")
	}

	// Describe what else affects the job: the jobs that it waits for, earlier failures and pending starts.
	if missing := pendingDependenciesLine(j); missing != "" {
		lines = append(lines, "it is waiting for "+missing)
	}
	if due.isZero() {
		lines = append(lines, describeBlockedPredecessors(ctx, cl, j)...)
	}
	lines = append(lines, c.describeOpenFailures(diag)...)
	if diag.Retrying != nil {
		lines = append(lines, "an earlier run failed and will be retried:")
		lines = append(lines, c.describeRun(diag.Retrying)...)
	}
	if due.isZero() && hasOlderUnfinishedRun(j) {
		list := commandHint("runs", j.Name, "--state", "unfinished")
		lines = append(lines, "an older run is still in progress; see: "+list)
	}
	if len(j.HoldsBack) > 0 {
		lines = append(lines, heldBackLine(j))
	}
	lines = append(lines, c.describePendingStarts(j)...)
	if change := c.describeLastChange(j); change != "" {
		lines = append(lines, "it was "+change)
	}
	advice := chooseNextStep(ctx, cl, diag)
	lines = append(lines, advice...)
	warning := j.Chain.RebootWarning()
	if warning != "" && strings.Contains(strings.Join(advice, " "), "spctl start ") {
		lines = append(lines, warning)
	}

	c.printLinesWithJobWarnings(ctx, cl, diag, lines)
}

// printLinesWithJobWarnings prints the lines of a diagnosis, followed by the warnings about its job.
func (c *cli) printLinesWithJobWarnings(ctx context.Context, cl *client.Client, diag *jobDiagnosis, lines []string) {
	for _, line := range lines {
		c.stdout("%s\n", term.Printable(line))
	}
	j := &diag.Job
	c.warnAboutInvalidConfig(ctx, cl, j.Name)
	c.warn(describeJobWarnings(ctx, cl, j.Name)...)
	c.warnAboutOutdatedRuns(ctx, j.Name, diag.Run, diag.Blocker)
	c.warnAboutMaintenance(*j)
}

func (c *cli) describeNextStart(j *api.Job) string {
	hasSchedule := j.Schedule.Words != cronexpr.Never
	switch {
	case hasSchedule && startsOnlyAfterOtherJobs(j): // there is no next time to show
		return j.Name + " runs " + j.Schedule.Words
	case hasSchedule && j.NeverDue && j.NextPlanned == 0:
		return j.Name + " is never due again, because its schedule has ended: " + j.Schedule.Words
	case hasSchedule:
		return fmt.Sprintf("%s is due %s; next: %s", j.Name, j.Schedule.Words, c.nextRunCell(j).Text)
	case j.After != "":
		return j.Name + " runs after " + j.After + " succeeds"
	case j.AfterFailure != "":
		return j.Name + " runs after " + j.AfterFailure + " fails"
	}
	return j.Name + " runs only manually"
}

// describeOpenFailures returns lines of text about the machines where an earlier failure of the job is still
// unresolved. It returns nil if there are no such machines, or if the report on diag.Run already covers them.
func (c *cli) describeOpenFailures(diag *jobDiagnosis) (lines []string) {
	j := &diag.Job
	spansSeveralRuns := len(j.FailsElsewhere) > 0 // the job is failing on machines that did not fail in j.LastEnd
	failure := findFailure(j.Problems)
	switch {
	case j.FailuresEnded:
		return []string{"it is no longer failing"}
	case diag.Failed != nil && len(j.FailsOn) == 0:
		return append([]string{"it has failed as a whole:"}, c.describeRun(diag.Failed)...)
	case diag.Failed != nil && diag.Run != nil && !diag.Run.Run.Final(): // failures end only when that run does
		lines = []string{"until that run ends, it counts as failing on " + joinFirstNames(j.FailsOn) + ":"}
		lines = append(lines, c.describeRun(diag.Failed)...)
	case diag.Failed != nil: // an earlier run than diag.Run has the open failures
		lines = []string{"it has not succeeded on " + joinFirstNames(j.FailsOn) + " since it failed:"}
		lines = append(lines, c.describeRun(diag.Failed)...)
	case failure != nil && !isFailedRunOf(diag.describedRun(), failure):
		return []string{problemLine("it", *failure)}
	case spansSeveralRuns:
		lines = []string{"counting earlier runs, it is failing on " + joinFirstNames(j.FailsOn)}
	}
	if spansSeveralRuns {
		lines = append(lines, "see the earlier failures: "+commandHint("runs", j.Name, "--state", "failed"))
	}
	return lines
}

// describeSkip returns lines that explain the skipped start in diag.Skip.
func (c *cli) describeSkip(diag *jobDiagnosis) []string {
	skip := diag.Skip
	if skip.Reason == model.SkipShadow.String() {
		return []string{"it was due at " + c.formatTime(skip.Last) + ", and left to another scheduler (shadow: true)"}
	}

	shown := *skip
	isByCurrentPause := skip.Reason == model.SkipPaused.String() && isPaused(&diag.Job) &&
		diag.Job.Paused.From <= skip.First
	if c.stdoutTTY && isByCurrentPause { // an earlier line has described the pause
		shown.Detail = ""
	}
	lines := []string{c.skipSummaryLine(&shown)}
	switch {
	case skip.PlannedStart != "": // a "spctl start --at" request was skipped
		if diag.Run != nil {
			lines = append(lines, "its last run: "+c.runSummaryLine(&diag.Run.Run))
		}
		return lines
	case diag.Blocker != nil:
		return append(append(lines, "it was blocked by:"), c.describeRun(diag.Blocker)...)
	case diag.Run != nil:
		lines = append(lines, "before that, "+c.runSummaryLine(&diag.Run.Run))
	}
	if cause := describeSkipCause(&diag.Job, skip); cause != "" {
		lines = append(lines, cause)
	}
	return lines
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

// describeSkipCause says why a start was skipped and where to look for more. It may return "".
func describeSkipCause(j *api.Job, skip *api.JobSkip) string {
	switch skip.Reason {
	case model.SkipMaintenance.String():
		return "a maintenance was on; see what is still on: spctl maintenance"
	case model.SkipPaused.String():
		if !isPaused(j) {
			return "the job was paused; the pause has ended"
		}
		return ""
	case model.SkipOverlap.String():
		return "the previous run was still running; see: " + commandHint("runs", skip.Job)
	case model.SkipMissed.String():
		return "no node could start it in time (misfire_grace); see: spctl events --topics cluster"
	case model.SkipNoLauncher.String():
		return "nothing could start it on machines; see: spctl doctor"
	case model.SkipOverload.String():
		return "the cluster had too much work to start its earlier runs; see: spctl cluster health"
	case model.SkipRecovered.String():
		return "the cluster was recovered, and has no record of that start; check the machines before you repeat it"
	case model.SkipChanged.String():
		return "the job was changed or removed before the start; see: spctl config history"
	default:
		return ""
	}
}
