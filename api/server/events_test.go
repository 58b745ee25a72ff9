package server_test

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

func sampleEvents() []model.Event {
	return []model.Event{
		{Type: model.EventRunClaimed, Job: "a", Run: "a_1"},
		{Type: model.EventMachineResult, Job: "a", Run: "a_1", Machine: "m1", State: "failed", Code: 7},
		{Type: model.EventRunFinished, Job: "a", Run: "a_1", State: "failed", Counted: 1},
		{Type: model.EventRunClaimed, Job: "b", Run: "b_2"},
		{Type: model.EventSkipped, Job: "b", Text: "paused"},
		{Type: model.EventWindowSet, Actor: "mira", Text: "all"},
		{Type: model.EventNodeChanged, Text: "sp-2"},
	}
}

// readEventIDs reads a stream to its end and returns its event IDs, separated by spaces. A gap event appears as "gap".
func readEventIDs(t *testing.T, body io.Reader) string {
	t.Helper()
	b, err := io.ReadAll(body)
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for line := range strings.Lines(string(b)) {
		line = strings.TrimSpace(line)
		if id, ok := strings.CutPrefix(line, "id: "); ok {
			ids = append(ids, id)
		}
		if line == "event: gap" {
			ids = append(ids, "gap")
		}
	}
	return strings.Join(ids, " ")
}

func TestEventsFilterByTopic(t *testing.T) {
	n := apitest.New()
	n.AddEvents(sampleEvents()...)
	n.AddEvents(model.Event{Type: model.EventNodeChanged, Job: `c, "d"`},
		model.Event{Type: model.EventNodeChanged, Job: "10%"})
	h := newServer(t, n).Handler(server.OriginNetwork)
	for query, want := range map[string]string{
		"":                                   "1-1 1-2 1-3 1-4 1-5 1-6 1-7 1-8 1-9",
		"&topics=runs":                       "1-1 1-3 1-4",
		"&topics=machines,skips":             "1-2 1-5",
		"&topics=maintenance":                "1-6",
		"&topics=cluster":                    "1-7 1-8 1-9",
		"&topics=job:b":                      "1-4 1-5",
		"&topics=run:a_1":                    "1-1 1-2 1-3",
		"&topics=run:a_1,job:b,runs":         "1-1 1-2 1-3 1-4 1-5",
		"&topics=job:none":                   "",
		"&topics=job:c%252C%20%22d%22,skips": "1-5 1-8",
		"&topics=job:10%25":                  "1-9",
		"&topics=job:10%2525":                "1-9",
	} {
		resp := doRequest(h, "GET", "/api/v1/events?follow=false&since=0"+query, "")
		if got := readEventIDs(t, resp.Body); got != want || resp.Header.Get("Content-Type") != "text/event-stream" {
			t.Errorf("%q: %q (%s), want %q", query, got, resp.Header.Get("Content-Type"), want)
		}
	}
}

func TestEventsAboutOutputAndPlannedStarts(t *testing.T) {
	n := apitest.New()
	n.AddEvents(
		model.Event{Type: model.EventOutput, Job: "a"},
		model.Event{Type: model.EventStartPlanned, Job: "a", SinceMillis: 1804298400_000},
		model.Event{Type: model.EventStartDropped, Job: "a", SinceMillis: 1804298400_000},
	)
	h := newServer(t, n).Handler(server.OriginNetwork)
	for topic, want := range map[string]string{"alerts": "1-1", "runs": "1-2 1-3", "cluster": ""} {
		resp := doRequest(h, "GET", "/api/v1/events?follow=false&since=0&topics="+topic, "")
		if got := readEventIDs(t, resp.Body); got != want {
			t.Errorf("%s: %q, want %q", topic, got, want)
		}
	}
	body, err := io.ReadAll(doRequest(h, "GET", "/api/v1/events?follow=false&since=0", "").Body)
	if err != nil || strings.Count(string(body), `"planned":"2027-03-06T02:00:00`) != 2 {
		t.Errorf("err = %v, want the planned time in two events:\n%s", err, body)
	}
}

func TestEventsIncludeRequestID(t *testing.T) {
	n := apitest.New()
	n.AddEvents(model.Event{Type: model.EventWindowSet, Actor: "mira", RequestID: "r-1"},
		model.Event{Type: model.EventSkipped})
	body, err := io.ReadAll(doRequest(newServer(t, n).Handler(server.OriginNetwork), "GET",
		"/api/v1/events?follow=false&since=0", "").Body)
	if got := string(body); err != nil || !strings.Contains(got, `"request_id":"r-1"`) ||
		strings.Count(got, "request_id") != 1 {
		t.Errorf("events = %s, %v, want request ID r-1 exactly once", got, err)
	}
}

func TestEventsResumeAfterID(t *testing.T) {
	n := apitest.New()
	n.AddEvents(sampleEvents()...)
	h := newServer(t, n).Handler(server.OriginNetwork)
	check := func(since, want string) {
		t.Helper()
		resp := doRequest(h, "GET", "/api/v1/events?follow=false", "", "Last-Event-ID: "+since)
		if got := readEventIDs(t, resp.Body); got != want {
			t.Errorf("after %s: %q, want %q", since, got, want)
		}
	}
	check("1-5", "1-6 1-7")
	check("1-7", "")
	check("1-9", "")
	n.DropEvents(5)
	check("1-2", "gap 1-5 1-6 1-7")
	check("1-4", "1-5 1-6 1-7")
	check("0", "1-5 1-6 1-7")
	n.BeginEpoch()
	n.AddEvents(sampleEvents()[:2]...)
	check("1-5", "gap 2-1 2-2")
}

