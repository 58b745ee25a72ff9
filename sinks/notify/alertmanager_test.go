package notify

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

func TestAlertmanagerUsesOneAlertPerJob(t *testing.T) {
	var got []alertmanagerAlert
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			return
		}
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil || r.URL.Path != "/api/v2/alerts" {
			t.Errorf("request to %s, decode error %v, want JSON at /api/v2/alerts", r.URL.Path, err)
		}
	}))
	defer server.Close()
	closedServer := httptest.NewServer(nil)
	closedServer.Close()
	alertmanager := &Alertmanager{
		Addresses: []string{closedServer.URL, server.URL + "/"},
		Client:    http.DefaultClient,
		Authorize: func(*http.Request) error { return nil },
	}
	composer := newTestComposer("x")
	quorum := alertEvent(4, model.AlertQuorum, false)
	quorum.Job = ""
	quorum.Group = ""
	quorum.Text = "The cluster can't lose another of its 3 nodes"
	events := []sinks.Record{
		alertEvent(1, model.AlertFailed, false),
		alertEvent(2, model.AlertMissed, false),
		alertEvent(3, model.AlertMissed, true),
		quorum,
	}
	if err := alertmanager.Send(t.Context(), composer.compose(events)); err != nil {
		t.Fatal(err)
	}
	if len(got) != 4 || got[0].Labels["alertname"] != "SaltpeterJobFailed" || got[0].Labels["job_name"] != "back up" ||
		got[3].Labels["alertname"] != "SaltpeterCannotLoseANode" {
		t.Fatalf("alerts = %+v, want 4, from SaltpeterJobFailed to SaltpeterCannotLoseANode", got)
	}
	for i := range 2 {
		if len(got[i+1].Labels) != len(got[0].Labels) || got[i+1].Labels["alertname"] != got[0].Labels["alertname"] {
			t.Errorf("labels %v and %v differ, want the same alert for one job", got[0].Labels, got[i+1].Labels)
		}
	}
	ends, err := time.Parse(time.RFC3339, got[2].EndsAt)
	if err != nil || time.Until(ends) > 0 || got[2].StartsAt > got[2].EndsAt || got[0].EndsAt <= got[2].EndsAt ||
		got[0].Annotations["command"] == "" {
		t.Errorf("alerts = %+v, want the third resolved and the first active with a command", got)
	}
	if expires, _ := time.Parse(time.RFC3339, got[0].EndsAt); time.Until(expires) < 23*time.Hour {
		t.Errorf("the job's alert expires at %s, want it to outlast a day without a leader", got[0].EndsAt)
	}
	if err := alertmanager.Send(t.Context(), composer.TestMessage("n", "am")); err == nil ||
		!strings.Contains(err.Error(), "does not answer") || got[0].StartsAt == "" || got[0].StartsAt >= got[0].EndsAt {
		t.Errorf("test message: err = %v, alerts = %+v, want a connection error and a valid alert", err, got)
	}
	alertmanager.Addresses = alertmanager.Addresses[:1]
	if alertmanager.Send(t.Context(), composer.compose([]sinks.Record{quorum})) == nil {
		t.Error("Send succeeded although no Alertmanager is reachable")
	}
}

func TestChannelRepeatsActiveAlerts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender := &scriptedSender{}
		c := &Channel{
			Name:           "ops",
			Sender:         sender,
			Composer:       newTestComposer("x"),
			ResolvedAlerts: func() []sinks.Record { return nil },
			OpenAlerts:     func() []sinks.Record { return []sinks.Record{alertEvent(1, model.AlertFailed, false)} },
		}
		for range 10 {
			c.DoDueWork(t.Context(), sinks.StatusReporter{})
			time.Sleep(repeatInterval / 2)
		}
		if len(sender.messages) != 5 {
			t.Errorf("sent %d messages, want 5", len(sender.messages))
		}
	})
}

// An Alertmanager instance that was down must still learn of each alert that was resolved in the meantime, even after a
// change of leader.
func TestChannelRepeatsResolvedAlerts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender := &scriptedSender{}
		jobAlert := func(name string, resolved bool) sinks.Record {
			r := alertEvent(1, model.AlertFailed, resolved)
			r.Job = name
			return r
		}
		c := &Channel{
			Name:     "ops",
			Sender:   sender,
			Composer: newTestComposer("x"),
			ResolvedAlerts: func() []sinks.Record {
				return []sinks.Record{jobAlert("before", true), jobAlert("again", true)}
			},
			OpenAlerts: func() []sinks.Record { return []sinks.Record{jobAlert("again", false)} },
		}
		repeatedChanges := func() string {
			sender.messages = nil
			time.Sleep(c.DoDueWork(t.Context(), sinks.StatusReporter{}).NextDelay)
			var changes []string
			for _, m := range sender.messages {
				for _, change := range m.Changes {
					changes = append(changes, fmt.Sprint(change.Job, " ", change.Resolved))
				}
			}
			return strings.Join(changes, ", ")
		}
		if got := repeatedChanges(); got != "before true, again false" {
			t.Error(got)
		}
		if err := c.Deliver(t.Context(), []sinks.Record{jobAlert("now", true)}, sinks.StatusReporter{}); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			if got := repeatedChanges(); got != "before true, now true, again false" {
				t.Error(got)
			}
		}
		time.Sleep(alertTTL)
		if got := repeatedChanges(); got != "again false" {
			t.Error(got)
		}
	})
}

