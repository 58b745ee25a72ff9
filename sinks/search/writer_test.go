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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

// fakeServer answers as Elasticsearch and OpenSearch do. It is asked without a network, so that time can pass in a bubble.
type fakeServer struct {
	mu    sync.Mutex
	docs  map[string]string // by index and id
	twice int               // created again
	// trouble is asked first: it may answer in place of the server, or give one document's error.
	trouble func(path string, size int) (status int, body string)
	item    func(doc string) (status int, errorType string)
}

func (f *fakeServer) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.trouble != nil {
		if status, text := f.trouble(r.URL.Path, len(body)); status != 0 {
			return answerWith(status, text), nil
		}
	}
	if r.Method == http.MethodPut {
		return answerWith(http.StatusOK, "{}"), nil
	}
	return answerWith(http.StatusOK, f.create(string(body))), nil
}

func answerWith(status int, text string) *http.Response {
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
		status, kind := 201, ""
		if f.item != nil {
			status, kind = f.item(doc)
		}
		if _, there := f.docs[key]; there && status == 201 {
			status, kind = 409, "version_conflict_engine_exception"
			f.twice++
		}
		if status == 201 {
			f.docs[key] = doc
		}
		items = append(items, fmt.Sprintf(`{"create":{"status":%d,"error":{"type":%q,"reason":"r"}}}`, status, kind))
	}
	return `{"items":[` + strings.Join(items, ",") + `]}`
}

type outputs map[uint64]string

func (o outputs) Output(ref saltpeter.TargetRef, off int64, p []byte) (int, error) {
	return strings.NewReader(o[ref.Run]).ReadAt(p, off)
}

func (o outputs) Gaps(saltpeter.TargetRef) ([]saltpeter.Gap, error) { return nil, nil }

type noHistory struct{}

func (noHistory) Took(*saltpeter.Event) (string, time.Duration) { return "tick", -1 }

// records is a change feed.
type records []sinks.Record

func (f records) Records(from uint64, yield func(sinks.Record) bool) error {
	for _, r := range f {
		if r.Seq >= from && !yield(r) {
			break
		}
	}
	return nil
}

func (records) Moved() <-chan struct{} { return nil }

// bring has a writer bring events to a server, and tells what it said.
func bring(t *testing.T, f *fakeServer, o outputs, events ...saltpeter.Event) (problems, refused []string) {
	t.Helper()
	f.docs = map[string]string{}
	server := Server{Addresses: []string{"http://es"}, Index: "saltpeter", Client: &http.Client{Transport: f}, Authorize: func(*http.Request) error { return nil }}
	w := &Writer{Cluster: "c", Server: server, Outputs: o, History: noHistory{}, Log: slog.New(slog.DiscardHandler)}
	var all records
	for i, e := range events {
		e.Seq, e.Millis = uint64(i+1), 1795407968457
		if !w.Wants(&e) {
			t.Fatalf("%v is not wanted", e)
		}
		all = append(all, sinks.Record{Event: e, Stored: fmt.Append(nil, i)})
	}
	w.Feed = all
	ctx, cancel := context.WithTimeout(t.Context(), 30*24*time.Hour)
	defer cancel()
	tell := sinks.StatusReporter{Problem: func(text string) { problems = append(problems, text) }, Refused: func(_ uint64, text string) { refused = append(refused, text) }}
	if err := w.Bring(ctx, all, tell); err != nil {
		t.Fatal(err)
	}
	for kept := w.Keep(ctx, tell); kept != (sinks.Kept{}); kept = w.Keep(ctx, tell) {
		problems = append(problems, kept.Problem)
		time.Sleep(kept.Again)
	}
	return problems, refused
}

func result(run uint64, stored int) saltpeter.Event {
	return saltpeter.Event{Type: saltpeter.EventMachineResult, Job: "backup", Group: "db", Run: "backup_1", Machine: "db1", State: "ok",
		Ref: saltpeter.TargetRef{Run: run}, Stored: uint64(stored)}
}

