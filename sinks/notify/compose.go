package notify

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/units"
	"github.com/syscollective/saltpeter/sinks"
)

const (
	maxDetailedChanges = 20 // changes per message that include command output
	maxNamedMachines   = 5  // failed machines that a change lists by name
	maxLineBytes       = 300
	outputReadBytes    = 4 << 10
	excerptHeadLines   = 4
	excerptTailLines   = 5

	maxDescriptionBytes = 1000
)

// These kinds of changes are created by this package, and describe neither a job nor the cluster.
const (
	kindTest     saltpeter.AlertKind = "test"
	kindRejected saltpeter.AlertKind = "refused"
)

// These kinds of changes concern a job, but are not alerts: nothing ends them, and they don't replace other changes.
const (
	kindOutput       saltpeter.AlertKind = "output"
	kindStartDropped saltpeter.AlertKind = "start-dropped"
)

// RunHistory looks up details of a run that events don't carry. They are available until the run is removed from the
// history.
type RunHistory interface {
	// Wrong returns the first targets of a run that failed, up to limit.
	Wrong(run uint64, limit int) []saltpeter.Target
	// Retries returns the number of attempts that preceded this run for the same start of the job.
	Retries(run uint64) int
}

// Composer builds messages from events. All fields except Description are required.
type Composer struct {
	Cluster string        // cluster ID
	Name    func() string // returns the cluster's display name
	// Page returns the URL of a run's web page. It returns the job's page if run is empty, and the home page if both
	// are empty. The result is "" if the web UI has no address that users could reach.
	Page    func(job, run string) string
	Runs    RunHistory
	Outputs sinks.OutputStore
	// Targets calls yield for the targets of the run with the given ID, from index first on, until yield returns false.
	Targets func(run string, first uint32, yield func(saltpeter.Target) bool)
	// Description returns a job's description, or "" if it has none or no longer exists.
	Description func(job string) string
}

// compose builds one message for the events. Only the first maxDetailedChanges events get failure details, such as an
// excerpt of the output. Events that only report blank output are skipped. It returns nil if no events remain.
func (c *Composer) compose(events []sinks.Record) *Message {
	changes := make([]Change, 0, len(events))
	budget := newOutputBudget()
	for i := range events {
		e := &events[i].Event
		change := c.changeFromEvent(&events[i], i < maxDetailedChanges)
		if e.Type == saltpeter.EventOutput {
			if isVisible := c.describeOutput(&change, e, budget, len(events)-i); !isVisible {
				continue
			}
		}
		changes = append(changes, change)
	}
	if len(changes) == 0 {
		return nil
	}
	return c.newMessage(changes)
}

// newMessage builds a message from changes, which must not be empty.
func (c *Composer) newMessage(changes []Change) *Message {
	m := &Message{
		Cluster: c.Name(),
		State:   "ok",
		Title:   summaryTitle(changes),
		Text:    formatChanges(changes, maxChatTextBytes),
		Link:    c.Page("", ""),
		Changes: changes,
	}
	for _, change := range latestChangePerJobOrAlert(changes) {
		if !change.Over && change.Kind != kindOutput {
			m.State = "problem"
		}
	}
	if len(changes) == 1 {
		m.ID = changes[0].ID
		m.Link = changes[0].Link
		return m
	}
	h := sha256.New()
	for i := range changes {
		h.Write([]byte(changes[i].ID))
	}
	m.ID = base64.RawURLEncoding.EncodeToString(h.Sum(nil))
	return m
}

// TestMessage returns a message for testing a channel. It reports no real alert.
func (c *Composer) TestMessage(node, channel string) *Message {
	now := time.Now()
	return c.newMessage([]Change{{
		ID:      rand.Text(),
		Time:    formatTimestamp(now.UnixMilli()),
		Since:   formatTimestamp(now.UnixMilli()),
		Kind:    kindTest,
		Over:    true,
		Title:   fmt.Sprintf("Test of %s from node %s", channel, node),
		Reason:  "Nothing is wrong.",
		Link:    c.Page("", ""),
		Command: "spctl notify",
	}})
}

