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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

func TestAlertmanagerGetsOneAlertForAJob(t *testing.T) {
	var got []alert
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil || r.URL.Path != "/api/v2/alerts" {
			t.Errorf("%s: %v", r.URL.Path, err)
		}
	}))
	defer s.Close()
	gone := httptest.NewServer(nil)
	gone.Close()
	a := &Alertmanager{Addresses: []string{gone.URL, s.URL + "/"}, Client: http.DefaultClient, Authorize: func(*http.Request) error { return nil }}
	c := composer("x")
	quorum := event(4, saltpeter.AlertQuorum, false)
	quorum.Job, quorum.Group, quorum.Text = "", "", "The cluster can't lose another of its 3 nodes"
	if err := a.Send(t.Context(), c.message([]sinks.Record{event(1, saltpeter.AlertFailed, false), event(2, saltpeter.AlertMissed, false), event(3, saltpeter.AlertMissed, true), quorum})); err != nil {
		t.Fatal(err)
	}
	if len(got) != 4 || got[0].Labels["alertname"] != "SaltpeterJobFailed" || got[0].Labels["job_name"] != "back up" || got[3].Labels["alertname"] != "SaltpeterCannotLoseANode" {
		t.Fatalf("%+v", got)
	}
	for i := range 2 {
		if len(got[i+1].Labels) != len(got[0].Labels) || got[i+1].Labels["alertname"] != got[0].Labels["alertname"] {
			t.Errorf("another alert: %v, %v", got[0].Labels, got[i+1].Labels)
		}
	}
	ends, err := time.Parse(time.RFC3339, got[2].EndsAt)
	if err != nil || time.Until(ends) > 0 || got[2].StartsAt > got[2].EndsAt || got[0].EndsAt <= got[2].EndsAt || got[0].Annotations["command"] == "" {
		t.Errorf("%+v", got)
	}
	if err := a.Send(t.Context(), c.Test("n", "am")); err == nil || !strings.Contains(err.Error(), "does not answer") || got[0].StartsAt == "" || got[0].StartsAt >= got[0].EndsAt {
		t.Errorf("a test that nobody is told of: %v, %+v", err, got)
	}
	a.Addresses = a.Addresses[:1]
	if a.Send(t.Context(), c.message([]sinks.Record{quorum})) == nil {
		t.Error("nobody took it, and that is no error")
	}
}

func TestWhatIsNotOverIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &answers{}
		c := &Channel{Name: "ops", Sender: a, Composer: composer("x"), Ended: func() []sinks.Record { return nil }, Active: func() []sinks.Record { return []sinks.Record{event(1, saltpeter.AlertFailed, false)} }}
		for range 10 {
			c.Keep(t.Context(), sinks.StatusReporter{})
			time.Sleep(repeatEvery / 2)
		}
		if len(a.got) != 5 {
			t.Errorf("%d times", len(a.got))
		}
	})
}

// A member of a cluster of Alertmanagers that was away hears of each alert that has ended meanwhile, also from the next leader.
func TestAlertmanagersThatWereAwayHearWhatIsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &answers{}
		job := func(name string, over bool) sinks.Record {
			r := event(1, saltpeter.AlertFailed, over)
			r.Job = name
			return r
		}
		c := &Channel{
			Name: "ops", Sender: a, Composer: composer("x"), Ended: func() []sinks.Record { return []sinks.Record{job("before", true), job("again", true)} },
			Active: func() []sinks.Record { return []sinks.Record{job("again", false)} },
		}
		told := func() string {
			a.got = nil
			time.Sleep(c.Keep(t.Context(), sinks.StatusReporter{}).Again)
			var all []string
			for _, m := range a.got {
				for _, change := range m.Changes {
					all = append(all, fmt.Sprint(change.Job, " ", change.Over))
				}
			}
			return strings.Join(all, ", ")
		}
		if got := told(); got != "before true, again false" {
			t.Error(got)
		}
		if err := c.Bring(t.Context(), []sinks.Record{job("now", true)}, sinks.StatusReporter{}); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			if got := told(); got != "before true, now true, again false" {
				t.Error(got)
			}
		}
		time.Sleep(alertLife)
		if got := told(); got != "again false" {
			t.Error(got)
		}
	})
}