// Documents have the Python program's keys in its order: dashboards and alerts are made of them.
func TestDocumentsHaveTheOldForm(t *testing.T) {
	f := &fakeServer{}
	bring(t, f, outputs{1: "10%\rdone\n"}, result(1, 9),
		saltpeter.Event{Type: saltpeter.EventRunFinished, Job: "backup", Group: "db", Run: "backup_1", State: "failed", OK: 2, Counted: 3})
	want := map[string]bool{
		`{"job_name":"backup","group":"db","job_instance":"backup_1","@timestamp":"2026-11-23T04:26:08.457000+00:00","return_code":0,"machine":"db1","output":"done\n","msg_type":"machine_result","state":"ok","cause":"tick"}`:                  true,
		`{"job_name":"backup","group":"db","job_instance":"backup_1","@timestamp":"2026-11-23T04:26:08.457000+00:00","return_code":1,"machine":"","output":"Completed: 2/3 targets successful","msg_type":"end","state":"failed","cause":"tick"}`: true,
	}
	for key, doc := range f.docs {
		if !want[doc] || !strings.HasPrefix(key, "saltpeter-2026.11.23/") {
			t.Errorf("%s: %s", key, doc)
		}
	}
	if len(f.docs) != 2 {
		t.Errorf("%d documents", len(f.docs))
	}
}

// A server that is away is asked once at a time, however many documents wait.
func TestAServerThatIsAwayIsNotPressed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked, began := 0, time.Now()
		f := &fakeServer{trouble: func(string, int) (int, string) {
			if asked++; time.Since(began) < time.Minute {
				return 503, ""
			}
			return 0, ""
		}}
		var events []saltpeter.Event
		for i := range 500 {
			events = append(events, result(uint64(i), 0))
		}
		bring(t, f, outputs{}, events...)
		if len(f.docs) != 500 || asked > 20 {
			t.Errorf("%d documents after %d requests", len(f.docs), asked)
		}
	})
}

// An index that is read-only or closed keeps nothing from others. Its documents wait for a week.
func TestOneIndexHoldsUpNoOthers(t *testing.T) {
	for _, days := range []int{1, 9} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			f := &fakeServer{docs: map[string]string{}}
			f.item = func(doc string) (int, string) {
				if strings.Contains(doc, `"old"`) && time.Since(began) < time.Duration(days)*24*time.Hour {
					return 403, "cluster_block_exception"
				}
				return 201, ""
			}
			var all records
			for i := range 1000 {
				e := result(uint64(i), 0)
				if e.Seq, e.Millis, e.Job = uint64(i+1), began.UnixMilli(), "new"; i < 500 {
					e.Job, e.Millis = "old", began.Add(-time.Hour).UnixMilli()
				}
				all = append(all, sinks.Record{Event: e, Stored: fmt.Append(nil, i)})
			}
			server := Server{Addresses: []string{"http://es"}, Index: "saltpeter", Client: &http.Client{Transport: f}, Authorize: func(*http.Request) error { return nil }}
			w := &Writer{Cluster: "c", Server: server, Outputs: outputs{}, History: noHistory{}, Feed: all, Log: slog.New(slog.DiscardHandler)}
			refused := 0
			tell := sinks.StatusReporter{Problem: func(text string) { t.Error(text) }, Refused: func(uint64, string) { refused++ }}
			if err := w.Bring(t.Context(), all, tell); err != nil {
				t.Fatal(err)
			}
			kept := w.Keep(t.Context(), tell)
			if len(f.docs) != 500 || kept.Oldest != 1 || !strings.HasPrefix(kept.Problem, "saltpeter-1999.12.31: cluster_block_exception") || time.Since(began) != 0 {
				t.Errorf("%d documents after %s, %+v", len(f.docs), time.Since(began), kept)
			}
			for ; kept != (sinks.Kept{}); kept = w.Keep(t.Context(), tell) {
				time.Sleep(time.Hour)
			}
			if len(f.docs)+refused != 1000 || (refused > 0) != (days > 7) {
				t.Errorf("after %d days: %d documents, %d refused", days, len(f.docs), refused)
			}
		})
	}
}

