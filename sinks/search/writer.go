package search

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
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
	Outputs sinks.OutputStore
	History RunHistory
	// Feed is the change feed. The Writer reads events from it again if it has postponed their documents.
	Feed interface {
		Records(from uint64, yield func(sinks.Record) bool) error
	}
	Log *slog.Logger

	renderer       *sinks.Renderer
	createdIndices map[string]bool // indices that need no further create request
	strictIndices  map[string]bool // indices that accept only the Python Saltpeter's fields
	retryDelay     time.Duration

	backlogs      map[string]*backlog   // by index name
	retrying      map[uint64]eventRange // the range of each postponed event that is being sent again
	failedRetries int                   // see maxFailedRetries
	lastRetry     time.Time
	storedCount   int // number of documents that the server has confirmed
	storedByIndex map[string]int
}

// Wants implements sinks.Destination. It reports whether an event produces a document.
func (w *Writer) Wants(e *model.Event) bool { return documentTypes[e.Type] != "" && e.Job != "" }

// Deliver implements sinks.Destination. It sends the events' documents in bulk requests.
func (w *Writer) Deliver(ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter) error {
	if w.renderer == nil { // this is the first call
		w.renderer = sinks.NewRenderer(w.Outputs)
		w.createdIndices = map[string]bool{}
		w.strictIndices = map[string]bool{}
		w.backlogs = map[string]*backlog{}
		w.storedByIndex = map[string]int{}
	}

	for len(events) > 0 {
		batch, err := w.buildBatch(ctx, events, reporter)
		if err != nil {
			return err
		}
		events = events[len(batch):]
		if err := w.sendWithRetries(ctx, batch, reporter); err != nil {
			return err
		}
	}
	return nil
}

// buildBatch converts events to documents, in order, until one bulk request is full or no events remain. Each event
// becomes one document. If an event's output has not reached this node yet, buildBatch waits for it.
func (w *Writer) buildBatch(
	ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter,
) ([]*bulkItem, error) {
	var batch []*bulkItem
	size := 0
	for len(events) > 0 && len(batch) < maxBulkItems && size < maxBulkBytes {
		item, err := w.newBulkItem(ctx, w.Server.Index, &events[0])
		if errors.Is(err, sinks.ErrOutputPending) {
			reporter.OnBlocked("output is not on this node yet")
			if err := w.backOff(ctx); err != nil {
				return nil, err
			}
			continue
		}
		if err != nil {
			return nil, err
		}

		if w.strictIndices[item.index] {
			if err := item.keepOnlyLegacyFields(); err != nil {
				return nil, err
			}
		}
		batch = append(batch, item)
		size += len(item.encoded)
		events = events[1:]
	}
	return batch, nil
}

// sendWithRetries sends a batch of documents, until each is stored, rejected or postponed.
func (w *Writer) sendWithRetries(ctx context.Context, batch []*bulkItem, reporter sinks.StatusReporter) error {
	for len(batch) > 0 {
		w.createMissingIndices(ctx, batch)
		results, err := w.Server.sendBulk(ctx, batch)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errTooLarge):
			return w.resendOversizedBatch(ctx, batch, reporter)
		case err == nil:
			var busy bool
			if batch, busy = w.handleBulkResults(batch, results, reporter); busy {
				_ = w.backOff(ctx) // the next request notices that ctx is done
			}
			continue
		}

		reporter.OnBlocked(err.Error())
		opErr, ok := errors.AsType[*net.OpError](err)
		isDown := ok && opErr.Op == "dial"
		if w.retrying != nil && !isDown {
			w.failedRetries++ // new documents are waiting, so don't pause
		} else if err := w.backOff(ctx); err != nil {
			return err
		}
		// Once connected, a single document can make the whole request fail, as with a firewall that reads it.
		switch {
		case isDown:
		case len(batch) > 1 && w.failedRetries < maxFailedRetries:
			return w.sendHalves(ctx, batch, reporter)
		default:
			for _, item := range batch {
				w.postponeOrDrop(item, outcomeRetry, err.Error(), reporter)
			}
			return nil
		}
	}
	return nil
}

func (w *Writer) sendHalves(ctx context.Context, batch []*bulkItem, reporter sinks.StatusReporter) error {
	first, second := batch[:len(batch)/2], batch[len(batch)/2:]
	if w.retrying != nil && rand.N(2) == 0 {
		first, second = second, first // maxFailedRetries must not always leave out the same documents
	}
	if err := w.sendWithRetries(ctx, first, reporter); err != nil {
		return err
	}
	return w.sendWithRetries(ctx, second, reporter)
}

// createMissingIndices creates the indices that the batch needs. If that fails for an index, a later call tries again.
func (w *Writer) createMissingIndices(ctx context.Context, batch []*bulkItem) {
	lastIndex := "" // avoids repeating a failed request for each of the index's documents
	for _, item := range batch {
		if !w.createdIndices[item.index] && item.index != lastIndex {
			lastIndex = item.index
			w.createdIndices[item.index] = w.Server.createIndex(ctx, item.index)
		}
	}
}

// resendOversizedBatch splits a batch that the server rejected as too large, and sends each half. If the batch is a
// single document, it shortens that document's command output instead.
func (w *Writer) resendOversizedBatch(ctx context.Context, batch []*bulkItem, reporter sinks.StatusReporter) error {
	if len(batch) > 1 {
		return w.sendHalves(ctx, batch, reporter)
	}

	halved, err := batch[0].halveOutput()
	if err != nil {
		return err
	}
	if !halved {
		w.reportRejected(batch[0], "it is too large", reporter)
		return nil
	}
	return w.sendWithRetries(ctx, batch, reporter)
}

// handleBulkResults processes the results of a bulk request. It returns the documents to send again at once. busy is
// true if the server is busy, so the caller should pause first.
func (w *Writer) handleBulkResults(
	batch []*bulkItem, results []bulkItemResult, reporter sinks.StatusReporter,
) (remaining []*bulkItem, busy bool) {
	for i, item := range batch {
		result := &results[i]
		switch outcome := result.outcome(); outcome {
		case outcomeStored:
			if item.legacyFieldsOnly { // the reduced form works, so use it for later documents too
				w.strictIndices[item.index] = true
			}
			w.storedCount++
			w.storedByIndex[item.index]++
			w.retryDelay = 0
		case outcomeRejected:
			// Retry once with only the fields that the Python Saltpeter wrote, because a strict index mapping may allow
			// no others.
			if !item.legacyFieldsOnly {
				if err := item.keepOnlyLegacyFields(); err == nil {
					remaining = append(remaining, item)
					continue
				}
			}
			w.reportRejected(item, result.reason(), reporter)
		default:
			w.postponeOrDrop(item, outcome, result.reason(), reporter)
			busy = busy || outcome == outcomeRetry
		}
	}
	return remaining, busy
}

func (w *Writer) reportRejected(item *bulkItem, reason string, reporter sinks.StatusReporter) {
	w.Log.Warn("the search server rejected a document permanently",
		"index", item.index, "job", item.doc.Job, "run", item.doc.Run, "type", item.doc.Type, "why", reason)
	reporter.OnRejected(item.event.Seq, fmt.Sprintf("%s of %s: %s", item.doc.Type, item.doc.Run, reason))
}

// backOff sleeps before the next attempt, with exponential backoff. It returns an error only if ctx is done.
func (w *Writer) backOff(ctx context.Context) error {
	doubled := max(2*w.retryDelay, minRetryDelay)
	w.retryDelay = min(doubled, maxRetryDelay)
	sleep.For(ctx, w.retryDelay)
	return ctx.Err()
}
