package notify

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
	"github.com/syscollective/saltpeter/sinks"
)

// This file turns an event from the change feed into a Change, which is one item of a notification. Each kind of event
// gets its own title, such as "backup was not started at 02:00 UTC" or "backup is ok again, after …". Failed runs are
// described in failure.go, and the output of runs in output.go.

// maxDescriptionBytes limits the description of a job in a notification.
const maxDescriptionBytes = 1000

// changeFromEvent converts an event to a Change. If detailed is true, a failed run also gets an excerpt of its output
// and its most frequent failure messages.
func (c *Composer) changeFromEvent(r *sinks.Record, detailed bool) Change {
	e := &r.Event
	change := Change{
		ID:       r.ID(c.Cluster),
		Time:     formatTimestamp(e.Millis),
		Kind:     model.AlertKind(e.State),
		Resolved: e.Type == model.EventAlertEnded,
		Since:    formatTimestamp(e.SinceMillis),
		Job:      e.Job,
		Group:    e.Group,
		Run:      e.Run,
		Subject:  e.Name,
		Reason:   plain.SingleLine(e.Text, maxLineBytes),
		Link:     c.PageURL(e.Job, e.Run),
	}
	if c.Description != nil && e.Job != "" {
		change.Description = shortenDescription(sanitizeText(c.Description(e.Job)))
	}

	switch {
	case e.Type == model.EventStartDropped:
		c.describeDroppedPlannedStart(&change, e)
	case e.Job == "":
		change.fillFromClusterAlertEvent(e)
		if change.Kind == model.AlertQuorum && change.Resolved && c.HasLostVoters != nil && c.HasLostVoters() {
			change.Title = "The cluster now has fewer than three voters, and can't survive a node failure"
		}
	case change.Resolved: // the job's alert is resolved
		change.fillFromResolvedEvent(e)
		change.Title += c.describeSkippedMachines(e.Run)
	case e.Report != nil && e.Report.Problem.Kind == "": // an unsteady job is ok at the moment
	case e.Report != nil && e.Report.Problem.Blocked:
		c.describeBlock(&change, e)
	case change.Kind == model.AlertLate:
		change.fillFromLateRunEvent(e)
	case change.Kind == model.AlertFailed:
		c.describeFailure(&change, e, detailed)
	case change.Kind == model.AlertMissed:
		change.fillFromMissedRunEvent(e)
	}
	if e.Report != nil {
		if !change.Resolved && (detailed || change.Kind != model.AlertFailed) {
			change.Reason = strings.TrimSpace(c.describeUnfinishedRun(e) + "\n" + change.Reason)
		}
		change.describeReport(e)
	}
	return change
}

// describeDroppedPlannedStart fills in the notification for a job that was planned to start at a set time, but did not
// run or ran on only some of its machines.
func (c *Composer) describeDroppedPlannedStart(change *Change, e *model.Event) {
	// The title reads "JOB: the start planned for TIME by USER was partly skipped: REASON".
	change.Title = fmt.Sprintf("%s: the start planned for %s", e.Job,
		time.UnixMilli(e.SinceMillis).UTC().Format(timeLayout))
	if e.Actor != "" {
		change.Title += " by " + plain.SingleLine(e.Actor, maxLineBytes)
	}
	change.Title += " was "
	if e.Counted > 0 { // some machines ran it
		change.Title += "partly "
	}
	change.Title += cmp.Or(e.State, model.StartSkipped)
	if change.Reason != "" {
		change.Title += ": " + change.Reason
	}

	// In this type of event, Run holds the ID of the planned start, and SinceMillis holds its time.
	change.Kind = kindStartDropped
	change.Reason = ""
	change.Run = ""
	change.PlannedStartID = e.Run
	change.PlannedTime = change.Since
	change.Since = change.Time // Alertmanager rejects an alert that would begin after its end
	change.Link = c.PageURL(e.Job, "")
}

