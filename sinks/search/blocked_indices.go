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
	maxBlockedAge        = 7 * 24 * time.Hour // how long a document waits for a blocked index
	blockedRetryInterval = 30 * time.Second
	retryBatchSize       = 100              // documents that are retried at a time
	maxClockSkew         = 10 * time.Minute // between the clocks of successive leaders
)

// blockedIndex is the state of an index that accepts no documents. Its events stay in the change feed, while documents
// for other indices continue to be sent.
type blockedIndex struct {
	firstSeq uint64 // sequence number of the first waiting event
	reason   string
}

// postpone marks the item's index as blocked, so that the document is retried later. It drops the document instead if
// the event is older than maxBlockedAge.
func (w *Writer) postpone(item *bulkItem, reason string, reporter sinks.StatusReporter) {
	if time.Since(time.UnixMilli(item.event.Millis)) > maxBlockedAge {
		w.reportRejected(item, reason, reporter)
		return
	}
	if len(w.blockedIndices) == 0 {
		w.lastBlockedRetry = time.Now()
	}
	if w.blockedIndices[item.index] == nil {
		w.blockedIndices[item.index] = &blockedIndex{firstSeq: item.event.Seq}
	}
	blocked := w.blockedIndices[item.index]
	blocked.firstSeq = min(blocked.firstSeq, item.event.Seq)
	blocked.reason = reason
}

// Keep implements sinks.BackgroundWorker. It retries the documents of blocked indices once per blockedRetryInterval.
func (w *Writer) Keep(ctx context.Context, reporter sinks.StatusReporter) (status sinks.WorkStatus) {
	if len(w.blockedIndices) > 0 && time.Since(w.lastBlockedRetry) >= blockedRetryInterval {
		for _, index := range slices.Sorted(maps.Keys(w.blockedIndices)) {
			if err := w.retryIndex(ctx, index, reporter); err != nil && ctx.Err() == nil {
				w.Log.Warn("read events again", "index", index, "err", err)
			}
		}
		w.lastBlockedRetry = time.Now()
	}
	for _, index := range slices.Sorted(maps.Keys(w.blockedIndices)) {
		blocked := w.blockedIndices[index]
		if status.Oldest == 0 || blocked.firstSeq < status.Oldest {
			status.Oldest = blocked.firstSeq
		}
		status.Problem = fmt.Sprintf("%s: %s", index, blocked.reason)
		status.Again = max(blockedRetryInterval-time.Since(w.lastBlockedRetry), time.Second)
	}
	return status
}

// retryIndex resends the documents that are waiting for a blocked index, in batches. It stops early if the index
// accepts nothing from a batch.
func (w *Writer) retryIndex(ctx context.Context, index string, reporter sinks.StatusReporter) error {
	previous := w.blockedIndices[index]
	for from := previous.firstSeq; ; {
		events, first, next, err := w.readIndexEvents(index, from)
		if err != nil {
			if w.blockedIndices[index] == nil {
				w.blockedIndices[index] = &blockedIndex{from, previous.reason}
			}
			return err
		}
		if from == previous.firstSeq {
			delete(w.blockedIndices, index) // postpone blocks the index again if it still rejects documents
			if first != from {
				w.Log.Warn("documents were dropped before their index accepted them: feed_total was too small",
					"index", index)
				reporter.Refused(from, index+": its documents waited until feed_total dropped them")
			}
		}
		storedBefore := w.storedCount
		if err := w.Bring(ctx, events, reporter); err != nil {
			return err
		}
		stillBlocked := w.storedCount == storedBefore && w.blockedIndices[index] != nil
		if len(events) < retryBatchSize || stillBlocked {
			return nil
		}
		from = next
	}
}

// readIndexEvents returns up to retryBatchSize events for index, starting at sequence number from. first is the first
// sequence number at or after from that is still in the feed, and next is the number after the last event scanned.
func (w *Writer) readIndexEvents(index string, from uint64) (events []sinks.Record, first, next uint64, err error) {
	next = from
	err = w.Feed.Records(from, func(r sinks.Record) bool {
		next = max(next, r.Seq+1)
		if first == 0 && r.Seq >= from {
			first = r.Seq
		}
		if r.Seq >= from && w.Wants(&r.Event) && indexName(w.Server.Index, r.Millis) == index {
			r.Stored = bytes.Clone(r.Stored)
			events = append(events, r)
		}
		return len(events) < retryBatchSize && indexName(w.Server.Index, r.Millis-maxClockSkew.Milliseconds()) <= index
	})
	return events, first, next, err
}