// A job's URL is requested after each success. A failed request is retried, and holds back the cursor until then.
func TestHeartbeatsRetryFailedRequest(t *testing.T) {
	var calls []string
	fail := true
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls = append(calls, r.Method+r.URL.Path)
		if fail {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer s.Close()
	h := &Heartbeats{
		Client:  http.DefaultClient,
		Failing: model.StallReasons{},
		Address: func(job string) string {
			return map[string]string{"a": s.URL + "/a", "b": s.URL + "/b"}[job]
		},
	}
	finishedEvent := func(seq uint64, job, state string) sinks.Record {
		return sinks.Record{Seq: seq, Type: model.EventRunFinished, Job: job, State: state}
	}
	late := sinks.Record{Seq: 9, Type: model.EventJobSucceeded, Job: "b"}
	for _, r := range []sinks.Record{finishedEvent(1, "a", "failed"), finishedEvent(1, "c", "ok")} {
		if h.Wants(&r.Event) {
			t.Errorf("Wants(%+v) = true, want false", r.Event)
		}
	}
	ok := finishedEvent(5, "a", "ok")
	if !h.Wants(&ok.Event) || !h.Wants(&late.Event) {
		t.Error("Wants = false for a successful run, want true")
	}
	reporter := sinks.StatusReporter{OnRejected: func(_ uint64, text string) { t.Error(text) }}
	if err := h.Deliver(t.Context(), []sinks.Record{ok}, reporter); err != nil {
		t.Fatal(err)
	}
	status := h.DoDueWork(t.Context(), reporter)
	if status.OldestPendingSeq != 5 || status.NextDelay == 0 || len(calls) != 1 ||
		!strings.HasPrefix(status.Warning, "a\t") ||
		!strings.Contains(status.Warning, " returned HTTP 502") {
		t.Errorf("status = %+v, calls = %v, want one call, a 502 problem and a retry of event 5", status, calls)
	}
	fail = false
	h.pending["a"].nextAttempt = time.Time{} // make the retry due now
	if err := h.Deliver(t.Context(), []sinks.Record{late}, reporter); err != nil {
		t.Fatal(err)
	}
	slices.Sort(calls)
	if status := h.DoDueWork(t.Context(), reporter); status != (sinks.PendingWork{}) ||
		!slices.Equal(calls, []string{"GET/a", "GET/a", "GET/b"}) {
		t.Errorf("status = %+v, calls = %v, want an empty status, a retried and b called once", status, calls)
	}
}

// Some services respond with status 200 even to requests that they reject.
func TestHeartbeatsDetectRejectionInBody(t *testing.T) {
	response := ""
	s := httptest.NewServer(
		http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, response) }))
	defer s.Close()
	host, address := strings.TrimPrefix(s.URL, "http://"), s.URL
	h := &Heartbeats{
		Client:  http.DefaultClient,
		Failing: model.ParseStallReasons("backup\twhat the last leader knew\ngone\tx"),
		Address: func(job string) string {
			if job == "gone" {
				return ""
			}
			return address
		},
	}
	if status := h.DoDueWork(t.Context(),
		sinks.StatusReporter{}); status.Warning != "backup\twhat the last leader knew" {
		t.Errorf("new leader's status = %+v, want the previous leader's problem", status)
	}
	for text, want := range map[string]string{
		"OK (not found)":                         "not found",
		"OK (rate limited)\n":                    "rate limited",
		`{"ok":false,"msg":"Monitor not found"}`: `{"ok":false,"msg":"Monitor not found"}`,
		"OK":                                     "",
		"":                                       "",
		`{"ok":true}`:                            "",
		"Got it, thanks.":                        "",
		"<html>ok</html>":                        "",
	} {
		response = text
		finished := sinks.Record{Seq: 1, Type: model.EventRunFinished, Job: "backup"}
		if err := h.Deliver(t.Context(), []sinks.Record{finished}, sinks.StatusReporter{}); err != nil {
			t.Fatal(err)
		}
		if want != "" {
			want = "backup\t" + host + " responded: " + want
		}
		if status := h.DoDueWork(t.Context(), sinks.StatusReporter{}); status.Warning != want {
			t.Errorf("body %q: problem = %q, want %q", text, status.Warning, want)
		}
	}
	response = "OK (not found)"
	finished := sinks.Record{Seq: 1, Type: model.EventRunFinished, Job: "backup"}
	if err := h.Deliver(t.Context(), []sinks.Record{finished}, sinks.StatusReporter{}); err != nil {
		t.Fatal(err)
	}
	address += "/right"
	if status := h.DoDueWork(t.Context(), sinks.StatusReporter{}); status.Warning != "" {
		t.Errorf("status after the address changed = %+v, want no problem", status)
	}
}

func TestHeartbeatsStopRetryingRemovedURL(t *testing.T) {
	s := httptest.NewServer(http.NotFoundHandler())
	defer s.Close()
	address := s.URL
	h := &Heartbeats{
		Client:  s.Client(),
		Failing: model.StallReasons{},
		Address: func(string) string { return address },
	}
	finished := sinks.Record{Seq: 1, Type: model.EventRunFinished, Job: "backup"}
	if err := h.Deliver(t.Context(), []sinks.Record{finished}, sinks.StatusReporter{}); err != nil {
		t.Fatal(err)
	}

	address = ""
	if status := h.DoDueWork(t.Context(), sinks.StatusReporter{}); status != (sinks.PendingWork{}) {
		t.Errorf("status after the address was removed = %+v, want nothing pending", status)
	}
}
