package notify

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// An event about a job's alert carries a model.ProblemReport: what is wrong now, and what has ended since the last
// report. This file puts that into words.

// describeReport adds what a report says beyond the problem itself to the change.
func (c *Change) describeReport(e *model.Event) {
	report := e.Report
	c.report = report
	if c.Resolved && e.Millis == e.SinceMillis {
		c.endedAtOnce = time.UnixMilli(e.Millis)
	}
	isSuspension := func(m model.ProblemMachine) bool { return m.End == model.ProblemSuspended }
	maySuspend := slices.ContainsFunc(report.Ended, isSuspension) || report.EndedCount > len(report.Ended)
	c.EndedByMaintenance = c.Resolved && report.Suspended.MachineCount > 0 && maySuspend
	c.IsUpdate = report.HasOnlyEnded
	c.Unsteady = report.Unsteady
	c.Reminder = report.Reminder
	c.Known = report.Problem.Known
	for _, machine := range report.Ended[:min(len(report.Ended), maxNamedMachines)] {
		c.RecoveredOn = append(c.RecoveredOn, machine.Name)
	}

	var others []string
	for i := range report.Others {
		others = append(others, describeOtherProblem(&report.Others[i]))
	}

	switch {
	case c.EndedByMaintenance:
		c.Title = e.Job + ": the failure" + onMachines(&report.Suspended) + " is suspended until the maintenance ends"
	case c.Resolved && report.Suspended.MachineCount > 0:
		c.Title = e.Job + " is ok again, but its failure" + onMachines(&report.Suspended) + " stays suspended"
	case report.Reminder:
		since := units.FormatRoundedDuration(max(time.Duration(e.Millis-e.SinceMillis)*time.Millisecond, time.Second))
		c.Title = fmt.Sprintf("Open for %s: %s", since, strings.Join(slices.Insert(others, 0, c.Title), ", and "))
		others = nil
	case report.Unsteady && report.Problem.Kind == "":
		c.Title = e.Job + " is unsteady, and ok at the moment"
	case report.Unsteady:
		c.Title = e.Job + " is unsteady: it" + strings.TrimPrefix(c.Title, e.Job)
	case report.Problem.Kind == "" && !c.Resolved:
		c.Title = e.Job + " has no problem at the moment"
	}

	lines := []string{c.Reason}
	if len(others) > 0 {
		lines = append(lines, "Besides, the job "+strings.Join(others, ", and "))
	}
	if !c.isJobRemoval() {
		lines = append(lines, describeEndedProblems(report, c.Resolved)...)
	}
	if report.JobRemoved && !c.Resolved {
		lines = append(lines, "The job was removed or renamed, so no retry or recovery follows.")
	}
	if report.Unsteady {
		lines = append(lines, "Only summaries follow, until the job has not changed for an hour.")
	}
	if report.Settled && !c.isJobRemoval() && !report.JobRemoved {
		lines = append(lines, "The job has not changed for an hour, so each change is reported again.")
	}
	c.Reason = strings.Join(slices.DeleteFunc(lines, func(line string) bool { return line == "" }), "\n")
}

// problemEndTexts holds the sentence that introduces the machines on which a problem has ended, for each reason.
var problemEndTexts = []struct {
	end  model.ProblemEnd
	text string
}{
	{model.ProblemFixed, "Ok again on"},
	{model.ProblemTolerated, "Not ok, but tolerated by the last run:"},
	{model.ProblemNotTargeted, "No longer among the job's targets:"},
	{model.ProblemInMaintenance, "Left out for maintenance:"},
	{model.ProblemSuspended, "Not repaired, but suspended for maintenance:"},
}

