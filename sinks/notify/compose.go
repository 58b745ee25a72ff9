package notify

import (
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
	maxDetailed = 20  // changes of a message that tell what a machine said
	maxNamed    = 5   // machines that are named
	maxLine     = 300 // bytes of a line
	readOutput  = 4 << 10
	firstLines  = 4
	lastLines   = 5
)

// Kinds of changes that are none of a job or the cluster.
const (
	kindTest    saltpeter.AlertKind = "test"
	kindRefused saltpeter.AlertKind = "refused"
)

// Runs is what a message says of a run beside its event, as long as the run is kept.
type Runs interface {
	// Wrong gives the first machines on which a run went wrong.
	Wrong(run uint64, most int) []saltpeter.Target
	// Retries tells how many attempts of the same start came before the run.
	Retries(run uint64) int
}

// Composer makes messages of events. All fields are required.
type Composer struct {
	Cluster string        // id
	Name    func() string // what people call the cluster
	// Page gives the address of a run's page, of its job's where that is not named, or of the first one; empty if nobody could reach it.
	Page    func(job, run string) string
	Runs    Runs
	Outputs sinks.Outputs
}

// message tells of some events, the first ones in detail.
func (c *Composer) message(events []sinks.Record) *Message {
	changes := make([]Change, len(events))
	for i := range events {
		changes[i] = c.change(&events[i], i < maxDetailed)
	}
	return c.of(changes)
}