// After each success a job's address is called; one that does not answer is called again, and the mark waits for it.
func TestHeartbeats(t *testing.T) {
	var calls []string
	fail := true
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls = append(calls, r.Method+r.URL.Path)
		if fail {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer s.Close()
	h := &Heartbeats{Client: http.DefaultClient, Failing: saltpeter.JobProblems{}, OK: func(run string) bool { return run == "late" }, Address: func(job string) string {
		return map[string]string{"a": s.URL + "/a", "b": s.URL + "/b"}[job]
	}}
	ended := func(seq uint64, job, state string) sinks.Record {
		return sinks.Record{Event: saltpeter.Event{Seq: seq, Type: saltpeter.EventRunFinished, Job: job, State: state}}
	}
	late := sinks.Record{Event: saltpeter.Event{Seq: 9, Type: saltpeter.EventMachineResult, Job: "b", Run: "late", Again: true}}
	for _, r := range []sinks.Record{ended(1, "a", "failed"), ended(1, "c", "ok")} {
		if h.Wants(&r.Event) {
			t.Errorf("wants %+v", r.Event)
		}
	}
	ok := ended(5, "a", "ok")
	if !h.Wants(&ok.Event) || !h.Wants(&late.Event) {
		t.Error("does not want a success")
	}
	tell := sinks.StatusReporter{Refused: func(_ uint64, text string) { t.Error(text) }}
	if err := h.Bring(t.Context(), []sinks.Record{ok}, tell); err != nil {
		t.Fatal(err)
	}
	kept := h.Keep(t.Context(), tell)
	if kept.Oldest != 5 || kept.Again == 0 || len(calls) != 1 || !strings.HasPrefix(kept.Problem, "a\t") || !strings.Contains(kept.Problem, " answers 502") {
		t.Errorf("after a failure: %+v, %v", kept, calls)
	}
	fail = false
	h.waiting["a"].next = time.Time{} // its time has come
	if err := h.Bring(t.Context(), []sinks.Record{late}, tell); err != nil {
		t.Fatal(err)
	}
	slices.Sort(calls)
	if kept := h.Keep(t.Context(), tell); kept != (sinks.Kept{}) || !slices.Equal(calls, []string{"GET/a", "GET/a", "GET/b"}) {
		t.Errorf("%+v, %v", kept, calls)
	}
}

// Services answer with status 200 to calls that they don't take.
func TestHeartbeatsThatNobodyTakes(t *testing.T) {
	answer := ""
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, answer) }))
	defer s.Close()
	host, address := strings.TrimPrefix(s.URL, "http://"), s.URL
	h := &Heartbeats{Client: http.DefaultClient, Failing: saltpeter.ParseJobProblems("backup\twhat the last leader knew\ngone\tx"), Address: func(job string) string {
		if job == "gone" {
			return ""
		}
		return address
	}}
	if kept := h.Keep(t.Context(), sinks.StatusReporter{}); kept.Problem != "backup\twhat the last leader knew" {
		t.Errorf("a new leader: %+v", kept)
	}
	for text, want := range map[string]string{
		"OK (not found)": "not found", "OK (rate limited)\n": "rate limited", `{"ok":false,"msg":"Monitor not found"}`: `{"ok":false,"msg":"Monitor not found"}`,
		"OK": "", "": "", `{"ok":true}`: "", "Got it, thanks.": "", "<html>ok</html>": "",
	} {
		answer = text
		if err := h.Bring(t.Context(), []sinks.Record{{Event: saltpeter.Event{Seq: 1, Type: saltpeter.EventRunFinished, Job: "backup"}}}, sinks.StatusReporter{}); err != nil {
			t.Fatal(err)
		}
		if want != "" {
			want = "backup\t" + host + " answers: " + want
		}
		if kept := h.Keep(t.Context(), sinks.StatusReporter{}); kept.Problem != want {
			t.Errorf("%q: %q, want %q", text, kept.Problem, want)
		}
	}
	answer = "OK (not found)"
	if err := h.Bring(t.Context(), []sinks.Record{{Event: saltpeter.Event{Seq: 1, Type: saltpeter.EventRunFinished, Job: "backup"}}}, sinks.StatusReporter{}); err != nil {
		t.Fatal(err)
	}
	address += "/right"
	if kept := h.Keep(t.Context(), sinks.StatusReporter{}); kept.Problem != "" {
		t.Errorf("the address was changed: %+v", kept)
	}
}
