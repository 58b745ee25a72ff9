package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

func (c *cli) showJobs(jobs []api.Job) {
	t := &term.Table{
		Header:          []string{"JOB", "GROUP", "SCHEDULE", "LAST", "TOOK", "RESULT", "NEXT", "TARGETS", "COMMAND"},
		WideColumns:     2, // the last two columns appear only with -o wide
		OptionalColumns: []string{"TOOK", "GROUP", "LAST"},
	}
	hasDescriptions := slices.ContainsFunc(jobs, func(j api.Job) bool { return j.Description != "" })
	if hasDescriptions {
		t.Header = append(t.Header, "DESCRIPTION")
		t.WideColumns++
	}

	for i := range jobs {
		j := &jobs[i]
		row := c.jobListRow(j)
		if hasDescriptions {
			firstLine, _, _ := strings.Cut(j.Description, "\n")
			row = append(row, cmp.Or(firstLine, "-"))
		}
		t.AddRow(row...)
	}
	c.printTable(t)
	for i := range jobs {
		c.printWarnings(overdueLines(jobs[i].Name, jobs[i].Problems)...)
	}
}

// hasOlderUnfinishedRun reports whether a run of j is in progress although its newest run has finished.
func hasOlderUnfinishedRun(j *api.Job) bool {
	return j.Active > 0 && j.LastRun != nil && j.LastRun.Final()
}

// jobListRow returns the cells of j's row in the table of spctl jobs, except for the description.
func (c *cli) jobListRow(j *api.Job) []any {
	last := "-"
	elapsed := "-"
	result := term.Colored("-", term.Plain)
	if r := j.LastRun; r != nil {
		last = c.relativeTime(r.Claimed)
		elapsed = c.formatRunDuration(r)
		result = runResultCell(r.WithStartCounts())
	}
	if len(j.Problems) == 0 && hasFailuresFromOlderRuns(j) {
		result = term.Colored(result.Text+", still fails on "+joinFirstNames(j.FailsOn), term.Red)
	}
	if j.FailuresEnded && j.LastRun != nil && j.LastRun.ID == j.DecidingRun.ID {
		result = term.Colored(result.Text+", no longer failing", term.Plain)
	}
	if hasOlderUnfinishedRun(j) {
		result.Text += ", an older run is in progress"
	}
	if j.AwaitsRetry && j.LastRun != nil && !j.LastRun.AwaitsRetry() {
		result.Text += ", an older run waits for its retry"
	}
	for _, p := range j.Problems {
		switch {
		case p.Kind != api.JobProblemFailed:
			result.Text += ", " + p.Kind
		case !isFailedRunOf(j.LastRun, &p) || len(j.FailsElsewhere) > 0:
			result.Text += ", " + p.Text()
		}
		result.Color = term.Red
		if p.Known && j.Known == nil {
			result.Text += " (known)"
		}
	}
	if j.Known != nil { // a user has marked the failure as known
		const maxReasonBytes = 60
		reason := plain.Truncate(j.Known.Remark, maxReasonBytes)
		result = term.Colored(term.JoinNonEmpty(", ", result.Text+" (known)", reason), term.Yellow)
	}

	next := c.nextRunCell(j)
	if startsOnlyAfterOtherJobs(j) && next.Text == j.Schedule.Words {
		next.Text = "when triggered" // the SCHEDULE column already names the other jobs
		if j.HeldBackBy != "" {
			next = term.Colored("held back", term.Yellow)
		}
	}
	return []any{j.Name, j.Group, j.Schedule.Words, last, elapsed, result, next, targetsLine(j), j.Command}
}

// isFailedRunOf reports whether r is the newest run of the given failure, and shows by its state that the job failed.
// r may be nil.
func isFailedRunOf(r *api.Run, failure *api.JobProblem) bool {
	return r != nil && r.ID == failure.Run && r.Final() && r.State != model.RunKilled.String()
}

// hasFailuresFromOlderRuns reports whether the job has an unresolved failure that its newest run doesn't show. A
// failure on a machine stays unresolved until the job succeeds on that machine.
func hasFailuresFromOlderRuns(j *api.Job) bool {
	if len(j.FailsOn) == 0 || j.LastRun == nil || j.DecidingRun == nil {
		return false
	}
	// DecidingRun is the finished run that represents the job's result. It can be older than the newest run.
	resultIsOlder := j.LastRun.ID != j.DecidingRun.ID
	newestWasKilled := j.LastRun.State == model.RunKilled.String()
	failsOnOtherMachines := len(j.FailsElsewhere) > 0 // machines that did not fail in DecidingRun
	return resultIsOlder || newestWasKilled || failsOnOtherMachines
}

// warnAboutMaintenance prints the active maintenance windows that keep any of the given jobs from starting.
func (c *cli) warnAboutMaintenance(jobs ...api.Job) {
	printed := map[api.Window]bool{}
	for i := range jobs {
		if w := jobs[i].Maintenance; w != nil && !printed[*w] {
			printed[*w] = true
			c.printNotices(c.maintenanceLine(w))
		}
	}
}
