package search

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

// fakeServer responds like Elasticsearch and OpenSearch. It is an http.RoundTripper and needs no network, so it works
// with the fake clock of synctest.
type fakeServer struct {
	mu         sync.Mutex
	docs       map[string]string // by index and ID
	duplicates int               // attempts to create an existing document
	// If intercept is set and returns a non-zero status, that is the response to the whole request. If itemStatus is
	// set, it decides the result for each document.
	intercept  func(path string, size int) (status int, body string)
	itemStatus func(doc string) (status int, errorType string)
}

func (f *fakeServer) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.intercept != nil {
		if status, text := f.intercept(r.URL.Path, len(body)); status != 0 {
			return newResponse(status, text), nil
		}
	}
	if r.Method == http.MethodPut {
		return newResponse(http.StatusOK, "{}"), nil
	}
	return newResponse(http.StatusOK, f.create(string(body))), nil
}

func newResponse(status int, text string) *http.Response {
	rec := httptest.NewRecorder()
	rec.WriteHeader(status)
	rec.Body.WriteString(text)
	return rec.Result()
}

func (f *fakeServer) create(body string) string {
	var items []string
	lines := bufio.NewScanner(strings.NewReader(body))
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var action struct {
			Create struct {
				Index string `json:"_index"`
				ID    string `json:"_id"`
			}
		}
		if err := json.Unmarshal(lines.Bytes(), &action); err != nil || !lines.Scan() {
			return "{}"
		}
		doc, key := lines.Text(), action.Create.Index+"/"+action.Create.ID
		status, errorType := 201, ""
		if f.itemStatus != nil {
			status, errorType = f.itemStatus(doc)
		}
		if _, exists := f.docs[key]; exists && status == 201 {
			status, errorType = 409, "version_conflict_engine_exception"
			f.duplicates++
		}
		if status == 201 {
			f.docs[key] = doc
		}
		items = append(items,
			fmt.Sprintf(`{"create":{"status":%d,"error":{"type":%q,"reason":"r"}}}`, status, errorType))
	}
	return `{"items":[` + strings.Join(items, ",") + `]}`
}

type fakeOutputs map[uint64]string

func (o fakeOutputs) ReadOutput(ref model.TargetRef, off int64, p []byte) (int, error) {
	return strings.NewReader(o[ref.Run]).ReadAt(p, off)
}

func (o fakeOutputs) Gaps(model.TargetRef) ([]model.OutputGap, error) { return nil, nil }

type noHistory struct{}

func (noHistory) CauseAndDuration(*model.Event) (string, time.Duration) { return "tick", -1 }

// fakeFeed is a change feed with fixed events.
type fakeFeed []sinks.Record

func (f fakeFeed) Records(from uint64, yield func(sinks.Record) bool) error {
	for _, r := range f {
		if r.Seq >= from && !yield(r) {
			break
		}
	}
	return nil
}

func (fakeFeed) Changed() <-chan struct{} { return nil }

// mustDeliver delivers events to f through a new Writer, and waits until no documents are pending. It returns the
// problems and rejections that the Writer reported.
func mustDeliver(t *testing.T, f *fakeServer, o fakeOutputs, events ...model.Event) (problems, rejected []string) {
	t.Helper()
	f.docs = map[string]string{}
	server := Server{
		Addresses: []string{"http://es"},
		Index:     "saltpeter",
		Client:    &http.Client{Transport: f},
		Authorize: func(*http.Request) error { return nil },
	}
	w := &Writer{Cluster: "c", Server: server, Outputs: o, History: noHistory{}, Log: slog.New(slog.DiscardHandler)}
	var feed fakeFeed
	for i, e := range events {
		e.Seq, e.Millis = uint64(i+1), 1795407968457
		if !w.Wants(&e) {
			t.Fatalf("Wants(%v) = false, want true", e)
		}
		feed = append(feed, sinks.Record{Event: e, Encoded: fmt.Append(nil, i)})
	}
	w.Feed = feed
	ctx, cancel := context.WithTimeout(t.Context(), 30*24*time.Hour)
	defer cancel()
	reporter := sinks.StatusReporter{
		OnBlocked:  func(text string) { problems = append(problems, text) },
		OnRejected: func(_ uint64, text string) { rejected = append(rejected, text) },
	}
	if err := w.Deliver(ctx, feed, reporter); err != nil {
		t.Fatal(err)
	}
	for work := w.DoDueWork(ctx, reporter); work != (sinks.PendingWork{}); work = w.DoDueWork(ctx, reporter) {
		problems = append(problems, work.Warning)
		time.Sleep(work.NextDelay)
	}
	return problems, rejected
}

func resultEvent(run uint64, stored int) model.Event {
	return model.Event{
		Type:        model.EventMachineResult,
		Job:         "backup",
		Group:       "db",
		Run:         "backup_1",
		Machine:     "db1",
		State:       "ok",
		Ref:         model.TargetRef{Run: run},
		StoredBytes: uint64(stored),
	}
}