// isTest reports whether m is a test message that an operator requested.
func (m *Message) isTest() bool { return len(m.Changes) == 1 && m.Changes[0].Kind == kindTest }

// shortenMessage returns m reduced to the given level of detail, from formFull (unchanged) to formNotice (only a notice
// that delivery failed). It does not modify m.
func (c *Composer) shortenMessage(m *Message, form int) *Message {
	if form == formFull {
		return m
	}
	if form == formNotice {
		now := time.Now().UnixMilli()
		return c.newMessage([]Change{{
			ID:      m.ID + "-refused",
			Time:    formatTimestamp(now),
			Since:   formatTimestamp(now),
			Kind:    kindRejected,
			Title:   "Saltpeter could not deliver a message here",
			Reason:  "The receiver rejected it. For details, run:",
			Link:    c.Page("", ""),
			Command: "spctl notify",
		}})
	}
	changes := slices.Clone(m.Changes)
	for i := range changes {
		changes[i].limitRunOutput(maxTextBytesByForm[formBrief])
		if form == formNoOutput {
			changes[i].removeOutputAndDetails()
		}
	}
	short := *m
	short.shortened = true
	short.Text = formatChanges(changes, maxTextBytesByForm[form])
	short.Changes = changes[:min(len(changes), maxDetailedChanges)]
	if form == formNoOutput && len(changes) > maxSmallMessageChanges { // leave room to name as many changes as possible
		short.Text = formatChanges(titlesOnly(changes), maxTextBytesByForm[form])
	}
	if form == formTitleOnly {
		short.Text = m.Title
		short.Changes = []Change{}
	}
	short.LeftOut = len(changes) - len(short.Changes)
	return &short
}

// removeOutputAndDetails removes the change's output, reason, failure messages and description. These can contain
// arbitrary words, which the receiver's content filter may reject.
func (c *Change) removeOutputAndDetails() {
	c.Output = ""
	c.Reason = ""
	c.Messages = nil
	c.Description = ""
	if c.Kind == kindOutput {
		c.Reason = "The output is left out, because the receiver rejected it."
	}
}

// titlesOnly returns a copy of changes in which only the titles are set.
func titlesOnly(changes []Change) []Change {
	bare := make([]Change, len(changes))
	for i := range changes {
		bare[i].Title = changes[i].Title
	}
	return bare
}

func (c *Composer) changeFromEvent(r *sinks.Record, detailed bool) Change {
	e := &r.Event
	change := Change{
		ID:     r.ID(c.Cluster),
		Time:   formatTimestamp(e.Millis),
		Kind:   saltpeter.AlertKind(e.State),
		Over:   e.Type == saltpeter.EventAlertEnded,
		Since:  formatTimestamp(e.Since),
		Job:    e.Job,
		Group:  e.Group,
		Run:    e.Run,
		Name:   e.Name,
		Reason: plain.SingleLine(e.Text, maxLineBytes),
		Link:   c.Page(e.Job, e.Run),
	}
	if c.Description != nil && e.Job != "" {
		change.Description = shortenDescription(sanitizeText(c.Description(e.Job)))
	}
	switch {
	case e.Type == saltpeter.EventStartDropped:
		c.describeDroppedStart(&change, e)
	case e.Job == "":
		change.fillFromClusterAlertEvent(e)
	case change.Over:
		change.fillFromResolvedEvent(e)
		change.Title += c.describeSkippedMachines(e.Run)
	case change.Kind == saltpeter.AlertLate:
		change.fillFromLateRunEvent(e)
	case change.Kind == saltpeter.AlertFailed:
		c.describeFailure(&change, e, detailed)
	case change.Kind == saltpeter.AlertMissed:
		change.fillFromMissedRunEvent(e)
	}
	return change
}