// describeEndedProblems returns lines that say on which machines the job no longer fails, and why. isRecovery omits the
// successes if there are no other reasons, because the title has said it all.
func describeEndedProblems(report *model.ProblemReport, isRecovery bool) (lines []string) {
	isOtherReason := func(m model.ProblemMachine) bool { return m.End != model.ProblemFixed }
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
func (c *Composer) reportedFailures(job string, problem *model.JobProblem) []model.Target {
	targets := make([]model.Target, len(problem.Machines))
	for i, machine := range problem.Machines {
		targets[i] = model.Target{Machine: machine.Name, State: machine.State, Code: machine.Code}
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
func describeNewFailures(problem *model.JobProblem) string {
	if problem.UnreportedCount == 0 || problem.UnreportedCount == problem.MachineCount || problem.CanceledCount > 0 {
		return ""
	}
	return "New on " + joinMachineNames(problem.Machines[:min(problem.UnreportedCount, len(problem.Machines))],
		problem.UnreportedCount)
}

// joinMachineNames returns a list such as "a, b and 3 more". count is the number of all machines.
func joinMachineNames(machines []model.ProblemMachine, count int) string {
	var names []string
	for _, machine := range machines {
		names = append(names, machine.Name)
	}
	return units.JoinNames(names, count, maxNamedMachines)
}

// onMachines returns a phrase such as " on db1, db2", or "" if the problem concerns the job as a whole.
func onMachines(problem *model.JobProblem) string {
	if problem.MachineCount == 0 {
		return ""
	}
	return " on " + joinMachineNames(problem.Machines, problem.MachineCount)
}

// describeOtherProblem returns words that follow the job's name, such as "fails on db1".
func describeOtherProblem(problem *model.JobProblem) string {
	switch {
	case problem.Blocked:
		return "has been blocked by " + problem.Run + onMachines(problem)
	case problem.Kind == model.AlertMissed:
		return "has missed a start"
	case problem.Kind == model.AlertLate:
		return "did not finish " + problem.Run + " in time"
	default:
		return "fails" + onMachines(problem)
	}
}

// describeBlock describes a run that hangs, or that blocks starts because its machine is lost.
func (c *Composer) describeBlock(change *Change, e *model.Event) {
	problem := &e.Report.Problem
	targets := c.reportedFailures(e.Job, problem)
	mayBeRunning := func(t model.Target) bool { return !t.State.Final() || t.State == model.Lost }
	change.DetailsCommand = plain.SpctlCommand("why", e.Job)
	if problem.MachineCount > 0 && problem.MachineCount == len(targets) && !slices.ContainsFunc(targets, mayBeRunning) {
		change.Title = fmt.Sprintf("%s was blocked by %s%s", e.Job, e.Run, onMachines(problem))
		change.Reason = "The command has ended there since."
		return
	}

	state := "is still running"
	if problem.MachineCount > 0 && problem.Machines[0].State == model.Lost {
		state = "is lost and may still be running"
	}
	verb, reason := "hangs", "It has no timeout, and has lasted over a day."
	if problem.DueMillis != 0 {
		verb = "is blocked"
		reason = fmt.Sprintf("Its starts have been skipped since %s, wholly or on some machines.",
			formatTimeOfDay(problem.DueMillis/1000))
	}
	change.Title = fmt.Sprintf("%s %s: %s %s%s", e.Job, verb, e.Run, state, onMachines(problem))
	change.Reason = reason + " To release the job: " + plain.SpctlCommand("kill", e.Run)
}

// describeUnfinishedRun returns a line about the rest of the run that an alert names, or "" if the run has ended. A
// failure names the machines that haven't finished, and any other alert the failures so far.
func (c *Composer) describeUnfinishedRun(e *model.Event) string {
	if e.Run == "" || c.Targets == nil {
		return ""
	}
	var failed, unfinished []string
	c.Targets(e.Run, 0, func(t model.Target) bool {
		if !t.State.Final() {
			unfinished = append(unfinished, t.Machine)
		} else if t.State.IsUnsuccessful() {
			failed = append(failed, t.Machine)
		}
		return true
	})
	switch {
	case len(unfinished) == 0 || len(failed) == 0:
		return ""
	case e.State == string(model.AlertFailed):
		return "The run has not finished on " + units.JoinNames(unfinished, len(unfinished), maxNamedMachines)
	default:
		return "So far, the run has failed on " + units.JoinNames(failed, len(failed), maxNamedMachines)
	}
}
