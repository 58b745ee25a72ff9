package notify

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

// droppedStartEvent returns an event about a skipped start of the job that alertEvent uses.
func droppedStartEvent(seq uint64) sinks.Record {
	return sinks.Record{Encoded: fmt.Append(nil, seq),
		Seq: seq, Millis: time.Now().UnixMilli(), Type: model.EventStartDropped, Job: "back up", Group: "db",
		Run: fmt.Sprint("backup_", seq), State: model.StartSkipped, Actor: "alice", Text: "the job\nis paused",
		SinceMillis: time.Date(2027, 3, 6, 2, 0, 0, 0, time.UTC).UnixMilli(), Channels: []string{"ops"}}
}

func TestDroppedStartLinksToItsJob(t *testing.T) {
	m := newTestComposer("").compose([]sinks.Record{droppedStartEvent(1)})
	change := m.Changes[0]
	if m.Title != "back up: the start planned for 2027-03-06 02:00 UTC by alice was skipped: the job is paused" ||
		m.Link != "https://sp/back up/" || change.Kind != "start-dropped" || change.Run != "" ||
		change.PlannedStartID != "backup_1" || change.PlannedTime != "2027-03-06T02:00:00Z" {
		t.Errorf("message = %+v, want the start's details and the job's link", m)
	}
}

func TestStartThatRanOnSomeMachinesIsPartlySkipped(t *testing.T) {
	record := droppedStartEvent(1)
	record.Event.Counted = 2
	if m := newTestComposer("").compose([]sinks.Record{record}); !strings.Contains(m.Title, "was partly skipped") {
		t.Errorf("title = %q, want a partly skipped start", m.Title)
	}
}

func TestDroppedStartIsIndependentOfOtherChanges(t *testing.T) {
	for want, events := range map[string][]sinks.Record{
		"1 job failed (back up), 1 start did not go as planned (back up)": {
			alertEvent(1, model.AlertFailed, false), droppedStartEvent(2),
		},
		"1 start did not go as planned (back up), 1 ok again": {
			droppedStartEvent(1), alertEvent(2, model.AlertFailed, true),
		},
		"2 starts did not go as planned (back up)": {droppedStartEvent(1), droppedStartEvent(2)},
	} {
		if m := newTestComposer("").compose(events); m.Title != want || m.State != "problem" {
			t.Errorf("title %q and state %q, want %q and problem", m.Title, m.State, want)
		}
	}
}

func TestDroppedStartExpiresInAlertmanager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender := &scriptedSender{}
		none := func() []sinks.Record { return nil }
		c := &Channel{Sender: sender, Composer: newTestComposer(""), OpenAlerts: none, ResolvedAlerts: none}
		mustDeliver(t, c, []sinks.Record{droppedStartEvent(1)})
		c.DoDueWork(t.Context(), sinks.StatusReporter{})
		now := time.Now()
		alert := toAlertmanagerAlert("prod", &sender.messages[0].Changes[0], alertVariant{}, now)
		wantLabels := map[string]string{
			"alertname": "SaltpeterStartDropped", "cluster": "prod", "job_name": "back up", "group": "db",
			"start": "backup_1", "news": sender.messages[0].ID,
		}
		if len(sender.messages) != 1 || !maps.Equal(alert.Labels, wantLabels) ||
			alert.StartsAt != formatTimestamp(now.UnixMilli()) ||
			alert.EndsAt != formatTimestamp(now.Add(alertTTL).UnixMilli()) {
			t.Errorf("sent %+v %d times, want it once, lasting for alertTTL from now", alert, len(sender.messages))
		}
	})
}

func TestDescriptionAccompaniesEveryChangeOfJob(t *testing.T) {
	const want = "Runbook:\nhttps://wiki.example/backup"
	_, c := newFakeRun("report\n")
	c.Description = func(string) string { return "\x1b[1mRunbook:\r\nhttps://wiki.example/backup\n" }
	for _, event := range []sinks.Record{
		alertEvent(1, model.AlertFailed, false), alertEvent(1, model.AlertFailed, true),
		alertEvent(1, model.AlertLate, false), outputEvent(1, 1), droppedStartEvent(1),
	} {
		m := c.compose([]sinks.Record{event})
		annotations := toAlertmanagerAlert("prod", &m.Changes[0], alertVariant{}, time.Now()).Annotations
		if m.Changes[0].Description != want || !strings.Contains(m.Text, want) ||
			annotations["job_description"] != want || strings.Contains(annotations["description"], want) {
			t.Errorf("message = %+v, annotations = %q; want the description in its own fields", m, annotations)
		}
	}
}

func TestLongDescriptionIsNotCutInsideLink(t *testing.T) {
	words := strings.Repeat("word ", maxDescriptionBytes/5-4)
	if got := shortenDescription(words + "https://wiki.example/runbooks/restore"); got != words+"…" {
		t.Errorf("description = %q, want it to end before the link", got)
	}
}

func TestLongDescriptionDoesNotDisplaceDetailsOfFailure(t *testing.T) {
	c := newTestComposer(strings.Repeat(strings.Repeat("x", 150)+"\n", 8))
	c.Description = func(string) string { return strings.Repeat("é", 10_000) }
	m := c.compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)})
	if len(m.Changes[0].Description) > maxDescriptionBytes || !strings.Contains(m.Text, "ended with code 3") {
		t.Errorf("description of %d bytes, and this text:\n%s", len(m.Changes[0].Description), m.Text)
	}
}

func TestSummaryDoesNotCountRemovedJobAsOK(t *testing.T) {
	removal := alertEvent(2, model.AlertFailed, true)
	removal.Event.Job = "gone"
	removal.Event.Run = ""
	m := newTestComposer("").compose([]sinks.Record{alertEvent(1, model.AlertFailed, true), removal})
	if want := "1 ok again, 1 job removed"; m.Title != want {
		t.Errorf("title = %q, want %q", m.Title, want)
	}
}

func TestRecoveryNamesMachinesInMaintenance(t *testing.T) {
	for count, want := range []string{"", "db1 (in maintenance)", "2 machines in maintenance"} {
		composer := newTestComposer("")
		composer.Targets = func(_ string, _ uint32, yield func(model.Target) bool) {
			yield(model.Target{Machine: "web1", State: model.OK})
			for range count {
				yield(model.Target{Machine: "db1", State: model.InMaintenance})
			}
		}
		title := composer.compose([]sinks.Record{alertEvent(1, model.AlertFailed, true)}).Title
		if _, got, _ := strings.Cut(title, ", but skipped "); got != want {
			t.Errorf("title = %q, want it to name as skipped: %q", title, want)
		}
	}
}
