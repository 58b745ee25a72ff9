package search

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

// maxOutputBytes limits the command output in one document. By default, servers accept requests of up to 100 MB.
const maxOutputBytes = 16 << 20

// eventDocument is the JSON that is indexed for one event. It starts with the fields that the Python Saltpeter wrote,
// in their original order, because users' dashboards depend on them. The last three fields are new.
type eventDocument struct {
	Job     string `json:"job_name"`
	Group   string `json:"group"`
	Run     string `json:"job_instance"`
	At      string `json:"@timestamp"`
	Code    int    `json:"return_code"`
	Machine string `json:"machine"`
	Output  string `json:"output"`
	Type    string `json:"msg_type"`

	State    string   `json:"state,omitempty"`    // state of the target or run
	Cause    string   `json:"cause,omitempty"`    // what started the run, as in saltpeter.Run
	Duration *float64 `json:"duration,omitempty"` // seconds that the command or run took
}

// documentTypes maps event types to their msg_type in the Python Saltpeter. Other event types produce no document.
var documentTypes = map[saltpeter.EventType]string{
	saltpeter.EventRunClaimed:         "start",
	saltpeter.EventLauncherError:      "test_ping_failed",
	saltpeter.EventMachineMaintenance: "maintenance",
	saltpeter.EventNoTargets:          "no_machines",
	saltpeter.EventMachineStarted:     "machine_start",
	saltpeter.EventMachineResult:      "machine_result",
	saltpeter.EventRunFinished:        "end",
	saltpeter.EventOverlap:            "overlap",
}

// RunHistory looks up details of a run that events don't carry. They are available until the run is removed from the
// history.
type RunHistory interface {
	// Took returns what started the event's run, and how long the command ran on the event's machine or how long the
	// whole run took. The duration is negative if it is unknown.
	Took(e *saltpeter.Event) (cause string, elapsed time.Duration)
}

// newEventDocument builds the search document for an event. It can fail with sinks.ErrOutputPending or the context's
// error.
func (w *Writer) newEventDocument(ctx context.Context, e *saltpeter.Event) (*eventDocument, error) {
	doc := &eventDocument{
		Job:     e.Job,
		Group:   e.Group,
		Run:     e.Run,
		At:      time.UnixMilli(e.Millis).UTC().Format("2006-01-02T15:04:05.000000+00:00"),
		Machine: e.Machine,
		Type:    documentTypes[e.Type],
		State:   e.State,
	}
	cause, elapsed := w.History.Took(e)
	doc.Cause = cause
	if elapsed >= 0 {
		seconds := elapsed.Seconds()
		doc.Duration = &seconds
	}
	switch e.Type {
	case saltpeter.EventLauncherError:
		doc.Output = e.Text
	case saltpeter.EventRunFinished:
		doc.Output = fmt.Sprintf("Completed: %d/%d targets successful", e.OK, e.Counted)
		if e.State != saltpeter.RunOK.String() {
			doc.Code = 1
		}
	case saltpeter.EventMachineResult, saltpeter.EventMachineMaintenance:
		doc.Code = e.Code
		var out limitedOutputBuffer
		if err := w.renderer.WriteResultBody(ctx, &out, e); err != nil && !errors.Is(err, errDocumentFull) {
			return nil, err
		}
		doc.Output = out.text()
	}
	return doc, nil
}

var errDocumentFull = errors.New("the document is full")

// limitedOutputBuffer collects up to maxOutputBytes of output, and then fails with errDocumentFull.
type limitedOutputBuffer struct {
	bytes.Buffer
	truncated bool
}

func (b *limitedOutputBuffer) Write(p []byte) (int, error) {
	if remaining := maxOutputBytes - b.Len(); len(p) > remaining {
		b.truncated = true
		b.Buffer.Write(p[:remaining])
		return remaining, errDocumentFull
	}
	return b.Buffer.Write(p)
}

func (b *limitedOutputBuffer) text() string {
	if b.truncated {
		return b.String() + "\n[truncated: documents are limited to 16 MiB]\n"
	}
	return b.String()
}

// bulkItem is a document that is ready to be sent in a bulk request.
type bulkItem struct {
	index            string
	id               string
	event            *saltpeter.Event
	doc              *eventDocument
	encoded          []byte // action line and document line for the _bulk API
	legacyFieldsOnly bool   // the document has only the Python Saltpeter's fields
}

func (w *Writer) newBulkItem(ctx context.Context, indexPrefix string, r *sinks.Record) (*bulkItem, error) {
	doc, err := w.newEventDocument(ctx, &r.Event)
	if err != nil {
		return nil, err
	}
	item := &bulkItem{index: indexName(indexPrefix, r.Millis), id: r.ID(w.Cluster), event: &r.Event, doc: doc}
	return item, item.encode()
}

// indexName returns the name of the daily index for a time in Unix milliseconds.
func indexName(prefix string, millis int64) string {
	return prefix + time.UnixMilli(millis).UTC().Format("-2006.01.02")
}

func (item *bulkItem) encode() error {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	action := map[string]any{"create": map[string]string{"_index": item.index, "_id": item.id}}
	if err := enc.Encode(action); err != nil {
		return err
	}
	if err := enc.Encode(item.doc); err != nil {
		return err
	}
	item.encoded = b.Bytes()
	return nil
}

// keepOnlyLegacyFields reduces the document to the fields that the Python Saltpeter wrote.
func (item *bulkItem) keepOnlyLegacyFields() error {
	item.legacyFieldsOnly = true
	item.doc.State = ""
	item.doc.Cause = ""
	item.doc.Duration = nil
	return item.encode()
}

// halveOutput drops the second half of the output from a document that the server rejected as too large. It returns
// false if the output is already shorter than 1 KiB.
func (item *bulkItem) halveOutput() (bool, error) {
	if len(item.doc.Output) < 1<<10 {
		return false, nil
	}
	item.doc.Output = item.doc.Output[:len(item.doc.Output)/2] + "\n[truncated: too large for the search server]\n"
	return true, item.encode()
}