// clusterAlertTexts holds two texts for each kind of cluster alert: the command that shows more details, and the title
// to use when the alert is resolved. The name of the alert's subject, if any, is appended to that title.
var clusterAlertTexts = map[model.AlertKind]struct{ command, resolvedTitle string }{
	model.AlertQuorum:      {"spctl cluster health", "The cluster can survive a node failure again"},
	model.AlertVoters:      {"spctl cluster members", "The cluster now has enough voters"},
	model.AlertSalt:        {"spctl doctor", "A Salt master works again"},
	model.AlertConfig:      {"spctl config check", "The configuration files no longer have errors"},
	model.AlertCertificate: {"spctl cluster health", "The API certificate is fine again"},
	model.AlertHistory:     {"spctl status", "History deletion warning cleared: "},
	model.AlertChannel:     {"spctl notify", "Delivery no longer fails on channel "},
	model.AlertState:       {"spctl doctor --all", "No difference is known any more in the state of "},
	model.AlertNode:        {"spctl cluster health", "The cluster is no longer missing node "},
	model.AlertOverload:    {"spctl cluster health", "The cluster keeps up with its work again"},
	model.AlertDisk:        {"spctl cluster health", "There is room again on the disk of node "},
	model.AlertStopped:     {"spctl cluster health", "Saltpeter works again on node "},
	model.AlertHealth:      {"spctl cluster health", "There is no longer a problem with "},
	model.AlertLeader:      {command: "spctl cluster health"},
	model.AlertMaintenance: {"spctl maintenance", "Maintenance has ended or now has an end time: "},
}

func (c *Change) fillFromClusterAlertEvent(e *model.Event) {
	texts := clusterAlertTexts[c.Kind]
	c.Title = c.Reason
	c.Reason = ""
	c.DetailsCommand = texts.command
	if c.Resolved { // the alert is resolved
		if wasRemoved := c.Kind == model.AlertStopped && c.Title != ""; !wasRemoved {
			c.Title = texts.resolvedTitle + e.Name
		}
		c.DetailsCommand = ""
	}
}

func (c *Change) fillFromResolvedEvent(e *model.Event) {
	duration := max(time.Duration(e.Millis-e.SinceMillis)*time.Millisecond, time.Second)
	c.Title = fmt.Sprintf("%s is ok again, after %s", e.Job, units.FormatRoundedDuration(duration))
	if c.isJobRemoval() { // the alert ended only because the job was removed
		c.Title = e.Job + ": " + e.Text
		c.Reason = ""
	}
}

// describeSkippedMachines returns a suffix for the message "JOB is ok again", such as ", but skipped db1 (in
// maintenance)". The suffix warns that the job may still be broken on the skipped machines. It is empty if no machine
// was skipped for maintenance.
func (c *Composer) describeSkippedMachines(run string) string {
	if run == "" || c.Targets == nil {
		return ""
	}
	count, machine := 0, ""
	const firstIndex = 0
	c.Targets(run, firstIndex, func(t model.Target) bool {
		if t.State == model.InMaintenance {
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

func (c *Change) fillFromLateRunEvent(e *model.Event) {
	due := time.Unix(e.DueSecond(), 0)
	c.DetailsCommand = plain.SpctlCommand("why", e.Job)
	if e.Text != "" { // the run has finished by now
		c.Title = e.Job + " " + c.Reason
		c.Reason = "it was due at " + formatTimeOfDay(due.Unix())
		return
	}
	overdue := units.FormatRoundedDuration(time.UnixMilli(e.Millis).Sub(due))
	c.Title = fmt.Sprintf("%s has not finished %s after it was due at %s", e.Job, overdue, formatTimeOfDay(due.Unix()))
}

func (c *Change) fillFromMissedRunEvent(e *model.Event) {
	c.Title = fmt.Sprintf("%s was not started at %s", e.Job, formatTimeOfDay(e.DueSecond()))
	c.DetailsCommand = plain.SpctlCommand("why", e.Job)
	if e.MissedStarts() > 1 {
		c.Title += fmt.Sprintf(", and %s after that", units.FormatCount(e.MissedStarts()-1, "time"))
	}
	// Released events store the name of the skip's reason in Text.
	switch e.Text {
	case model.SkipNoLauncher.String():
		c.Reason = "no Salt master was known"
	case model.SkipMaintenance.String():
		c.Reason = "maintenance stopped the rollout before it; start it to continue"
	default:
		c.Reason = "no node could start it in time"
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

func formatTimestamp(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

// formatTimeOfDay formats Unix seconds as a time of day for use in titles.
func formatTimeOfDay(seconds int64) string { return time.Unix(seconds, 0).UTC().Format("15:04 UTC") }
