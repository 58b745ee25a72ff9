package notify

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// Message is what a channel tells at a time. As JSON it is what webhooks get (docs/notifications.md).
type Message struct {
	ID      string   `json:"id"`
	Cluster string   `json:"cluster"`
	State   string   `json:"state"` // "problem", or "ok" if all of it is over
	Title   string   `json:"title"`
	Text    string   `json:"text"`
	Link    string   `json:"link,omitempty"`
	Changes []Change `json:"changes"`
	LeftOut int      `json:"left_out,omitempty"` // changes that did not fit

	short bool // Text is all that mails say
}

// Change is something that people are told of, or that is over.
type Change struct {
	ID       string              `json:"id"` // the same whenever it comes again
	Time     string              `json:"time"`
	Since    string              `json:"since,omitempty"` // when it began
	Kind     saltpeter.AlertKind `json:"kind"`
	Over     bool                `json:"over"`
	Title    string              `json:"title"`
	Job      string              `json:"job,omitempty"`
	Group    string              `json:"group,omitempty"`
	Run      string              `json:"run,omitempty"`
	Name     string              `json:"name,omitempty"`     // of what it is about, where that is no job
	Retries  int                 `json:"retries,omitempty"`  // after which the run failed
	Machines int                 `json:"machines,omitempty"` // that count
	Failed   int                 `json:"failed,omitempty"`   // of them
	FailedOn []string            `json:"failed_on,omitempty"`
	Reason   string              `json:"reason,omitempty"`
	Output   string              `json:"output,omitempty"` // the first lines, and the last ones
	Link     string              `json:"link,omitempty"`
	Command  string              `json:"command,omitempty"` // that tells more
}

// Bounds of texts, in bytes.
const (
	chatText = 2900 // chats take 3,000 characters or more
	mailText = 100 << 10
)

// Forms of a message for receivers that refuse the one before.
const (
	whole  = iota
	brief  // with less text, and the first changes alone
	titles // without what machines said: there may be a word in it that a filter refuses
	title
	notice // that there is a message which the receiver refuses
)

// formText bounds the text of a form, in bytes: Discord takes 2,000 characters, others 1,024.
var formText = map[int]int{brief: 1400, titles: 900}

// textOf tells the changes in at most so many bytes: the first ones in full, then titles, then how many more there are.
func textOf(changes []Change, most int) string {
	var b strings.Builder
	for i := range changes {
		part := changes[i].text()
		if b.Len()+len(part) > most*2/3 {
			part = changes[i].Title + "\n"
		}
		if b.Len()+len(part) > most-len("and 10000 more\n") {
			fmt.Fprintf(&b, "and %d more\n", len(changes)-i)
			break
		}
		b.WriteString(part)
	}
	return strings.TrimSpace(b.String())
}

// text tells a change in full. What does not stand in the title follows it, and ends with an empty line.
func (c *Change) text() string {
	lines := []string{c.Title}
	output := ""
	if c.Output != "" {
		output = "  " + strings.ReplaceAll(c.Output, "\n", "\n  ")
	}
	for _, line := range []string{c.when(), c.Reason, output, c.Link, c.Command} {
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

// when says when it happened: a message may come hours later.
func (c *Change) when() string {
	at, err := time.Parse(time.RFC3339, c.Time)
	if err != nil || c.Kind == kindTest || c.Kind == kindRefused {
		return ""
	}
	text := at.Format("2006-01-02 15:04 UTC")
	switch {
	case c.Retries == 1:
		text += ", after a retry"
	case c.Retries > 1:
		text += fmt.Sprintf(", after %d retries", c.Retries)
	}
	return text
}

// latest gives what is so by now: of each job, and of each thing of the cluster, the last change.
func latest(changes []Change) []Change {
	type subject struct{ job, name, kind string }
	of := func(c *Change) subject {
		if c.Job != "" {
			return subject{job: c.Job}
		}
		return subject{name: c.Name, kind: string(c.Kind)}
	}
	last := make(map[subject]int, len(changes))
	for i := range changes {
		last[of(&changes[i])] = i
	}
	if len(last) == len(changes) {
		return changes
	}
	left := make([]Change, 0, len(last))
	for i := range changes {
		if last[of(&changes[i])] == i {
			left = append(left, changes[i])
		}
	}
	return left
}

// sums are how titles count changes, in this order.
var sums = []struct {
	kind     saltpeter.AlertKind
	one, all string
}{
	{saltpeter.AlertFailed, "1 job failed", "%d jobs failed"},
	{saltpeter.AlertMissed, "1 job was not started", "%d jobs were not started"},
	{saltpeter.AlertLate, "1 job is not done in time", "%d jobs are not done in time"},
}

// titleOf sums up what is so by now.
func titleOf(changes []Change) string {
	changes = latest(changes)
	if len(changes) == 1 {
		return changes[0].Title
	}
	var parts []string
	over := 0
	count := make(map[saltpeter.AlertKind]int)
	for i := range changes {
		switch c := &changes[i]; {
		case c.Over:
			over++
		case c.Job == "":
			parts = append(parts, c.Title)
		default:
			count[c.Kind]++
		}
	}
	if len(parts) > 2 {
		parts = append(parts[:2], fmt.Sprintf("%d more cluster alerts", len(parts)-2))
	}
	for _, s := range sums {
		if n := count[s.kind]; n == 1 {
			parts = append(parts, s.one)
		} else if n > 0 {
			parts = append(parts, fmt.Sprintf(s.all, n))
		}
	}
	if over > 0 {
		parts = append(parts, fmt.Sprintf("%d ok again", over))
	}
	return cmp.Or(strings.Join(parts, ", "), units.Count(len(changes), "change"))
}
