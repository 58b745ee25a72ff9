package notify

import (
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// Message is one notification on a channel. Its JSON form is the default body of a webhook (see docs/channels.md).
type Message struct {
	ID             string   `json:"id"`
	Cluster        string   `json:"cluster"`
	State          string   `json:"state"` // "problem", or "ok" if there are only resolved alerts and output
	Title          string   `json:"title"`
	Text           string   `json:"text"`
	Link           string   `json:"link,omitempty"`
	Changes        []Change `json:"changes"`
	OmittedChanges int      `json:"left_out,omitempty"` // number of changes omitted to shorten the message

	// shortened is true if the message was shortened after a rejection. An email then uses Text as it is, instead of
	// rendering Changes at full length.
	shortened bool
	// firstEvent is the sequence number of the oldest event that the message reports, or 0.
	firstEvent uint64
}

// Change is one item of a Message. It describes an alert that was raised or resolved, the output of a run, or a planned
// start that was dropped.
type Change struct {
	ID    string          `json:"id"` // stays the same if the change is sent again
	Time  string          `json:"time"`
	Since string          `json:"since,omitempty"` // when the alert began
	Kind  model.AlertKind `json:"kind"`
	// Resolved is true if the alert was resolved, and false for all other changes.
	Resolved bool     `json:"over"`
	Title    string   `json:"title"`
	Job      string   `json:"job,omitempty"`
	Group    string   `json:"group,omitempty"`
	Run      string   `json:"run,omitempty"`
	Subject  string   `json:"name,omitempty"`     // the alert's subject, if that is not a job
	Retries  int      `json:"retries,omitempty"`  // retries before the run finally failed
	Machines int      `json:"machines,omitempty"` // machines that count toward the run's result, or that have output
	Failed   int      `json:"failed,omitempty"`   // how many of those machines failed
	FailedOn []string `json:"failed_on,omitempty"`
	// NotStarted is how many of the failed machines never started, because the run was stopped.
	NotStarted int `json:"not_started,omitempty"`
	// Messages lists the most frequent failure messages. Each starts with its machine, or the number of machines.
	Messages       []string `json:"messages,omitempty"`
	Reason         string   `json:"reason,omitempty"`
	Output         string   `json:"output,omitempty"` // command output; for a failure, only the first and last lines
	Link           string   `json:"link,omitempty"`
	DetailsCommand string   `json:"command,omitempty"` // spctl command that shows more details
	// Description is the job's description.
	Description string `json:"description,omitempty"`
	// PlannedStartID and PlannedTime are the ID and the time of a planned start that was dropped.
	PlannedStartID string `json:"start,omitempty"`
	PlannedTime    string `json:"planned,omitempty"`
	// RecoveredOn lists the first machines on which the job has stopped failing since the last message.
	RecoveredOn []string `json:"ended_on,omitempty"`
	// IsUpdate is true if the change reports no new problem, but the job still has some.
	IsUpdate bool `json:"update,omitempty"`
	Unsteady bool `json:"unsteady,omitempty"` // the job is reported in summaries
	Reminder bool `json:"reminder,omitempty"` // the change repeats an open alert
	Known    bool `json:"known,omitempty"`    // a user has marked the problem as known
	// EndedByMaintenance is true if the alert has ended although the job still fails on machines under maintenance.
	EndedByMaintenance bool `json:"suspended,omitempty"`

	report *model.ProblemReport // nil unless the change is about a job's alert
	// endedAtOnce is the time of an alert that has ended in the report that began it, or else zero.
	endedAtOnce time.Time
	runOutput   *runOutput // the data from which Output was rendered; set only if Kind is kindOutput
}

// timeLayout is the format of a date and time in the text of a message.
const timeLayout = "2006-01-02 15:04 UTC"

const (
	// maxChatTextBytes limits the length of Message.Text. Chat services accept up to 3,000 characters.
	maxChatTextBytes = 2900
	// maxMailTextBytes limits the body of an email.
	maxMailTextBytes = 100 << 10
)

// formatChanges renders alert changes as text of at most maxBytes. As space runs out, it switches from full details to
// titles only, and finally to a count of the remaining changes.
func formatChanges(changes []Change, maxBytes int) string {
	maxDetailBytes := maxBytes * 2 / 3 // the last third is for titles only
	maxListBytes := maxBytes - len("and 10000 more\n")

	var b strings.Builder
	for i := range changes {
		remaining := len(changes) - i
		part := formatChangeToFit(changes[i], maxDetailBytes-b.Len(), remaining)
		if b.Len()+len(part) > maxListBytes {
			fmt.Fprintf(&b, "and %d more\n", remaining)
			break
		}
		b.WriteString(part)
	}
	return strings.TrimSpace(b.String())
}

// formatChangeToFit renders a change with as much detail as fits in the available bytes. It always includes the title,
// even if the title is too long. The count argument is how many changes must share those bytes, including this one.
func formatChangeToFit(c Change, available, count int) string {
	// Shorten a run's output to its fair share. Drop the job's description if it leaves too little room for output.
	if c.runOutput != nil && c.Output != "" {
		share := fairShareOfBytes(available, count)
		if share-c.sizeWithoutOutput() < minOutputBytes {
			c.Description = ""
		}
		c.limitRunOutput(share - c.sizeWithoutOutput()) // measure again, because the description may be gone
	}

	if text := c.format(); len(text) <= available {
		return text
	}

	// Try without the description, and finally fall back to the title alone.
	c.Description = ""
	if text := c.format(); len(text) <= available {
		return text
	}
	return c.Title + "\n"
}

// sizeWithoutOutput returns the length in bytes of the formatted change, not counting c.Output.
func (c *Change) sizeWithoutOutput() int { return len(c.format()) - len(c.Output) }

// limitRunOutput shortens c.Output to maxBytes if the field holds a run's output. The field can instead hold an excerpt
// from a failure, which is left unchanged.
func (c *Change) limitRunOutput(maxBytes int) {
	if c.runOutput != nil && len(c.Output) > maxBytes {
		c.Output = c.runOutput.format(maxBytes)
	}
}

// format renders a change in full: its title, followed by any details and a blank line.
func (c *Change) format() string {
	lines := []string{c.Title}
	// An excerpt from a failure is indented. A run's output is set off by blank lines instead.
	output := indent(c.Output)
	if c.Kind == kindOutput && c.Output != "" {
		output = "\n" + c.Output + "\n"
	}
	details := []string{
		c.formatTimeAndRetries(), c.formatMessages(), c.Reason, output, c.Description, c.Link, c.DetailsCommand,
	}
	for _, line := range details {
		if line != "" {
			lines = append(lines, line)
		}
	}

	text := strings.Join(lines, "\n") + "\n"
	if len(lines) > 1 {
		text += "\n"
	}
	return text
}

// formatMessages returns the failure messages, one per line. It returns "" if the only message already appears at the
// end of c.Output or c.Reason.
func (c *Change) formatMessages() string {
	// If only one machine failed, its message is often the end of the output or of the reason.
	if len(c.FailedOn) == 1 && len(c.Messages) == 1 {
		message := strings.TrimPrefix(c.Messages[0], c.FailedOn[0]+": ")
		if strings.HasSuffix(c.Output, message) || strings.HasSuffix(c.Reason, message) {
			return ""
		}
	}
	return strings.Join(c.Messages, "\n")
}

// formatTimeAndRetries returns a line with the time of the change and the number of retries, if any. The time is needed
// because a message may arrive hours later.
func (c *Change) formatTimeAndRetries() string {
	at, err := time.Parse(time.RFC3339, c.Time)
	if err != nil || c.Kind == kindTest || c.Kind == kindRejected {
		return ""
	}
	text := at.Format(timeLayout)
	switch {
	case c.Retries == 1:
		text += ", after a retry"
	case c.Retries > 1:
		text += fmt.Sprintf(", after %d retries", c.Retries)
	}
	return text
}
