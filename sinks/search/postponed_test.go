package search

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/sinks"
)

// writerRig gives events to a Writer, and calls DoDueWork as a sinks.Reader does.
type writerRig struct {
	t        *testing.T
	writer   *Writer
	feed     fakeFeed
	status   sinks.PendingWork
	rejected []string
}

func newWriterRig(t *testing.T, transport http.RoundTripper) *writerRig {
	server := Server{
		Addresses: []string{"http://es"}, Index: "saltpeter", Client: &http.Client{Transport: transport},
		Authorize: func(*http.Request) error { return nil },
	}
	return &writerRig{t: t, writer: &Writer{
		Cluster: "c", Server: server, Outputs: fakeOutputs{}, History: noHistory{}, Log: slog.New(slog.DiscardHandler),
	}}
}

// deliver delivers one result for each machine, and then lets a retry interval pass.
func (r *writerRig) deliver(machines ...string) {
	first := len(r.feed)
	for _, machine := range machines {
		e := resultEvent(1, 0)
		e.Seq = uint64(len(r.feed) + 1)
		e.Millis = time.Now().UnixMilli()
		e.Machine = machine
		r.feed = append(r.feed, sinks.Record{Event: e, Encoded: fmt.Append(nil, e.Seq)})
	}
	r.writer.Feed = r.feed
	reporter := sinks.StatusReporter{
		OnBlocked: func(string) {}, OnRejected: func(_ uint64, text string) { r.rejected = append(r.rejected, text) },
	}
	if err := r.writer.Deliver(r.t.Context(), r.feed[first:], reporter); err != nil {
		r.t.Fatal(err)
	}
	time.Sleep(30 * time.Second)
	r.status = r.writer.DoDueWork(r.t.Context(), reporter)
}

func TestFailingDocumentIsDroppedAndOthersAreSentOnce(t *testing.T) {
	for _, status := range []int{http.StatusBadRequest, http.StatusInternalServerError} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				attempts := 0
				f := &fakeServer{docs: map[string]string{}, itemStatus: func(doc string) (int, string) {
					if attempts < 100 && strings.Contains(doc, "odd") {
						attempts++
						return status, "find_match"
					}
					return 201, ""
				}}
				r := newWriterRig(t, f)

				r.deliver("odd-1", "db1", "odd-2", "db2")
				storedAtOnce, waiting := len(f.docs), r.status
				for range 10 {
					r.deliver("db3")
				}

				if storedAtOnce != 2 || waiting.OldestPendingSeq != 1 ||
					!strings.Contains(waiting.Warning, "find_match") {
					t.Errorf("%d documents at once, status %+v, want 2 and the problem", storedAtOnce, waiting)
				}
				if len(f.docs) != 12 || f.duplicates != 0 || attempts > 10 {
					t.Errorf("%d documents, %d duplicates, %d failed attempts, want 12, 0 and at most 10",
						len(f.docs), f.duplicates, attempts)
				}
				if len(r.rejected) != 2 || r.status != (sinks.PendingWork{}) {
					t.Errorf("rejected %q, status %+v, want two rejections and no work", r.rejected, r.status)
				}
			})
		})
	}
}

