package search

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/sinks"
)

// Limits of one bulk request, and the range of the retry backoff.
const (
	maxBulkBytes  = 8 << 20
	maxBulkItems  = 1000
	minRetryDelay = time.Second
	maxRetryDelay = 15 * time.Second
)

// Writer is a sinks.Destination that stores events as documents on a search server. Cluster, Server, Outputs and
// History are required.
type Writer struct {
	Cluster string // cluster ID
	Server  Server
	Outputs sinks.Outputs
	History History
	// Feed is used to reread the events of documents that had to wait for a blocked index.
	Feed interface {
		Records(from uint64, yield func(sinks.Record) bool) error
	}
	Log *slog.Logger

	renderer       *sinks.Renderer
	createdIndices map[string]bool // indices that need no further create request
	strictIndices  map[string]bool // indices that accept only the Python Saltpeter's fields
	retryDelay     time.Duration

	blockedIndices   map[string]*blockedIndex // by index name
	lastBlockedRetry time.Time
	storedCount      int // documents that the server has confirmed
}

// Wants implements sinks.Destination. It reports whether an event produces a document.
func (w *Writer) Wants(e *saltpeter.Event) bool { return documentTypes[e.Type] != "" && e.Job != "" }

// Bring implements sinks.Destination. It sends the events' documents in bulk requests.
func (w *Writer) Bring(ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter) error {
	if w.renderer == nil {
		w.renderer = sinks.NewRenderer(w.Outputs)
		w.createdIndices = map[string]bool{}
		w.strictIndices = map[string]bool{}
		w.blockedIndices = map[string]*blockedIndex{}
	}
	for len(events) > 0 {
		var batch []*bulkItem
		size := 0
		for len(events) > 0 && len(batch) < maxBulkItems && size < maxBulkBytes {
			item, err := w.newBulkItem(ctx, w.Server.Index, &events[0])
			if errors.Is(err, sinks.ErrOutputPending) {
				reporter.Problem("output is not on this node yet")
				if err = w.backOff(ctx); err == nil {
					continue
				}
			}
			if err == nil && w.strictIndices[item.index] {
				err = item.stripNewFields()
			}
			if err != nil {
				return err
			}
			batch = append(batch, item)
			size += len(item.encoded)
			events = events[1:]
		}
		if err := w.send(ctx, batch, reporter); err != nil {
			return err
		}
	}
	return nil
}

// send retries batch until each document is stored, permanently rejected, or postponed because its index is blocked.
func (w *Writer) send(ctx context.Context, batch []*bulkItem, reporter sinks.StatusReporter) error {
	for len(batch) > 0 {
		w.createIndices(ctx, batch)
		results, err := w.Server.sendBulk(ctx, batch)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errTooLarge):
			return w.sendSmaller(ctx, batch, reporter)
		case err != nil:
			reporter.Problem(err.Error())
		default:
			remaining, busy := w.handleResults(batch, results, reporter)
			if len(remaining) < len(batch) {
				w.retryDelay = 0
			}
			batch = remaining
			if !busy {
				continue
			}
		}
		if err := w.backOff(ctx); err != nil {
			return err
		}
	}
	return nil
}

// createIndices makes one attempt to create each index that batch needs and that has not been created yet.
func (w *Writer) createIndices(ctx context.Context, batch []*bulkItem) {
	lastIndex := ""
	for _, item := range batch {
		if !w.createdIndices[item.index] && item.index != lastIndex {
			lastIndex = item.index
			w.createdIndices[item.index] = w.Server.createIndex(ctx, item.index)
		}
	}
}

// sendSmaller resends a batch that was too large in two halves. If the batch is a single document, it shortens the
// document's output instead.
func (w *Writer) sendSmaller(ctx context.Context, batch []*bulkItem, reporter sinks.StatusReporter) error {
	if half := len(batch) / 2; half > 0 {
		if err := w.send(ctx, batch[:half], reporter); err != nil {
			return err
		}
		return w.send(ctx, batch[half:], reporter)
	}
	halved, err := batch[0].halveOutput()
	if err != nil {
		return err
	}
	if !halved {
		w.reportRejected(batch[0], "it is too large", reporter)
		return nil
	}
	return w.send(ctx, batch, reporter)
}

// handleResults processes the results of a bulk request and returns the documents to send again. busy reports whether
// the caller should back off first. A rejected document is retried once without the newer fields, because a strict
// mapping may allow only the fields of the Python Saltpeter.
func (w *Writer) handleResults(
	batch []*bulkItem, results []itemResult, reporter sinks.StatusReporter,
) (remaining []*bulkItem, busy bool) {
	reason := ""
	for i, item := range batch {
		switch result := &results[i]; result.outcome() {
		case outcomeStored:
			w.strictIndices[item.index] = w.strictIndices[item.index] || item.legacyFieldsOnly
			w.storedCount++
		case outcomeRejected:
			if !item.legacyFieldsOnly && item.stripNewFields() == nil {
				remaining = append(remaining, item)
				continue
			}
			w.reportRejected(item, result.reason(), reporter)
		case outcomeIndexBlocked:
			w.postpone(item, result.reason(), reporter)
		case outcomeRetry:
			remaining = append(remaining, item)
			reason = fmt.Sprintf("%s: %s", item.index, result.reason())
			busy = true
		}
	}
	if busy {
		reporter.Problem(reason)
	}
	return remaining, busy
}

func (w *Writer) reportRejected(item *bulkItem, reason string, reporter sinks.StatusReporter) {
	w.Log.Warn("the search server rejected a document permanently",
		"index", item.index, "job", item.doc.Job, "run", item.doc.Run, "type", item.doc.Type, "why", reason)
	reporter.Refused(item.event.Seq, fmt.Sprintf("%s of %s: %s", item.doc.Type, item.doc.Run, reason))
}

// backOff sleeps before the next attempt, with exponential backoff. It returns ctx's error.
func (w *Writer) backOff(ctx context.Context) error {
	w.retryDelay = min(max(2*w.retryDelay, minRetryDelay), maxRetryDelay)
	sleep.For(ctx, w.retryDelay)
	return ctx.Err()
}