func formatTimestamp(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

// formatTimeOfDay formats Unix seconds as a time of day for use in titles.
func formatTimeOfDay(seconds int64) string { return time.Unix(seconds, 0).UTC().Format("15:04 UTC") }

func (c *Change) fillFromResolvedEvent(e *saltpeter.Event) {
	duration := max(time.Duration(e.Millis-e.Since)*time.Millisecond, time.Second)
	c.Title = fmt.Sprintf("%s is ok again, after %s", e.Job, units.FormatRoundedDuration(duration))
	if c.isJobRemoval() {
		c.Title = e.Job + ": " + e.Text
		c.Reason = ""
	}
}

// describeSkippedMachines returns a caveat for the title of a job's recovery, such as ", but skipped db1 (in
// maintenance)". The job may still be broken on machines that were in maintenance. It returns "" if the run had none.
func (c *Composer) describeSkippedMachines(run string) string {
	if run == "" || c.Targets == nil {
		return ""
	}
	count, machine := 0, ""
	c.Targets(run, 0, func(t saltpeter.Target) bool {
		if t.State == saltpeter.InMaintenance {
			count++
			machine = t.Machine
		}
		return true
	})
	switch count {
	case 0:
		return ""
	case 1:
		return ", but skipped " + machine + " (in maintenance)"
	default:
		return fmt.Sprintf(", but skipped %d machines in maintenance", count)
	}
}

// shortenDescription cuts a description to maxDescriptionBytes. It cuts between words if it can, because half of a link
// would lead to the wrong page.
func shortenDescription(text string) string {
	if len(text) <= maxDescriptionBytes {
		return text
	}
	text = strings.ToValidUTF8(text[:maxDescriptionBytes-len(" …")], "")
	if end := strings.LastIndexAny(text, " \n"); end > 0 {
		text = text[:end]
	}
	return text + " …"
}

// describeDroppedStart sets the title and other fields of a notification about a planned start that did not run, on
// some or all of its machines.
func (c *Composer) describeDroppedStart(change *Change, e *saltpeter.Event) {
	change.Title = fmt.Sprintf("%s: the start planned for %s", e.Job, time.UnixMilli(e.Since).UTC().Format(timeLayout))
	if e.Actor != "" {
		change.Title += " by " + plain.SingleLine(e.Actor, maxLineBytes)
	}
	change.Title += " was "
	if e.Counted > 0 { // some machines ran it
		change.Title += "partly "
	}
	change.Title += cmp.Or(e.State, saltpeter.StartSkipped)
	if change.Reason != "" {
		change.Title += ": " + change.Reason
	}
	change.Kind = kindStartDropped
	change.Reason = ""
	change.Run = ""
	change.Start = e.Run
	change.Planned = change.Since
	change.Since = change.Time // Alertmanager rejects an alert that would begin after its end
	change.Link = c.Page(e.Job, "")
}

func (c *Change) fillFromMissedRunEvent(e *saltpeter.Event) {
	c.Title = fmt.Sprintf("%s was not started at %s", e.Job, formatTimeOfDay(int64(e.Code)))
	c.Command = plain.SpctlCommand("why", e.Job)
	if e.Counted > 1 {
		c.Title += fmt.Sprintf(", and %s after that", units.FormatCount(e.Counted-1, "time"))
	}
	c.Reason = "no node could start it in time"
	if e.Text == saltpeter.SkipNoLauncher.String() {
		c.Reason = "no Salt master was known"
	}
}

func (c *Change) fillFromLateRunEvent(e *saltpeter.Event) {
	due := time.Unix(int64(e.Code), 0)
	c.Command = plain.SpctlCommand("why", e.Job)
	if e.Text != "" { // the run has finished by now
		c.Title = e.Job + " " + c.Reason
		c.Reason = "it was due at " + formatTimeOfDay(due.Unix())
		return
	}
	overdue := units.FormatRoundedDuration(time.UnixMilli(e.Millis).Sub(due))
	c.Title = fmt.Sprintf("%s has not finished %s after it was due at %s", e.Job, overdue, formatTimeOfDay(due.Unix()))
}

// clusterAlertTexts holds, for each kind of cluster alert, the command that shows more details and the title to use
// when the alert is resolved.
var clusterAlertTexts = map[saltpeter.AlertKind]struct{ command, resolvedTitle string }{
	saltpeter.AlertQuorum:      {"spctl cluster health", "The cluster can survive a node failure again"},
	saltpeter.AlertSalt:        {"spctl doctor", "A Salt master works again"},
	saltpeter.AlertConfig:      {"spctl config check", "The configuration files no longer have errors"},
	saltpeter.AlertCertificate: {"spctl cluster health", "The API certificate is fine again"},
	saltpeter.AlertHistory:     {"spctl status", "History deletion warning cleared: "},
	saltpeter.AlertMaintenance: {"spctl maintenance", "Maintenance has ended or now has an end time: "},
}

func (c *Change) fillFromClusterAlertEvent(e *saltpeter.Event) {
	texts := clusterAlertTexts[c.Kind]
	c.Title = c.Reason
	c.Reason = ""
	c.Command = texts.command
	if c.Over {
		c.Title = texts.resolvedTitle + e.Name
		c.Command = ""
	}
}

// outputExcerpt returns the first and last lines of a target's output. It omits output that can't be read immediately,
// because sending the message is more urgent.
func (c *Composer) outputExcerpt(t *saltpeter.Target) string {
	if t.Stored <= 2*outputReadBytes {
		lines := visibleLines(c.readOutput(t, 0, t.Stored))
		if len(lines) <= excerptHeadLines+excerptTailLines+1 {
			return strings.Join(lines, "\n")
		}
		return joinFirstAndLastLines(lines, lines)
	}
	head := c.readOutput(t, 0, outputReadBytes)
	lastLineStart := strings.LastIndexByte(head, '\n') + 1
	if strings.Contains(head[lastLineStart:], "\r") {
		head = head[:lastLineStart] // a later carriage return may overwrite the partial line
	}
	tail := c.readOutput(t, int64(t.Stored)-outputReadBytes, outputReadBytes) //nolint:gosec // a size of output
	return joinFirstAndLastLines(visibleLines(head), visibleLines(trimPartialLine(tail)))
}

// readOutput returns up to size bytes of a machine's command output, beginning at offset start. Wherever output was
// omitted, it inserts a line that says so.
func (c *Composer) readOutput(t *saltpeter.Target, start int64, size uint64) string {
	b := make([]byte, size)
	n, _ := c.Outputs.Output(t.Ref, start, b)
	gaps, _ := c.Outputs.Gaps(t.Ref)
	return insertGapPlaceholders(string(b[:n]), start, gaps)
}

// insertGapPlaceholders inserts a placeholder line wherever output was omitted. text is an excerpt of a command's
// output, and start is the excerpt's byte offset.
func insertGapPlaceholders(text string, start int64, gaps []saltpeter.OutputGap) string {
	size := int64(len(text))
	for _, g := range slices.Backward(gaps) {
		if offset := g.Offset - start; offset >= 0 && offset <= size {
			text = fmt.Sprintf("%s\n%s\n%s", text[:offset], g.Placeholder(), text[offset:])
		}
	}
	return text
}

func joinFirstAndLastLines(head, tail []string) string {
	head = head[:min(len(head), excerptHeadLines)]
	tail = tail[max(len(tail)-excerptTailLines, 0):]
	return strings.Join(slices.Concat(head, []string{"[…]"}, tail), "\n")
}

// trimPartialLine removes the first line of an output excerpt, because that line may be incomplete. If it is the only
// line, its last part is kept, prefixed with "…". Both \r and \n end a line.
func trimPartialLine(text string) string {
	if i := strings.IndexAny(text, "\r\n"); i >= 0 && strings.TrimSpace(text[i:]) != "" {
		return text[i+1:]
	}
	text = strings.TrimSpace(text)
	return "…" + strings.ToValidUTF8(text[max(len(text)-maxLineBytes+len("…"), 0):], "")
}

// visibleLines returns the non-blank lines of command output as a terminal would show them, without overwritten text.
func visibleLines(text string) (lines []string) {
	for line := range strings.SplitSeq(text, "\n") {
		line = plain.SingleLine(plain.RenderTerminalLine(line), maxLineBytes)
		if line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}
