package notify

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

const (
	// maxDetailedChanges limits the failure details, such as output excerpts, in one notification. Only this many of
	// its Changes include details.
	maxDetailedChanges = 20
	// maxLineBytes limits one line of quoted text, such as a line of output or an error from a receiver.
	maxLineBytes = 300
)

// These kinds of changes are created by this package. They describe neither a job nor the cluster.
const (
	// kindTest marks a test message that an operator requested.
	kindTest model.AlertKind = "test"
	// kindRejected is the kind of notice that is sent when an earlier message could not be delivered.
	kindRejected model.AlertKind = "refused"
)

// These kinds of changes concern a job, but are not alerts: nothing ends them, and they don't replace other changes.
const (
	// kindOutput marks a notification that carries the output of a run.
	kindOutput model.AlertKind = "output"
	// kindStartDropped marks a notification about a planned start that did not run, or ran only on some machines.
	kindStartDropped model.AlertKind = "start-dropped"
)

// RunHistory looks up the details of a run that its events don't include. The details are available until the run is
// removed from the history.
type RunHistory interface {
	// FailedTargets returns up to limit failed targets of a run, including those of earlier attempts that were not
	// retried.
	FailedTargets(run uint64, limit int) []model.Target
	// Retries returns how many failed attempts came before the given run. It returns 0 if the run is not a retry.
	Retries(run uint64) int
}

// Composer builds messages from events. All fields except Target, LastSuccess and Description are required.
type Composer struct {
	Cluster     string        // cluster ID
	ClusterName func() string // returns the cluster's display name
	// PageURL returns the URL of a run's web page. It returns the job's page if run is empty, and the home page if both
	// are empty. The result is "" if the web UI has no address that users could reach.
	PageURL func(job, run string) string
	Runs    RunHistory
	Outputs sinks.OutputStore
	// Targets calls yield for each target of the run with the given ID, until yield returns false. It starts at the
	// target with the index given in first.
	Targets func(run string, first uint32, yield func(model.Target) bool)
	// Target returns a target, if it is in the history and belongs to the job.
	Target func(job string, ref model.TargetRef) (model.Target, bool)
	// LastSuccess returns a machine on which the job of the given run last succeeded before that run.
	LastSuccess func(run uint64) (model.Target, bool)
	// Description returns a job's description, or "" if it has none or no longer exists.
	Description func(job string) string
	// HasLostVoters reports whether the cluster has had three voters, and now has fewer. It may be nil.
	HasLostVoters func() bool
}

// compose builds one message for the events, with one Change for each. It skips output events whose output is blank,
// and returns nil if that leaves nothing to report.
func (c *Composer) compose(events []sinks.Record) *Message {
	changes := make([]Change, 0, len(events))
	budget := newOutputBudget()
	for i := range events {
		e := &events[i].Event
		detailed := i < maxDetailedChanges
		change := c.changeFromEvent(&events[i], detailed)
		if change.Kind == model.AlertLeader {
			change.Title = e.Text // only the node knows how its outage ended
		}
		if e.Type == model.EventOutput {
			remainingEvents := len(events) - i // these share what is left of the budget
			if isVisible := c.fillChangeWithOutput(&change, e, budget, remainingEvents); !isVisible {
				continue
			}
		}
		changes = append(changes, change)
	}

	if len(changes) == 0 {
		return nil
	}
	m := c.newMessage(changes)
	m.firstEvent = events[0].Seq
	return m
}

// newMessage builds a message from changes, which must not be empty.
func (c *Composer) newMessage(changes []Change) *Message {
	m := &Message{
		Cluster: c.ClusterName(),
		State:   "ok",
		Title:   summaryTitle(changes),
		Text:    formatChanges(changes, maxChatTextBytes),
		Link:    c.homePage(),
		Changes: changes,
	}
	for _, change := range latestChangePerJobOrAlert(changes) {
		isOpenProblem := !change.Resolved && change.Kind != kindOutput // Over means resolved
		if isOpenProblem {
			m.State = "problem"
		}
	}

	// Derive the ID from the changes, so that it stays the same if the message is sent again.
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
		ID:             rand.Text(),
		Time:           formatTimestamp(now.UnixMilli()),
		Since:          formatTimestamp(now.UnixMilli()),
		Kind:           kindTest,
		Resolved:       true,
		Title:          fmt.Sprintf("Test of %s from node %s", channel, node),
		Reason:         "Nothing is wrong.",
		Link:           c.homePage(),
		DetailsCommand: "spctl notify",
	}})
}

// isTest reports whether m is a test message that an operator requested.
func (m *Message) isTest() bool { return len(m.Changes) == 1 && m.Changes[0].Kind == kindTest }

func (c *Composer) homePage() string { return c.PageURL("", "") }