func TestEventsRejectInvalidParameters(t *testing.T) {
	h := newServer(t, apitest.New()).Handler(server.OriginNetwork)
	for _, query := range []string{
		"since=x", "since=1-", "topics=", "topics=run", "topics=job:", "topics=x:y", "follow=perhaps", "topic=runs",
	} {
		resp := doRequest(h, "GET", "/api/v1/events?"+query, "")
		if resp.StatusCode != http.StatusUnprocessableEntity && resp.StatusCode != http.StatusBadRequest {
			t.Errorf("%s: status = %d, want 400 or 422", query, resp.StatusCode)
		}
	}
}

// Without an ID, the stream delivers only new events, and it ends when a new epoch begins.
func TestEventsStreamUntilNewEpoch(t *testing.T) {
	n := apitest.New()
	n.AddEvents(sampleEvents()...)
	srv := httptest.NewServer(newServer(t, n).Handler(server.OriginNetwork))
	defer srv.Close()
	lines := bufio.NewScanner(mustGet(t, srv.URL+"/api/v1/events?topics=runs").Body)
	next := func() string {
		for lines.Scan() {
			if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
				return id
			}
		}
		return "end"
	}
	if !lines.Scan() { // after the first line, the start position is fixed
		t.Fatal(lines.Err())
	}
	for _, want := range []string{"1-7", "1-8", "1-10"} { // the first ID is the start position
		n.AddEvents(sampleEvents()[:2]...)
		if got := next(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	// Read the last event too. Otherwise it may or may not be sent before the epoch ends.
	if got := next(); got != "1-12" {
		t.Errorf("got %s, want 1-12", got)
	}
	n.BeginEpoch()
	if got := next(); got != "end" {
		t.Errorf("got %s after a new epoch began, want the end of the stream", got)
	}
}

func TestEventStreamSendsKeepAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		h := newServer(t, n).Handler(server.OriginNetwork)
		r, w := io.Pipe()
		req := httptest.NewRequestWithContext(t.Context(), "GET", "/api/v1/events", nil)
		ended := make(chan struct{})
		go func() {
			h.ServeHTTP(&pipeResponseWriter{header: http.Header{}, w: w}, req)
			close(ended)
		}()
		lines := bufio.NewScanner(r)
		start := time.Now()
		for lines.Scan() && lines.Text() != ": still here" {
		}
		if elapsed := time.Since(start); elapsed != 15*time.Second {
			t.Errorf("first keep-alive after %v, want 15s", elapsed)
		}
		r.Close()
		<-ended // the handler returns when its next write fails
	})
}

// A client that waits for a rare topic gets its current position with each keep-alive. Otherwise it would reconnect
// with an ID that has long expired.
func TestEventStreamSendsPositionWithKeepAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		h := newServer(t, n).Handler(server.OriginNetwork)
		r, w := io.Pipe()
		req := httptest.NewRequestWithContext(t.Context(), "GET", "/api/v1/events?topics=cluster", nil)
		var group sync.WaitGroup
		group.Go(func() { h.ServeHTTP(&pipeResponseWriter{header: http.Header{}, w: w}, req) })
		group.Go(func() {
			time.Sleep(time.Second / 2)
			for range 40 {
				n.AddEvents(model.Event{Type: model.EventRunClaimed})
				time.Sleep(time.Second)
			}
			r.Close()
		})
		start, lines := time.Now(), bufio.NewScanner(r)
		for _, want := range []string{"0s 1-0", "15s 1-15", "30s 1-30"} {
			for lines.Scan() && !strings.HasPrefix(lines.Text(), "id: ") {
			}
			if got := time.Since(start).String() + " " + strings.TrimPrefix(lines.Text(), "id: "); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		group.Wait()
	})
}

// pipeResponseWriter is an http.ResponseWriter that writes the body to a pipe.
type pipeResponseWriter struct {
	header http.Header
	w      io.Writer
}

func (p *pipeResponseWriter) Header() http.Header         { return p.header }
func (p *pipeResponseWriter) WriteHeader(int)             {}
func (p *pipeResponseWriter) Write(b []byte) (int, error) { return p.w.Write(b) }

// TestOutputEventsResume reads output as server-sent events, resuming from several offsets.
func TestOutputEventsResume(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	n.StartTarget(run.Num, 0)
	n.AppendOutput(run.Num, 0, []byte("hello\n\xff"))
	n.FinishTarget(run.Num, 0, model.OK, 0)
	h := newServer(t, n).Handler(server.OriginNetwork)
	path := "/api/v1/runs/" + run.ID + "/machines/m/output?format=sse"
	for last, want := range map[string]string{"": "7 7", "6": "7 7", "7": "7"} {
		resp := doRequest(h, "GET", path, "", "Last-Event-ID: "+last)
		body := string(mustReadBody(t, resp))
		if got := readEventIDs(t, strings.NewReader(body)); got != want {
			t.Errorf("after %q: ids %q, want %q", last, got, want)
		}
		if !strings.Contains(body, "event: end\n") {
			t.Errorf("after %q: no end event in %q", last, body)
		}
	}
	if got := doRequest(h, "GET", path, "", "Last-Event-ID: x"); got.StatusCode == http.StatusOK {
		t.Error("a Last-Event-ID that is not an offset was accepted")
	}
}