// Documents that wait for so long that the change feed drops their events are told of.
func TestDocumentsThatWaitTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		status := 403
		f := &fakeServer{docs: map[string]string{}, item: func(string) (int, string) { return status, "cluster_block_exception" }}
		var all records
		for i := range 3 {
			e := result(uint64(i), 0)
			e.Seq, e.Millis = uint64(i+1), time.Now().UnixMilli()
			all = append(all, sinks.Record{Event: e, Stored: fmt.Append(nil, i)})
		}
		server := Server{Addresses: []string{"http://es"}, Index: "saltpeter", Client: &http.Client{Transport: f}, Authorize: func(*http.Request) error { return nil }}
		w := &Writer{Cluster: "c", Server: server, Outputs: outputs{}, History: noHistory{}, Feed: all, Log: slog.New(slog.DiscardHandler)}
		refused := ""
		tell := sinks.StatusReporter{Problem: func(text string) { t.Error(text) }, Refused: func(event uint64, text string) { refused += fmt.Sprint(event, text) }}
		if err := w.Bring(t.Context(), all, tell); err != nil {
			t.Fatal(err)
		}
		status, w.Feed = 201, all[2:]
		time.Sleep(waitRetry)
		if kept := w.Keep(t.Context(), tell); kept != (sinks.Kept{}) || len(f.docs) != 1 || !strings.HasPrefix(refused, "1saltpeter-") || !strings.Contains(refused, "feed_total") {
			t.Errorf("%+v, %d documents, told %q", kept, len(f.docs), refused)
		}
	})
}

// Whatever a server answers, each document is there once in the end, or was refused by name.
func TestTroubleWithServers(t *testing.T) {
	for name, c := range map[string]struct {
		fake             func() *fakeServer
		stored           int
		problem, refusal string
	}{
		"away": {func() *fakeServer {
			n := 0
			return &fakeServer{trouble: func(path string, _ int) (int, string) {
				if n++; path == "/_bulk" && n < 8 {
					return 503, `{"error":{"type":"cluster_block_exception","reason":"no master"}}`
				}
				return 0, ""
			}}
		}, 3, "no master", ""},
		"no right to make indices": {func() *fakeServer {
			return &fakeServer{trouble: func(path string, _ int) (int, string) {
				if path != "/_bulk" {
					return 403, "{}"
				}
				return 0, ""
			}}
		}, 3, "", ""},
		"queue full": {func() *fakeServer {
			n := 0
			return &fakeServer{item: func(string) (int, string) {
				if n++; n%2 == 1 {
					return 429, "es_rejected_execution_exception"
				}
				return 201, ""
			}}
		}, 3, "es_rejected_execution_exception", ""},
		"closed index": {func() *fakeServer {
			n := 0
			return &fakeServer{item: func(string) (int, string) {
				if n++; n < 7 {
					return 400, "index_closed_exception"
				}
				return 201, ""
			}}
		}, 3, "index_closed_exception", ""},
		"a document that is none": {func() *fakeServer {
			return &fakeServer{item: func(doc string) (int, string) {
				if strings.Contains(doc, "two") {
					return 400, "document_parsing_exception"
				}
				return 201, ""
			}}
		}, 2, "", "document_parsing_exception"},
		"a pipeline that is gone": {func() *fakeServer {
			n := 0
			return &fakeServer{item: func(string) (int, string) {
				if n++; n < 4 {
					return 400, "illegal_argument_exception"
				}
				return 201, ""
			}}
		}, 3, "illegal_argument_exception", ""},
		"a mapping that knows the old fields alone": {func() *fakeServer {
			return &fakeServer{item: func(doc string) (int, string) {
				if strings.Contains(doc, `"state"`) {
					return 400, "strict_dynamic_mapping_exception"
				}
				return 201, ""
			}}
		}, 3, "", ""},
		"small requests only": {func() *fakeServer {
			return &fakeServer{trouble: func(_ string, size int) (int, string) {
				if size > 1500 {
					return 413, ""
				}
				return 0, ""
			}}
		}, 3, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := c.fake()
				long := strings.Repeat("x", 3000)
				problems, refused := bring(t, f, outputs{1: "one", 2: "two", 3: long}, result(1, 3), result(2, 3), result(3, 3000))
				if len(f.docs) != c.stored || f.twice > 0 {
					t.Errorf("%d documents are there, %d came twice", len(f.docs), f.twice)
				}
				if got := strings.Join(problems, "\n"); !strings.Contains(got, c.problem) || c.problem == "" && got != "" {
					t.Errorf("problems: %s", got)
				}
				if got := strings.Join(refused, "\n"); !strings.Contains(got, c.refusal) || c.refusal == "" && got != "" {
					t.Errorf("refused: %s", got)
				}
			})
		})
	}
}
