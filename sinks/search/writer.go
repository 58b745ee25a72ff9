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

// Times and sizes of a Writer.
const (
	bulkBytes  = 8 << 20
	bulkItems  = 1000
	retryFirst = time.Second
	retryMost  = 15 * time.Second
)

// Writer brings events to a search server as documents. Cluster, Server, Outputs and History are required.
type Writer struct {
	Cluster string // id
	Server  Server
	Outputs sinks.Outputs
	History History
	// Feed is read again for documents that had to wait for their index.
	Feed interface {
		Records(from uint64, yield func(sinks.Record) bool) error
	}
	Log *slog.Logger

	texts  *sinks.Renderer
	made   map[string]bool // indices
	strict map[string]bool // indices that take the Python program's fields alone
	pause  time.Duration

	waiting map[string]*wait // for indices that take nothing
	tried   time.Time        // when those were tried again
	taken   int              // documents that are there
}

// Wants reports whether an event makes a document.
func (w *Writer) Wants(e *saltpeter.Event) bool { return types[e.Type] != "" && e.Job != "" }

// Bring implements sinks.Destination.
func (w *Writer) Bring(ctx context.Context, events []sinks.Record, tell sinks.StatusReporter) error {
	if w.texts == nil {
		w.texts, w.made, w.strict, w.waiting = sinks.NewRenderer(w.Outputs), map[string]bool{}, map[string]bool{}, map[string]*wait{}
	}
	for len(events) > 0 {
		var batch []*item
		size := 0
		for len(events) > 0 && len(batch) < bulkItems && size < bulkBytes {
			it, err := w.itemOf(ctx, w.Server.Index, &events[0])
			if errors.Is(err, sinks.ErrNotYet) {
				tell.Problem("output is not on this node yet")
				if err = w.rest(ctx); err == nil {
					continue
				}
			}
			if err == nil && w.strict[it.index] {
				err = it.strip()
			}
			if err != nil {
				return err
			}
			batch, size, events = append(batch, it), size+len(it.lines), events[1:]
		}
		if err := w.send(ctx, batch, tell); err != nil {
			return err
		}
	}
	return nil
}

// send returns when each document is there, refused for good, or waits for its index.
func (w *Writer) send(ctx context.Context, batch []*item, tell sinks.StatusReporter) error {
	for len(batch) > 0 {
		w.makeIndices(ctx, batch)
		answers, err := w.Server.bulk(ctx, batch)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errTooLarge):
			return w.sendLess(ctx, batch, tell)
		case err != nil:
			tell.Problem(err.Error())
		default:
			left, busy := w.toRetry(batch, answers, tell)
			if len(left) < len(batch) {
				w.pause = 0
			}
			if batch = left; !busy {
				continue
			}
		}
		if err := w.rest(ctx); err != nil {
			return err
		}
	}
	return nil
}

// makeIndices asks once for each index that is not made.
func (w *Writer) makeIndices(ctx context.Context, batch []*item) {
	tried := ""
	for _, it := range batch {
		if !w.made[it.index] && it.index != tried {
			tried = it.index
			w.made[it.index] = w.Server.createIndex(ctx, it.index)
		}
	}
}

// sendLess sends what was too large in two parts, or a single document with less output.
func (w *Writer) sendLess(ctx context.Context, batch []*item, tell sinks.StatusReporter) error {
	if half := len(batch) / 2; half > 0 {
		if err := w.send(ctx, batch[:half], tell); err != nil {
			return err
		}
		return w.send(ctx, batch[half:], tell)
	}
	smaller, err := batch[0].halve()
	if err != nil {
		return err
	}
	if !smaller {
		w.refuse(batch[0], "it is too large", tell)
		return nil
	}
	return w.send(ctx, batch, tell)
}

// toRetry gives the documents that have to be sent again, and says whether something is to be waited for. A document that the server will not take
// is sent once more without the fields that are ours alone: a strict mapping may know those of the Python program only.
func (w *Writer) toRetry(batch []*item, answers []answer, tell sinks.StatusReporter) (left []*item, busy bool) {
	why := ""
	for i, it := range batch {
		switch a := &answers[i]; a.verdict() {
		case stored:
			w.strict[it.index] = w.strict[it.index] || it.bare
			w.taken++
		case hopeless:
			if !it.bare && it.strip() == nil {
				left = append(left, it)
				continue
			}
			w.refuse(it, a.reason(), tell)
		case blocked:
			w.leave(it, a.reason(), tell)
		case later:
			left, why, busy = append(left, it), fmt.Sprintf("%s: %s", it.index, a.reason()), true
		}
	}
	if busy {
		tell.Problem(why)
	}
	return left, busy
}

func (w *Writer) refuse(it *item, why string, tell sinks.StatusReporter) {
	w.Log.Warn("the search server rejected a document permanently", "index", it.index, "job", it.doc.Job, "run", it.doc.Run, "type", it.doc.Type, "why", why)
	tell.Refused(it.event.Seq, fmt.Sprintf("%s of %s: %s", it.doc.Type, it.doc.Run, why))
}

// rest waits before the next try, longer each time.
func (w *Writer) rest(ctx context.Context) error {
	w.pause = min(max(2*w.pause, retryFirst), retryMost)
	sleep.For(ctx, w.pause)
	return ctx.Err()
}
