package notify

import (
	"slices"
	"time"
)

// messageForm is the level of detail of a message. When a receiver rejects one form, the next shorter one is tried.
type messageForm int

const (
	// formFull is the message as it was composed.
	formFull messageForm = iota
	// formBrief shortens a message's text, and keeps at most maxDetailedChanges of its alert changes.
	formBrief
	// formNoOutput is the form of a message without command output or failure reasons. It helps if the receiver
	// rejected the full message because of a word in that text.
	formNoOutput
	// formTitleOnly is a message with nothing but its title.
	formTitleOnly
	// formNotice is the shortest form of a message. It says only that the original message could not be delivered.
	formNotice
)

// maxTextBytesByForm limits the text of a shortened message. The first limit suits Discord, which accepts 2,000
// characters. The second suits services that accept only 1,024.
var maxTextBytesByForm = map[messageForm]int{formBrief: 1400, formNoOutput: 900}

// shortenMessage returns m reduced to the given level of detail. It does not modify m.
func (c *Composer) shortenMessage(m *Message, form messageForm) *Message {
	switch form {
	case formFull:
		return m
	case formNotice:
		return c.newRejectionNotice(m)
	}

	// Limit each change's output to the longest text that any shortened form allows.
	changes := slices.Clone(m.Changes)
	for i := range changes {
		changes[i].limitRunOutput(maxTextBytesByForm[formBrief])
		if form == formNoOutput {
			changes[i].removeOutputAndDetails()
		}
	}

	short := *m
	short.shortened = true
	short.Changes = changes[:min(len(changes), maxDetailedChanges)]
	switch {
	case form == formTitleOnly:
		short.Text = m.Title
		short.Changes = []Change{}
	case form == formNoOutput && len(changes) > maxSmallMessageChanges:
		// There are too many changes to describe each one. Use the space to name as many as possible.
		short.Text = formatChanges(titlesOnly(changes), maxTextBytesByForm[form])
	default:
		short.Text = formatChanges(changes, maxTextBytesByForm[form])
	}
	short.OmittedChanges = len(changes) - len(short.Changes)
	return &short
}

// newRejectionNotice returns a short message that says another message could not be delivered.
func (c *Composer) newRejectionNotice(rejected *Message) *Message {
	now := time.Now().UnixMilli()
	return c.newMessage([]Change{{
		ID:             rejected.ID + "-refused",
		Time:           formatTimestamp(now),
		Since:          formatTimestamp(now),
		Kind:           kindRejected,
		Title:          "Saltpeter could not deliver a message here",
		Reason:         "The receiver rejected it. For details, run:",
		Link:           c.homePage(),
		DetailsCommand: "spctl notify",
	}})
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