func TestFailingServerLosesNoDocument(t *testing.T) {
	tests := []struct {
		name                   string
		itemStatus, bulkStatus int
		only                   string // the documents that fail
	}{
		{name: "every document gets 500", itemStatus: 500},
		{name: "every document gets 400", itemStatus: 400},
		{name: "one shard is down", itemStatus: 503, only: "db1"},
		{name: "one shard is busy", itemStatus: 429, only: "db1"},
		{name: "every request gets 500", bulkStatus: 500},
		{name: "every request gets 429", bulkStatus: 429},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fakeServer{docs: map[string]string{}}
				end := time.Now().Add(3 * time.Hour) // in case the Writer waits for the server
				f.intercept = func(string, int) (int, string) {
					if time.Now().After(end) {
						return 0, ""
					}
					return test.bulkStatus, ""
				}
				f.itemStatus = func(doc string) (int, string) {
					if strings.Contains(doc, test.only) && test.itemStatus != 0 && time.Now().Before(end) {
						return test.itemStatus, "some_exception"
					}
					return 201, ""
				}
				r := newWriterRig(t, f)

				for range 60 {
					r.deliver("db1", "db1", "db2")
				}
				f.intercept, f.itemStatus = nil, nil
				r.deliver()

				if len(f.docs) != 180 || f.duplicates != 0 || len(r.rejected) > 0 || r.status != (sinks.PendingWork{}) {
					t.Errorf("%d documents, %d duplicates, rejected %q, status %+v, want each of 180 once",
						len(f.docs), f.duplicates, r.rejected, r.status)
				}
			})
		})
	}
}

// firewall refuses each request that contains the word "odd", up to a limit that ends a test that fails.
type firewall struct {
	server   *fakeServer
	refusals int
}

func (f *firewall) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	if f.refusals < 100 && strings.Contains(string(body), "odd") {
		f.refusals++
		return newResponse(http.StatusForbidden, "blocked"), nil
	}
	r.Body = io.NopCloser(strings.NewReader(string(body)))
	return f.server.RoundTrip(r)
}

func TestDocumentThatFailsItsRequestDelaysNoOtherAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServer{docs: map[string]string{}}
		r := newWriterRig(t, &firewall{server: f})

		r.deliver("db1", "odd", "db2", "db3")
		storedAtOnce := len(f.docs)
		for range 8 {
			time.Sleep(24 * time.Hour)
			r.deliver("db4")
		}

		if storedAtOnce != 3 || len(r.rejected) != 1 || r.status != (sinks.PendingWork{}) {
			t.Errorf("%d documents at once, rejected %q, status %+v, want 3, one rejection and no work",
				storedAtOnce, r.rejected, r.status)
		}
	})
}

func TestDocumentBeyondMemoryLimitOfServerIsShortened(t *testing.T) {
	const response = `{"error":{"type":"rejected_execution_exception","reason":"rejected execution of coordinating ` +
		`operation [coordinating_and_primary_bytes=%d, replica_bytes=0, all_bytes=0, ` +
		`coordinating_operation_bytes=%d, max_coordinating_and_primary_bytes=2000]"}}`
	tests := []struct {
		name          string
		outputBytes   int
		wantTruncated bool
	}{
		{"too large", 3000, true},
		{"only busy", 1500, false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				f := &fakeServer{intercept: func(_ string, size int) (int, string) {
					inUse := max(0, 2000-int(time.Since(start).Seconds())*10)
					if inUse+size > 2000 && time.Since(start) < time.Hour {
						return http.StatusTooManyRequests, fmt.Sprintf(response, inUse, size)
					}
					return 0, ""
				}}
				output := strings.Repeat("x", test.outputBytes)

				mustDeliver(t, f, fakeOutputs{1: output}, resultEvent(1, len(output)))

				if got := fmt.Sprint(f.docs); len(f.docs) != 1 || strings.Contains(got, output) == test.wantTruncated {
					t.Errorf("%d documents with %d bytes, want one, truncated: %t",
						len(f.docs), len(got), test.wantTruncated)
				}
			})
		})
	}
}

func TestRetriesOfManyBlockedDocumentsDelayNoNewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServer{docs: map[string]string{}}
		wall := &firewall{server: f}
		r := newWriterRig(t, wall)
		for range 50 {
			wall.refusals = 0 // it never gives in
			r.deliver("odd", "db1")
		}

		began := time.Now()
		r.deliver("db2")

		if took := time.Since(began); took > 35*time.Second || len(f.docs) != 51 {
			t.Errorf("a round took %s and %d documents are stored, want 30s and 51", took, len(f.docs))
		}
	})
}