// of makes a message of changes.
func (c *Composer) of(changes []Change) *Message {
	m := &Message{Cluster: c.Name(), State: "ok", Title: titleOf(changes), Text: textOf(changes, chatText), Link: c.Page("", ""), Changes: changes}
	for _, change := range latest(changes) {
		if !change.Over {
			m.State = "problem"
		}
	}
	if m.ID = changes[0].ID; len(changes) == 1 {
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

// Test makes a message that tells of nothing.
func (c *Composer) Test(node, channel string) *Message {
	now := time.Now()
	return c.of([]Change{{
		ID: rand.Text(), Time: stamp(now.UnixMilli()), Since: stamp(now.UnixMilli()), Kind: kindTest, Over: true, Title: fmt.Sprintf("Test of %s from node %s", channel, node),
		Reason: "Nothing is wrong.", Link: c.Page("", ""), Command: "spctl notify",
	}})
}

// test reports whether a person only tries a channel.
func (m *Message) test() bool { return len(m.Changes) == 1 && m.Changes[0].Kind == kindTest }

// in gives a message in one of its forms.
func (c *Composer) in(m *Message, form int) *Message {
	if form == whole {
		return m
	}
	if form == notice {
		now := time.Now().UnixMilli()
		return c.of([]Change{{
			ID: m.ID + "-refused", Time: stamp(now), Since: stamp(now), Kind: kindRefused, Title: "Saltpeter could not deliver a message here",
			Reason: "The receiver refuses it. See what happened:", Link: c.Page("", ""), Command: "spctl notify",
		}})
	}
	all := slices.Clone(m.Changes)
	for i := range all {
		if form == titles {
			all[i].Output, all[i].Reason = "", ""
		}
	}
	short := *m
	short.short, short.Text, short.Changes = true, textOf(all, formText[form]), all[:min(len(all), maxDetailed)]
	if form == titles && len(all) > fewChanges { // to name as many as possible
		short.Text = textOf(titlesOnly(all), formText[form])
	}
	if form == title {
		short.Text, short.Changes = m.Title, []Change{}
	}
	short.LeftOut = len(all) - len(short.Changes)
	return &short
}

// titlesOnly returns changes with nothing but their titles.
func titlesOnly(changes []Change) []Change {
	bare := make([]Change, len(changes))
	for i := range changes {
		bare[i].Title = changes[i].Title
	}
	return bare
}

func (c *Composer) change(r *sinks.Record, detailed bool) Change {
	e := &r.Event
	out := Change{
		ID: r.ID(c.Cluster), Time: stamp(e.Millis), Kind: saltpeter.AlertKind(e.State), Over: e.Type == saltpeter.EventAlertEnded,
		Since: stamp(e.Since), Job: e.Job, Group: e.Group, Run: e.Run, Name: e.Name, Reason: plain.Line(e.Text, maxLine), Link: c.Page(e.Job, e.Run),
	}
	switch {
	case e.Job == "":
		out.ofCluster(e)
	case out.Over:
		out.over(e)
	case out.Kind == saltpeter.AlertLate:
		out.late(e)
	case out.Kind == saltpeter.AlertFailed:
		c.failed(&out, e, detailed)
	case out.Kind == saltpeter.AlertMissed:
		out.missed(e)
	}
	return out
}

func stamp(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

// clock is a time of day as titles have it.
func clock(seconds int64) string { return time.Unix(seconds, 0).UTC().Format("15:04 UTC") }

func (out *Change) over(e *saltpeter.Event) {
	out.Title = fmt.Sprintf("%s is ok again, after %s", e.Job, units.ShowSpan(time.Duration(e.Millis-e.Since)*time.Millisecond))
	if e.Run == "" {
		out.Title = e.Job + ": " + e.Text
		out.Reason = ""
	}
}

// failed tells on how many machines a run failed, and what the first of them said.
func (c *Composer) failed(out *Change, e *saltpeter.Event, detailed bool) {
	out.Machines, out.Failed, out.Command = e.Counted, e.Counted-e.OK, "spctl why "+plain.Word(e.Job)
	out.Retries = c.Runs.Retries(e.Ref.Run)
	wrong := c.Runs.Wrong(e.Ref.Run, maxNamed)
	for i := range wrong {
		out.FailedOn = append(out.FailedOn, wrong[i].Machine)
	}
	names := strings.Join(out.FailedOn, ", ")
	if more := out.Failed - len(out.FailedOn); names != "" && more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	switch {
	case out.Failed == 0:
		out.Title = e.Job + " failed"
	case out.Machines == 1 && names != "":
		out.Title = e.Job + " failed on " + names
	case names != "":
		out.Title = fmt.Sprintf("%s failed on %d of %s: %s", e.Job, out.Failed, units.Count(out.Machines, "machine"), names)
	default:
		out.Title = fmt.Sprintf("%s failed on %d of %s", e.Job, out.Failed, units.Count(out.Machines, "machine"))
	}
	if e.Code > 1 {
		out.Title += fmt.Sprintf(" (%d times in a row)", e.Code)
	}
	if len(wrong) > 0 {
		out.Reason = reasonOf(&wrong[0])
		if detailed {
			out.Output = c.said(&wrong[0])
		}
	}
}

// reasonOf says what became of a machine.
func reasonOf(t *saltpeter.Target) string {
	text := t.Machine + ": " + t.State.String()
	if t.State == saltpeter.Failed {
		text = fmt.Sprintf("%s: ended with code %d", t.Machine, t.Code)
	}
	if t.Text != "" {
		text += ", " + plain.Line(t.Text, maxLine)
	}
	return text
}

func (out *Change) missed(e *saltpeter.Event) {
	out.Title, out.Command = fmt.Sprintf("%s was not started at %s", e.Job, clock(int64(e.Code))), "spctl why "+plain.Word(e.Job)
	if e.Counted > 1 {
		out.Title += fmt.Sprintf(", and %s after that", units.Count(e.Counted-1, "time"))
	}
	if out.Reason = "no node could start it in time"; e.Text == saltpeter.SkipNoLauncher.String() {
		out.Reason = "no Salt master was known"
	}
}

func (out *Change) late(e *saltpeter.Event) {
	due := time.Unix(int64(e.Code), 0)
	if e.Text != "" { // it is done by now
		out.Title, out.Reason, out.Command = e.Job+" "+out.Reason, "it was due at "+clock(due.Unix()), "spctl why "+plain.Word(e.Job)
		return
	}
	out.Title, out.Command = fmt.Sprintf("%s is not done %s after its time, %s", e.Job, units.ShowSpan(time.UnixMilli(e.Millis).Sub(due)), clock(due.Unix())), "spctl why "+plain.Word(e.Job)
}

// cluster has the command that tells more of what is wrong with a cluster, and how it sounds when it is over.
var cluster = map[saltpeter.AlertKind]struct{ command, over string }{
	saltpeter.AlertQuorum:      {"spctl cluster health", "The cluster can survive a node failure again"},
	saltpeter.AlertSalt:        {"spctl doctor", "A Salt master works again"},
	saltpeter.AlertConfig:      {"spctl config check", "The configuration files no longer have errors"},
	saltpeter.AlertCertificate: {"spctl cluster health", "The API certificate is fine again"},
	saltpeter.AlertHistory:     {"spctl status", "This warning about deleted history has ended: "},
	saltpeter.AlertMaintenance: {"spctl maintenance", "Ended or given an end time: the maintenance of "},
}

func (out *Change) ofCluster(e *saltpeter.Event) {
	known := cluster[out.Kind]
	out.Title, out.Reason, out.Command = out.Reason, "", known.command
	if out.Over {
		out.Title, out.Command = known.over+e.Name, ""
	}
}

// said gives the beginning and the end of what a machine printed. What can't be read at once is left out: the message is more urgent.
func (c *Composer) said(t *saltpeter.Target) string {
	if t.Stored <= 2*readOutput {
		lines := linesOf(c.read(t, 0, t.Stored))
		if len(lines) <= firstLines+lastLines+1 {
			return strings.Join(lines, "\n")
		}
		return excerpt(lines, lines)
	}
	text := c.read(t, 0, readOutput)
	if begin, cut := text[:strings.LastIndexByte(text, '\n')+1], text[strings.LastIndexByte(text, '\n')+1:]; strings.Contains(cut, "\r") {
		text = begin // how the line looks in the end is not known
	}
	return excerpt(linesOf(text), linesOf(withoutTorn(c.read(t, int64(t.Stored)-readOutput, readOutput)))) //nolint:gosec // a size of output
}

// read gives a part of an output. A line of its own says where bytes were left out.
func (c *Composer) read(t *saltpeter.Target, from int64, size uint64) string {
	b := make([]byte, size)
	n, _ := c.Outputs.Output(t.Ref, from, b)
	text := string(b[:n])
	gaps, _ := c.Outputs.Gaps(t.Ref)
	for _, g := range slices.Backward(gaps) {
		if at := g.Offset - from; at >= 0 && at <= int64(n) {
			text = fmt.Sprintf("%s\n%s\n%s", text[:at], g.Remark(), text[at:])
		}
	}
	return text
}

func excerpt(first, last []string) string {
	return strings.Join(slices.Concat(first[:min(len(first), firstLines)], []string{"[…]"}, last[max(len(last)-lastLines, 0):]), "\n")
}

// withoutTorn takes the beginning off a text that begins within a line: up to the next carriage return or line, or all but the last words where
// there is none.
func withoutTorn(text string) string {
	if i := strings.IndexAny(text, "\r\n"); i >= 0 && strings.TrimSpace(text[i:]) != "" {
		return text[i+1:]
	}
	text = strings.TrimSpace(text)
	return "…" + strings.ToValidUTF8(text[max(len(text)-maxLine+len("…"), 0):], "")
}

// linesOf gives the lines of an output that have something in them, as a terminal shows them in the end.
func linesOf(text string) (lines []string) {
	for line := range strings.SplitSeq(sinks.LastSegments(plain.WithoutEscapes(text)), "\n") {
		if line = plain.Line(withoutErased(line), maxLine); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// withoutErased leaves out what backspaces go back over, except at the end of the line, where nothing replaces it.
func withoutErased(line string) string {
	if !strings.Contains(line, "\b") {
		return line
	}
	var left []rune
	for _, r := range strings.TrimRight(line, "\b") {
		if r != '\b' {
			left = append(left, r)
		} else if len(left) > 0 {
			left = left[:len(left)-1]
		}
	}
	return string(left)
}
