package search

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/sinks"
)

const (
	waitMost  = 7 * 24 * time.Hour // for an index that takes nothing
	waitRetry = 30 * time.Second
	waitBatch = 100              // documents that are tried at a time
	dayMargin = 10 * time.Minute // by which leaders' clocks may differ
)

// wait is for an index. Its documents stay in the change feed, and others go on.
type wait struct {
	from uint64 // number of the first event
	why  string
}

// leave has a document wait for its index, for a week at most.
func (w *Writer) leave(it *item, why string, tell sinks.StatusReporter) {
	if time.Since(time.UnixMilli(it.event.Millis)) > waitMost {
		w.refuse(it, why, tell)
		return
	}
	if len(w.waiting) == 0 {
		w.tried = time.Now()
	}
	if w.waiting[it.index] == nil {
		w.waiting[it.index] = &wait{from: it.event.Seq}
	}
	at := w.waiting[it.index]
	at.from, at.why = min(at.from, it.event.Seq), why
}

// Keep implements sinks.BackgroundWorker: it tries again what waits for its index.
func (w *Writer) Keep(ctx context.Context, tell sinks.StatusReporter) (kept sinks.Kept) {
	if len(w.waiting) > 0 && time.Since(w.tried) >= waitRetry {
		for _, index := range slices.Sorted(maps.Keys(w.waiting)) {
			if err := w.again(ctx, index, tell); err != nil && ctx.Err() == nil {
				w.Log.Warn("read events again", "index", index, "err", err)
			}
		}
		w.tried = time.Now()
	}
	for _, index := range slices.Sorted(maps.Keys(w.waiting)) {
		at := w.waiting[index]
		if kept.Oldest == 0 || at.from < kept.Oldest {
			kept.Oldest = at.from
		}
		kept.Problem, kept.Again = fmt.Sprintf("%s: %s", index, at.why), max(waitRetry-time.Since(w.tried), time.Second)
	}
	return kept
}

// again sends the documents that wait for an index, as long as it takes any.
func (w *Writer) again(ctx context.Context, index string, tell sinks.StatusReporter) error {
	was := w.waiting[index]
	for from := was.from; ; {
		events, first, next, err := w.read(index, from)
		if err != nil {
			if w.waiting[index] == nil {
				w.waiting[index] = &wait{from, was.why}
			}
			return err
		}
		if from == was.from {
			delete(w.waiting, index) // what is refused waits again
			if first != from {
				w.Log.Warn("documents were dropped before their index accepted them: feed_total was too small", "index", index)
				tell.Refused(from, index+": its documents waited until feed_total dropped them")
			}
		}
		taken := w.taken
		if err := w.Bring(ctx, events, tell); err != nil {
			return err
		}
		if len(events) < waitBatch || w.taken == taken && w.waiting[index] != nil {
			return nil
		}
		from = next
	}
}

// read gives some of an index's events from a number on, the number of the first event that is still there, and the number after them.
func (w *Writer) read(index string, from uint64) (events []sinks.Record, first, next uint64, err error) {
	next = from
	err = w.Feed.Records(from, func(r sinks.Record) bool {
		if next = max(next, r.Seq+1); first == 0 && r.Seq >= from {
			first = r.Seq
		}
		if r.Seq >= from && w.Wants(&r.Event) && indexOf(w.Server.Index, r.Millis) == index {
			r.Stored = bytes.Clone(r.Stored)
			events = append(events, r)
		}
		return len(events) < waitBatch && indexOf(w.Server.Index, r.Millis-dayMargin.Milliseconds()) <= index
	})
	return events, first, next, err
}
