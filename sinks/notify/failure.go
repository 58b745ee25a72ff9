package notify

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/failure"
	"github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/units"
)

const (
	// maxNamedMachines is how many failed machines a notification lists by name.
	maxNamedMachines = 5
	// maxListedCauses is how many different failure messages a notification lists for one run.
	maxListedCauses = 3
	// maxCauseReads limits how many failed machines are examined to find a run's most frequent failure messages.
	maxCauseReads = 300
)

// describeFailure fills in a notification about a failed run: the failed machines, and why the first one failed. If
// detailed is true, it adds an excerpt of that machine's output, and the run's most frequent failure messages.
func (c *Composer) describeFailure(change *Change, e *saltpeter.Event, detailed bool) {
	succeeded, total := e.OK, e.Counted
	change.Machines = total
	change.Failed = total - succeeded
	change.Command = plain.SpctlCommand("why", e.Job)
	change.Retries = c.Runs.Retries(e.Ref.Run)
	limit := max(change.Failed, 1)
	failures := c.Runs.Wrong(e.Ref.Run, limit) // the failed targets

	// Machines that were canceled before they started are only counted, unless no other machine failed.
	wasCanceled := func(t saltpeter.Target) bool { return failure.WasCanceledBeforeStart(&t) }
	isOtherFailure := func(t saltpeter.Target) bool { return !wasCanceled(t) }
	if slices.ContainsFunc(failures, isOtherFailure) {
		count := len(failures)
		failures = slices.DeleteFunc(failures, wasCanceled)
		change.NotStarted = count - len(failures)
	}

	for i := range failures[:min(len(failures), maxNamedMachines)] {
		change.FailedOn = append(change.FailedOn, failures[i].Machine)
	}
	change.Title = change.failureTitle()
	if failuresInARow := e.Code; failuresInARow > 1 {
		change.Title += fmt.Sprintf(" (%d times in a row)", failuresInARow)
	}

	if len(failures) == 0 {
		return
	}
	change.Reason = failureReason(&failures[0])
	if detailed {
		change.Output = c.outputExcerpt(&failures[0])
		change.Messages = c.listCauses(failures)
	}
}

// failureTitle returns a title such as "backup failed on 2 of 10 machines: db1, db2".
func (c *Change) failureTitle() string {
	failed := c.Failed - c.NotStarted
	names := strings.Join(c.FailedOn, ", ")
	unnamed := failed - len(c.FailedOn)
	if names != "" && unnamed > 0 {
		names += fmt.Sprintf(" and %d more", unnamed)
	}

	switch {
	case failed == 0:
		return c.Job + " failed"
	case c.NotStarted > 0:
		return fmt.Sprintf("%s failed on %s and was stopped; %s not started",
			c.Job, names, units.FormatCount(c.NotStarted, "machine"))
	case c.Machines == 1 && names != "":
		return c.Job + " failed on " + names
	}
	title := fmt.Sprintf("%s failed on %d of %s", c.Job, failed, units.FormatCount(c.Machines, "machine"))
	if names != "" {
		title += ": " + names
	}
	return title
}

// listCauses returns the most frequent failure messages of a run, one per line. Each line starts with the machine that
// reported the message, or with the number of machines if there are several.
func (c *Composer) listCauses(failures []saltpeter.Target) (lines []string) {
	var tally failure.CauseCounter
	for i := range failures[:min(len(failures), maxCauseReads)] {
		t := &failures[i]
		tally.Add(t.Machine, t.State.String(), t.Code, failure.MessageForTarget(t, c.readOutputTail(t)))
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

// readOutputTail returns the whole lines at the end of t's output, or "" if they can't be read immediately.
func (c *Composer) readOutputTail(t *saltpeter.Target) string {
	outputBytes := t.Stored
	if outputBytes == 0 {
		return ""
	}
	tail := make([]byte, min(outputBytes, failure.TailBytes))
	n, _ := c.Outputs.Output(t.Ref, int64(outputBytes)-int64(len(tail)), tail) //nolint:gosec // a size of output
	return failure.TrimPartialFirstLine(tail[:n], outputBytes)
}

// failureReason returns a one-line description of how a target failed.
func failureReason(t *saltpeter.Target) string {
	text := t.Machine + ": " + t.State.String()
	if t.State == saltpeter.Failed {
		text = fmt.Sprintf("%s: ended with code %d", t.Machine, t.Code)
	}
	if t.Text != "" {
		text += ", " + plain.SingleLine(t.Text, maxLineBytes)
	}
	return text
}
