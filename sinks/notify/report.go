package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/units"
)

// An event about a job's alert carries a saltpeter.ProblemReport: what is wrong now, and what has ended since the last
// report. This file puts that into words.

// describeReport adds what a report says beyond the problem itself to the change.
func (c *Change) describeReport(e *saltpeter.Event) {
	report := e.Report
	c.alertGroup = report.AlertGroup
	c.Update = report.Update
	c.Unsteady = report.Unsteady
	c.Reminder = report.Reminder
	c.Known = report.Problem.Known
	for _, machine := range report.Ended[:min(len(report.Ended), maxNamedMachines)] {
		c.EndedOn = append(c.EndedOn, machine.Name)
	}

	switch {
	case report.Reminder:
		since := units.FormatRoundedDuration(time.Duration(e.Millis-e.Since) * time.Millisecond)
		c.Title = fmt.Sprintf("Open for %s: %s", since, c.Title)
	case report.Unsteady && report.Problem.Kind == "":
		c.Title = e.Job + " is unsteady, and ok at the moment"
	case report.Unsteady:
		c.Title = e.Job + " is unsteady: it" + strings.TrimPrefix(c.Title, e.Job)
	case report.Problem.Kind == "" && !c.Over:
		c.Title = e.Job + " has no problem at the moment"
	}

	lines := []string{c.Reason}
	if !c.isJobRemoval() {
		lines = append(lines, describeEndedProblems(report, c.Over)...)
	}
	if report.Unsteady {
		lines = append(lines, "Only summaries follow, until the job has not changed for an hour.")
	}
	if report.Settled && !c.isJobRemoval() {
		lines = append(lines, "The job has not changed for an hour, so each change is reported again.")
	}
	c.Reason = strings.Join(slices.DeleteFunc(lines, func(line string) bool { return line == "" }), "\n")
}

// problemEndTexts holds the sentence that introduces the machines on which a problem has ended, for each reason.
var problemEndTexts = []struct {
	end  saltpeter.ProblemEnd
	text string
}{
	{saltpeter.ProblemFixed, "Ok again on"},
	{saltpeter.ProblemTolerated, "Not ok, but tolerated by the last run:"},
	{saltpeter.ProblemNotTargeted, "No longer among the job's targets:"},
	{saltpeter.ProblemInMaintenance, "Left out for maintenance:"},
}

// describeEndedProblems returns lines that say on which machines the job no longer fails, and why. isRecovery omits the
// successes if there are no other reasons, because the title has said it all.
func describeEndedProblems(report *saltpeter.ProblemReport, isRecovery bool) (lines []string) {
	isOtherReason := func(m saltpeter.ProblemMachine) bool { return m.End != saltpeter.ProblemFixed }
	if isRecovery && !slices.ContainsFunc(report.Ended, isOtherReason) {
		return nil
	}
	for _, reason := range problemEndTexts {
		var names []string
		for _, machine := range report.Ended {
			if machine.End == reason.end {
				names = append(names, machine.Name)
			}
		}
		if len(names) > 0 {
			lines = append(lines, reason.text+" "+strings.Join(names, ", "))
		}
	}
	if more := report.EndedCount - len(report.Ended); more > 0 {
		lines = append(lines, "It also no longer fails on "+units.FormatCount(more, "other machine"))
	}
	return lines
}

// reportedFailures returns the targets of the machines that a report names, in its order. A target whose run has left
// the history has only the machine's name, state and exit code.
func (c *Composer) reportedFailures(job string, problem *saltpeter.JobProblem) []saltpeter.Target {
	targets := make([]saltpeter.Target, len(problem.Machines))
	for i, machine := range problem.Machines {
		targets[i] = saltpeter.Target{Machine: machine.Name, State: machine.State, Code: machine.Code}
		if c.Target == nil {
			continue
		}
		if stored, ok := c.Target(job, machine.Ref); ok && stored.Machine == machine.Name {
			targets[i] = stored
		}
	}
	return targets
}

// describeNewFailures returns a line that names the new failures, or "" if all or none of the failures are new.
func describeNewFailures(problem *saltpeter.JobProblem) string {
	if problem.New == 0 || problem.New == problem.Count || problem.Canceled > 0 {
		return ""
	}
	return "New on " + joinMachineNames(problem.Machines[:min(problem.New, len(problem.Machines))], problem.New)
}

// joinMachineNames returns a list such as "a, b and 3 more". count is the number of all machines.
func joinMachineNames(machines []saltpeter.ProblemMachine, count int) string {
	var names []string
	for _, machine := range machines {
		names = append(names, machine.Name)
	}
	return units.JoinNames(names, count, maxNamedMachines)
}

// fillFromBlockedStartsEvent describes starts that are skipped behind a run that doesn't end.
func (c *Change) fillFromBlockedStartsEvent(e *saltpeter.Event) {
	problem := &e.Report.Problem
	where := ""
	if problem.Count > 0 {
		where = " on " + joinMachineNames(problem.Machines, problem.Count)
	}
	state := "is still running"
	if problem.Count > 0 && problem.Machines[0].State == saltpeter.Lost {
		state = "is lost and may still be running"
	}

	c.Title = fmt.Sprintf("%s is blocked: %s %s%s", e.Job, e.Run, state, where)
	c.Reason = fmt.Sprintf("Its starts have been skipped since %s, wholly or on some machines. To release the job: %s",
		formatTimeOfDay(cmp.Or(problem.DueMillis, e.Millis)/1000), plain.SpctlCommand("kill", e.Run))
	c.Command = plain.SpctlCommand("why", e.Job)
}