// Documents must have the keys of the Python Saltpeter in the same order, because dashboards and alerts depend on them.
func TestDocumentsMatchPythonFormat(t *testing.T) {
	f := &fakeServer{}
	mustDeliver(t, f, fakeOutputs{1: "10%\rdone\n"}, resultEvent(1, 9),
		model.Event{
			Type:    model.EventRunFinished,
			Job:     "backup",
			Group:   "db",
			Run:     "backup_1",
			State:   "failed",
			OKCount: 2,
			Counted: 3,
		})
	want := map[string]bool{
		`{"job_name":"backup","group":"db","job_instance":"backup_1","@timestamp":"2026-11-23T04:26:08.457000+00:00",` +
			`"return_code":0,"machine":"db1","output":"done\n","msg_type":"machine_result","state":"ok",` +
			`"cause":"tick"}`: true,
		`{"job_name":"backup","group":"db","job_instance":"backup_1","@timestamp":"2026-11-23T04:26:08.457000+00:00",` +
			`"return_code":1,"machine":"","output":"Completed: 2/3 targets successful","msg_type":"end",` +
			`"state":"failed","cause":"tick"}`: true,
	}
	for key, doc := range f.docs {
		if !want[doc] || !strings.HasPrefix(key, "saltpeter-2026.11.23/") {
			t.Errorf("document %s = %s, want an expected body in index saltpeter-2026.11.23", key, doc)
		}
	}
	if len(f.docs) != 2 {
		t.Errorf("got %d documents, want 2", len(f.docs))
	}
}

// The number of requests to an unavailable server hardly depends on how many documents are waiting.
func TestWriterBacksOffWhileServerIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requests, start := 0, time.Now()
		f := &fakeServer{intercept: func(string, int) (int, string) {
			requests++
			if time.Since(start) < time.Minute {
				return 503, ""
			}
			return 0, ""
		}}
		var events []model.Event
		for i := range 500 {
			events = append(events, resultEvent(uint64(i), 0))
		}
		mustDeliver(t, f, fakeOutputs{}, events...)
		if len(f.docs) != 500 || requests > 30 {
			t.Errorf("%d documents after %d requests, want 500 after at most 30", len(f.docs), requests)
		}
	})
}

// A read-only or closed index does not delay other indices. Its documents wait for up to a week.
func TestBlockedIndexDoesNotDelayOthers(t *testing.T) {
	for _, days := range []int{1, 9} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			f := &fakeServer{docs: map[string]string{}}
			f.itemStatus = func(doc string) (int, string) {
				if strings.Contains(doc, `"old"`) && time.Since(start) < time.Duration(days)*24*time.Hour {
					return 403, "cluster_block_exception"
				}
				return 201, ""
			}
			var feed fakeFeed
			for i := range 1000 {
				e := resultEvent(uint64(i), 0)
				e.Seq = uint64(i + 1)
				e.Job = "new"
				e.Millis = start.UnixMilli()
				if i < 500 {
					e.Job = "old"
					e.Millis = start.Add(-time.Hour).UnixMilli()
				}
				feed = append(feed, sinks.Record{Event: e, Encoded: fmt.Append(nil, i)})
			}
			server := Server{
				Addresses: []string{"http://es"},
				Index:     "saltpeter",
				Client:    &http.Client{Transport: f},
				Authorize: func(*http.Request) error { return nil },
			}
			w := &Writer{
				Cluster: "c",
				Server:  server,
				Outputs: fakeOutputs{},
				History: noHistory{},
				Feed:    feed,
				Log:     slog.New(slog.DiscardHandler),
			}
			rejected := 0
			reporter := sinks.StatusReporter{
				OnBlocked: func(text string) { t.Error(text) }, OnRejected: func(uint64, string) { rejected++ },
			}
			if err := w.Deliver(t.Context(), feed, reporter); err != nil {
				t.Fatal(err)
			}
			work := w.DoDueWork(t.Context(), reporter)
			reportsBlock := strings.HasPrefix(work.Warning, "saltpeter-1999.12.31: cluster_block_exception")
			if len(f.docs) != 500 || work.OldestPendingSeq != 1 || !reportsBlock || time.Since(start) != 0 {
				t.Errorf("%d documents after %s, status %+v, want 500 at once and the block reported",
					len(f.docs), time.Since(start), work)
			}
			for ; work != (sinks.PendingWork{}); work = w.DoDueWork(t.Context(), reporter) {
				time.Sleep(time.Hour)
			}
			if len(f.docs)+rejected != 1000 || (rejected > 0) != (days > 7) {
				t.Errorf("after %d days: %d stored, %d rejected, want 1000 in all, rejections only after day 7",
					days, len(f.docs), rejected)
			}
		})
	}
}

