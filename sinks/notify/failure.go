package notify

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	// maxNamedMachines is how many failed machines a notification lists by name.
	maxNamedMachines = 5
	// maxListedCauses is how many different failure messages a notification lists for one run.
	maxListedCauses = 3
	// maxCauseReads limits how many failed machines are examined to find a run's most frequent failure messages.
	maxCauseReads = 300
)

// describeFailure fills in a notification about a failing job: the failed machines, and why the first one failed. If
// detailed is true, it adds an excerpt of that machine's output, and the most frequent failure messages.
func (c *Composer) describeFailure(change *Change, e *model.Event, detailed bool) {
	succeeded, total := e.OKCount, e.Counted
	change.Machines = total
	change.Failed = total - succeeded
	change.DetailsCommand = plain.SpctlCommand("why", e.Job)
	change.Retries = c.Runs.Retries(e.Ref.Run)

	var failures []model.Target
	if e.Report != nil {
		change.Failed = e.Report.Problem.MachineCount
		failures = c.reportedFailures(e.Job, &e.Report.Problem)
	} else {
		failures = c.Runs.FailedTargets(e.Ref.Run, max(change.Failed, 1))
	}

	// Machines that were canceled before they started are only counted, unless no other machine failed.
	wasCanceled := func(t model.Target) bool { return failure.WasCanceledBeforeStart(&t) }
	isOtherFailure := func(t model.Target) bool { return !wasCanceled(t) }
	if slices.ContainsFunc(failures, isOtherFailure) {
		count := len(failures)
		failures = slices.DeleteFunc(failures, wasCanceled)
		change.NotStarted = count - len(failures)
		if e.Report != nil { // it lists only the first machines
			change.NotStarted = e.Report.Problem.CanceledCount
		}
	}

	for i := range failures[:min(len(failures), maxNamedMachines)] {
		change.FailedOn = append(change.FailedOn, failures[i].Machine)
	}
	change.Title = change.failureTitle(e.Report != nil && e.Report.HasOnlyEnded)
	if e.FailureStreak() > 1 {
		change.Title += fmt.Sprintf(" (%d times in a row)", e.FailureStreak())
	}

	if len(failures) == 0 {
		return
	}
	if launchFailed := failures[0].Ref.Run == 0 && change.Reason != ""; !launchFailed {
		change.Reason = failureReason(&failures[0])
	}
	if e.Report != nil {
		change.Reason = strings.TrimSpace(change.Reason + "\n" + describeNewFailures(&e.Report.Problem))
	}
	if detailed {
		change.Output = c.outputExcerpt(&failures[0])
		change.Messages = c.listCauses(c.addUnnamedFailures(failures, e, change.Failed-change.NotStarted))
	}
}

// addUnnamedFailures extends the failures that a report names to count, with those of the event's run.
func (c *Composer) addUnnamedFailures(named []model.Target, e *model.Event, count int) []model.Target {
	if e.Report == nil || len(named) >= count {
		return named
	}
	others := slices.DeleteFunc(c.Runs.FailedTargets(e.Ref.Run, min(count, maxCauseReads+1)),
		func(t model.Target) bool {
			isNamed := slices.ContainsFunc(named, func(n model.Target) bool { return n.Machine == t.Machine })
			return isNamed || failure.WasCanceledBeforeStart(&t)
		})
	return append(named, others...)
}

// failureTitle returns a title such as "backup failed on 2 of 10 machines: db1, db2". isUpdate says that the failures
// are not new.
func (c *Change) failureTitle(isUpdate bool) string {
	subject := c.Job + " failed"
	if isUpdate {
		subject = c.Job + " still fails"
	}
	failed := c.Failed - c.NotStarted
	names := units.JoinNames(c.FailedOn, failed, maxNamedMachines)

	switch {
	case failed == 0:
		return subject
	case c.NotStarted > 0:
		return fmt.Sprintf("%s on %s and was stopped; %s not started",
			subject, names, units.FormatCount(c.NotStarted, "machine"))
	case c.Machines <= 1 && failed == 1 && names != "":
		return subject + " on " + names
	}
	title := fmt.Sprintf("%s on %d of %s", subject, failed, units.FormatCount(c.Machines, "machine"))
	if c.Machines == 0 { // the failures are from several runs
		title = subject + " on " + units.FormatCount(failed, "machine")
	}
	if names != "" {
		title += ": " + names
	}
	return title
}

// listCauses returns the most frequent failure messages of a run, one per line. Each line starts with the machine that
// reported the message, or with the number of machines if there are several.
func (c *Composer) listCauses(failures []model.Target) (lines []string) {
	var tally failure.CauseCounter
	usual := c.readUsualLines(failures[0].Ref.Run)
	for i := range failures[:min(len(failures), maxCauseReads)] {
		t := &failures[i]
		read := func(maxBytes uint64) string { return c.readOutputTail(t, maxBytes) }
		message := failure.MessageForTarget(t, read(failure.TailBytes), read, usual)
		tally.Add(t.Machine, t.State.String(), t.Code, message)
	}

	// Skip the failures that have no message.
	causes := slices.DeleteFunc(tally.Causes(), func(cause *failure.Cause) bool { return cause.Key == "" })
	for _, cause := range causes[:min(len(causes), maxListedCauses)] {
		lines = append(lines, cause.DescribeMachines()+": "+cause.Text())
	}
	if more := len(causes) - len(lines); more > 0 {
		lines = append(lines, "and "+units.FormatCount(more, "other message"))
	}
	if len(failures) > maxCauseReads && len(lines) > 0 {
		lines = append(lines, fmt.Sprintf("(of the first %d machines)", maxCauseReads))
	}
	return lines
}

// readUsualLines returns what the job of a run printed when it last succeeded before that run.
func (c *Composer) readUsualLines(run uint64) failure.UsualLines {
	if c.LastSuccess == nil {
		return nil
	}
	success, ok := c.LastSuccess(run)
	if !ok {
		return nil
	}
	return failure.ParseUsualLines(c.readOutputTail(&success, failure.MaxSearchedBytes), success.Machine)
}

// readOutputTail returns the whole lines at the end of t's output, or "" if they can't be read immediately.
func (c *Composer) readOutputTail(t *model.Target, maxBytes uint64) string {
	outputBytes := t.StoredBytes
	if outputBytes == 0 {
		return ""
	}
	tail := make([]byte, min(outputBytes, maxBytes))
	n, _ := c.Outputs.ReadOutput(t.Ref, int64(outputBytes)-int64(len(tail)), tail) //nolint:gosec // a size of output
	return failure.TrimPartialFirstLine(tail[:n], outputBytes)
}

// failureReason returns a one-line description of how a target failed.
func failureReason(t *model.Target) string {
	if t.EndReason.IsRebootFailure() {
		return t.Machine + ": " + plain.SingleLine(t.Text, maxLineBytes)
	}
	text := t.Machine + ": " + t.State.String()
	if t.State == model.Failed {
		text = fmt.Sprintf("%s: ended with code %d", t.Machine, t.Code)
	}
	if t.Text != "" {
		text += ", " + plain.SingleLine(t.Text, maxLineBytes)
	}
	return text
}
