package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// newNotifyingNode returns a node with a job's notifications on two channels, one of which is down.
func newNotifyingNode() *apitest.Node {
	n := apitest.SampleNode()
	at := func(ago time.Duration) int64 { return n.Now().Add(-ago).UnixMilli() }
	n.Configure(func(s *model.Settings) {
		s.Channels = []model.Channel{
			{Name: "chat", Kind: model.ChannelWebhook, URLFile: "/slack"},
			{Name: "ops", Kind: model.ChannelWebhook, URLs: []string{"https://ops.example/secret"}},
		}
	})
	n.SetReaders(
		model.FeedReader{
			Name:          model.ReaderOfChannel("chat"),
			Next:          5,
			StallReason:   "hooks.slack.com does not answer: EOF",
			StalledMillis: at(time.Hour),
			Refused:       2,
			Refusal:       "not delivered within a day",
			RefusedSeqs:   "3 4 ",
			Dropped:       1,
		},
		model.FeedReader{Name: model.ReaderOfChannel("ops"), Next: 30},
	)
	both := []string{"chat", "ops"}
	n.SetAlerts([]model.JobAlert{
		{
			Kind: model.AlertFailed, Run: failedRun, Millis: at(4 * time.Hour), Channels: both,
			Job:   "backup_databases",
			Group: "db",
		},
	},
		model.Event{
			Seq:      3,
			Millis:   at(29 * time.Hour),
			Type:     model.EventAlertRaised,
			State:    "missed",
			Job:      "backup_databases",
			Channels: both,
		},
		model.Event{
			Seq:      4,
			Millis:   at(28 * time.Hour),
			Type:     model.EventAlertEnded,
			State:    "missed",
			Job:      "backup_databases",
			Run:      "backup_databases_1795313100",
			Channels: both,
		},
		model.Event{
			Seq:      9,
			Millis:   at(4 * time.Hour),
			Type:     model.EventAlertRaised,
			State:    "failed",
			Job:      "backup_databases",
			Run:      failedRun,
			Channels: both,
		},
	)
	return n
}

func TestNotifyScreens(t *testing.T) {
	for name, args := range map[string][]string{
		"notify":           {"notify"},
		"notify-json":      {"notify", "-o", "json"},
		"notify-test":      {"notify", "test", "ops"},
		"notify-test-typo": {"notify", "test", "opps"},
		"notify-typo":      {"notify", "tset"},
		"complete-channel": {"__complete", "notify", "test", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := newNotifyingNode()
				code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, args...)
				apitest.AssertGolden(t, name+".golden", transcript(code, out, errs, args))
			})
		})
	}
	failing := newNotifyingNode()
	failing.SetReaders(
		model.FeedReader{
			Name: model.ReaderOfChannel("chat"), Next: 5, StallReason: "hooks.slack.com does not answer: EOF",
			StalledMillis: 1,
		},
		model.FeedReader{
			Name:          model.ReaderOfChannel("ops"),
			Next:          30,
			Refused:       1,
			Refusal:       "the receiver answers 400",
			RefusedMillis: failing.Now().Add(-time.Hour).UnixMilli(),
		},
	)
	_, out, errs := runSpctl(t.Context(), failing, serve(t, failing), nil, "status")
	if !strings.Contains(out, "ops was not notified of 1 change; last error: the receiver answers 400") {
		t.Errorf("output does not report the undelivered change and its error:\n%s%s", out, errs)
	}
	failing.SetReaders(
		model.FeedReader{
			Name: model.ReaderOfChannel("chat"), Next: 5, StallReason: "hooks.slack.com does not answer: EOF",
			StalledMillis: 1,
		},
		model.FeedReader{
			Name:          model.ReaderOfChannel("ops"),
			Next:          30,
			Refused:       1,
			RefusedMillis: failing.Now().Add(-25 * time.Hour).UnixMilli(),
		},
	)
	_, out, errs = runSpctl(t.Context(), failing, serve(t, failing), nil, "status")
	if strings.Contains(out, "not notified") ||
		!strings.Contains(out,
			"notifications to chat are failing: hooks.slack.com does not answer: EOF; see: spctl notify") ||
		strings.Contains(out, "notifications to ops") {
		t.Errorf("want a warning only that notifications to chat are failing; got\n%s%s", out, errs)
	}
	n := apitest.SampleNode()
	if code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "notify"); code != 0 || out != "" || errs == "" {
		t.Errorf("without channels: exit %d, %q, %q; want exit 0 and a note on stderr only", code, out, errs)
	}
}

// Output has its own reader, which may fail while the channel's alerts are delivered.
func TestNotifyListsOutputAndDroppedStarts(t *testing.T) {
	n := newNotifyingNode()
	n.SetReaders(
		model.FeedReader{Name: model.ReaderOfChannel("ops"), Next: 30},
		model.FeedReader{Name: model.OutputReaderOfChannel("ops"), Next: 3, StallReason: "too slow"},
	)
	ops := []string{"ops"}
	n.SetAlerts(nil,
		model.Event{Seq: 3, Type: model.EventOutput, Job: "quota", Run: "quota_1", Channels: ops},
		model.Event{
			Seq: 4, Type: model.EventStartDropped, State: model.StartSkipped, Job: "deploy", Run: "deploy_1",
			Channels: ops,
		},
	)
	_, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "notify")
	words := strings.Join(strings.Fields(out+errs), " ")
	for _, want := range []string{
		"ops webhook ops.example 1", "ops is not accepting messages: too slow", "start-dropped deploy - ops",
		"output quota quota_1 - ops",
	} {
		if !strings.Contains(words, want) {
			t.Errorf("%q is missing:\n%s%s", want, out, errs)
		}
	}
}

func TestNotifyDoesNotCallRemovedJobOK(t *testing.T) {
	n := apitest.New()
	n.Configure(func(s *model.Settings) { s.Channels = []model.Channel{{Name: "ops"}} })
	n.SetAlerts(nil,
		model.Event{Type: model.EventAlertEnded, Job: "gone", Text: "the job was removed"},
		model.Event{Type: model.EventAlertEnded, Job: "fixed", Run: "fixed_1"},
		model.Event{Type: model.EventAlertEnded, Text: "quorum"})
	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "notify")
	assertMatches(t, out, `(?s)ok again +quorum.*ok again +fixed.*removed +gone`)
}