// If the change feed drops events while their index is blocked, the Writer reports the loss.
func TestWriterReportsDocumentsDroppedFromFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		status := 403
		f := &fakeServer{
			docs:       map[string]string{},
			itemStatus: func(string) (int, string) { return status, "cluster_block_exception" },
		}
		var feed fakeFeed
		for i := range 3 {
			e := resultEvent(uint64(i), 0)
			e.Seq, e.Millis = uint64(i+1), time.Now().UnixMilli()
			feed = append(feed, sinks.Record{Event: e, Encoded: fmt.Append(nil, i)})
		}
		server := Server{
			Addresses: []string{"http://es"},
			Index:     "saltpeter",
			Client:    &http.Client{Transport: f},
			Authorize: func(*http.Request) error { return nil },
		}
		w := &Writer{
			Cluster: "c",
			Server:  server,
			Outputs: fakeOutputs{},
			History: noHistory{},
			Feed:    feed,
			Log:     slog.New(slog.DiscardHandler),
		}
		rejected := ""
		reporter := sinks.StatusReporter{
			OnBlocked:  func(text string) { t.Error(text) },
			OnRejected: func(event uint64, text string) { rejected += fmt.Sprint(event, text) },
		}
		if err := w.Deliver(t.Context(), feed, reporter); err != nil {
			t.Fatal(err)
		}
		status, w.Feed = 201, feed[2:]
		time.Sleep(postponedRetryInterval)
		if work := w.DoDueWork(t.Context(), reporter); work != (sinks.PendingWork{}) || len(f.docs) != 1 ||
			!strings.HasPrefix(rejected, "1saltpeter-") || !strings.Contains(rejected, "feed_total") {
			t.Errorf("status %+v, %d documents, rejection %q, want idle, 1, and a feed_total hint",
				work, len(f.docs), rejected)
		}
	})
}

// For any server response, each document ends up either stored once or reported as rejected.
func TestWriterHandlesServerErrors(t *testing.T) {
	for name, test := range map[string]struct {
		newServer                  func() *fakeServer
		wantStored                 int
		wantProblem, wantRejection string
	}{
		"away": {func() *fakeServer {
			n := 0
			return &fakeServer{intercept: func(path string, _ int) (int, string) {
				n++
				if path == "/_bulk" && n < 8 {
					return 503, `{"error":{"type":"cluster_block_exception","reason":"no master"}}`
				}
				return 0, ""
			}}
		}, 3, "no master", ""},
		"no right to make indices": {func() *fakeServer {
			return &fakeServer{intercept: func(path string, _ int) (int, string) {
				if path != "/_bulk" {
					return 403, "{}"
				}
				return 0, ""
			}}
		}, 3, "", ""},
		"queue full": {func() *fakeServer {
			n := 0
			return &fakeServer{itemStatus: func(string) (int, string) {
				n++
				if n%2 == 1 {
					return 429, "es_rejected_execution_exception"
				}
				return 201, ""
			}}
		}, 3, "es_rejected_execution_exception", ""},
		"closed index": {func() *fakeServer {
			n := 0
			return &fakeServer{itemStatus: func(string) (int, string) {
				n++
				if n < 7 {
					return 400, "index_closed_exception"
				}
				return 201, ""
			}}
		}, 3, "index_closed_exception", ""},
		"a document that is none": {func() *fakeServer {
			return &fakeServer{itemStatus: func(doc string) (int, string) {
				if strings.Contains(doc, "two") {
					return 400, "document_parsing_exception"
				}
				return 201, ""
			}}
		}, 2, "", "document_parsing_exception"},
		"a pipeline that is gone": {func() *fakeServer {
			n := 0
			return &fakeServer{itemStatus: func(string) (int, string) {
				n++
				if n < 4 {
					return 400, "illegal_argument_exception"
				}
				return 201, ""
			}}
		}, 3, "illegal_argument_exception", ""},
		"a mapping that knows the old fields alone": {func() *fakeServer {
			return &fakeServer{itemStatus: func(doc string) (int, string) {
				if strings.Contains(doc, `"state"`) {
					return 400, "strict_dynamic_mapping_exception"
				}
				return 201, ""
			}}
		}, 3, "", ""},
		"small requests only": {func() *fakeServer {
			return &fakeServer{intercept: func(_ string, size int) (int, string) {
				if size > 1500 {
					return 413, ""
				}
				return 0, ""
			}}
		}, 3, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := test.newServer()
				long := strings.Repeat("x", 3000)
				problems, rejected := mustDeliver(t, f, fakeOutputs{1: "one", 2: "two", 3: long}, resultEvent(1, 3),
					resultEvent(2, 3), resultEvent(3, 3000))
				if len(f.docs) != test.wantStored || f.duplicates > 0 {
					t.Errorf("%d documents stored, %d duplicates, want the case's count and no duplicates",
						len(f.docs), f.duplicates)
				}
				if got := strings.Join(problems, "\n"); !strings.Contains(got, test.wantProblem) ||
					(test.wantProblem == "" && got != "") {
					t.Errorf("problems = %s, want the case's wantProblem", got)
				}
				if got := strings.Join(rejected, "\n"); !strings.Contains(got, test.wantRejection) ||
					(test.wantRejection == "" && got != "") {
					t.Errorf("rejections = %s, want the case's wantRejection", got)
				}
			})
		})
	}
}
