package search

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/sinks"
)

// bulkItem is a document that is ready to be sent in a bulk request.
type bulkItem struct {
	index            string
	id               string
	event            *model.Event
	doc              *eventDocument
	encoded          []byte // action line and document line for the _bulk API
	legacyFieldsOnly bool   // doc has only the fields that the Python Saltpeter wrote
}

func (w *Writer) newBulkItem(ctx context.Context, indexPrefix string, r *sinks.Record) (*bulkItem, error) {
	doc, err := w.newEventDocument(ctx, &r.Event)
	if err != nil {
		return nil, err
	}
	item := &bulkItem{index: indexName(indexPrefix, r.Millis), id: r.ID(w.Cluster), event: &r.Event, doc: doc}
	return item, item.encode()
}

// indexName returns the name of the daily index for a time in Unix milliseconds, such as "PREFIX-2026.12.22".
func indexName(prefix string, millis int64) string {
	return prefix + time.UnixMilli(millis).UTC().Format("-2006.01.02")
}

// encode sets item.encoded to the two lines that the _bulk API expects for one document:
//
//	{"create":{"_id":"ID","_index":"INDEX"}}
//	{"job_name":"backup", …}
func (item *bulkItem) encode() error {
	action, _ := plain.JSONLine(map[string]any{"create": map[string]string{"_index": item.index, "_id": item.id}})
	doc, err := plain.JSONLine(item.doc)
	item.encoded = slices.Concat(action, doc)
	return err
}

// keepOnlyLegacyFields reduces the document to the fields that the Python Saltpeter wrote.
func (item *bulkItem) keepOnlyLegacyFields() error {
	item.legacyFieldsOnly = true
	item.doc.State = ""
	item.doc.Cause = ""
	item.doc.Duration = nil
	return item.encode()
}

// halveOutput drops the second half of the command output in a document that the server rejected as too large. It
// returns false if the output is too short to halve.
func (item *bulkItem) halveOutput() (halved bool, err error) {
	const minOutputBytes = 1 << 10
	if len(item.doc.Output) < minOutputBytes {
		return false, nil
	}
	item.doc.Output = item.doc.Output[:len(item.doc.Output)/2] + "\n[truncated: too large for the search server]\n"
	return true, item.encode()
}
