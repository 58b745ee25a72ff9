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

// Each day's documents go to a search index of their own. An index is "blocked" if it accepts no documents, for example
// because it is closed or read-only. It must not hold up the other indices. So the Writer skips its events and
// remembers only the first sequence number. Later it reads the events from the change feed again, and retries them.

const (
	// maxBlockedAge limits how long a document is retried while its search index rejects all writes. The age is
	// measured from the event that the document describes.
	maxBlockedAge = 7 * 24 * time.Hour
	// blockedRetryInterval is how often the Writer retries an index that accepts no documents.
	blockedRetryInterval = 30 * time.Second
	// retryBatchSize is how many postponed documents are sent again at a time.
	retryBatchSize = 100
	// maxClockSkew is the largest expected difference between the clocks of two successive leaders.
	maxClockSkew = 10 * time.Minute
)

// blockedIndex tracks a search index that currently accepts no documents. Its events wait in the change feed. Delivery
// to the other indices continues.
type blockedIndex struct {
	firstSeq uint64 // sequence number of the first waiting event
	reason   string
}

// postponeUntilIndexUnblocks arranges a later retry for a document whose index currently accepts no documents. If the
// document's event is older than maxBlockedAge, it reports the document as rejected instead.
func (w *Writer) postponeUntilIndexUnblocks(item *bulkItem, reason string, reporter sinks.StatusReporter) {
	if time.Since(time.UnixMilli(item.event.Millis)) > maxBlockedAge {
		w.reportRejected(item, reason, reporter)
		return
	}

	if len(w.blockedIndices) == 0 {
		w.lastBlockedRetry = time.Now() // wait a full interval before the first retry
	}
	if w.blockedIndices[item.index] == nil {
		w.blockedIndices[item.index] = &blockedIndex{firstSeq: item.event.Seq}
	}
	blocked := w.blockedIndices[item.index]
	blocked.firstSeq = min(blocked.firstSeq, item.event.Seq)
	blocked.reason = reason
}

// Keep retries the documents that were postponed because their search index was blocked. It does so at most once per
// blockedRetryInterval. It implements sinks.BackgroundWorker.
func (w *Writer) Keep(ctx context.Context, reporter sinks.StatusReporter) (status sinks.WorkStatus) {
	if len(w.blockedIndices) > 0 && time.Since(w.lastBlockedRetry) >= blockedRetryInterval {
		for _, index := range slices.Sorted(maps.Keys(w.blockedIndices)) {
			if err := w.retryBlockedIndex(ctx, index, reporter); err != nil && ctx.Err() == nil {
				w.Log.Warn("failed to resend events to a blocked index", "index", index, "err", err)
			}
		}
		w.lastBlockedRetry = time.Now()
	}

	// Report the indices that are still blocked.
	for _, index := range slices.Sorted(maps.Keys(w.blockedIndices)) {
		blocked := w.blockedIndices[index]
		// Oldest is the sequence number at which the next leader resumes, or 0 if no event is waiting.
		if status.Oldest == 0 || blocked.firstSeq < status.Oldest {
			status.Oldest = blocked.firstSeq
		}
		status.Problem = fmt.Sprintf("%s: %s", index, blocked.reason)
		untilNextRetry := max(blockedRetryInterval-time.Since(w.lastBlockedRetry), time.Second)
		status.Again = untilNextRetry // when to call Keep again
	}
	return status
}

// retryBlockedIndex resends, in batches, the documents that an index did not accept earlier. It stops early if the
// index rejects a whole batch again.
func (w *Writer) retryBlockedIndex(ctx context.Context, index string, reporter sinks.StatusReporter) error {
	blocked := w.blockedIndices[index]
	startSeq := blocked.firstSeq
	for {
		batch, err := w.readRetryBatch(index, startSeq)
		if err != nil {
			// Keep the index blocked, so that the remaining events are retried later.
			if w.blockedIndices[index] == nil {
				w.blockedIndices[index] = &blockedIndex{firstSeq: startSeq, reason: blocked.reason}
			}
			return err
		}

		isFirstBatch := startSeq == blocked.firstSeq
		if isFirstBatch {
			// If the index is still blocked, sending the batch adds it back through postponeUntilIndexUnblocks.
			delete(w.blockedIndices, index)
			// The change feed deletes its oldest events when it reaches the size limit feed_total.
			eventsWereDeleted := batch.oldestScannedSeq != startSeq
			if eventsWereDeleted {
				w.Log.Warn("documents were dropped before their index accepted them: feed_total was too small",
					"index", index)
				reporter.Refused(startSeq, index+": feed_total was reached, so its pending documents were dropped")
			}
		}

		// Bring sends the documents, and adds those that the server accepts to w.storedCount.
		storedBefore := w.storedCount
		if err := w.Bring(ctx, batch.events, reporter); err != nil {
			return err
		}
		isLastBatch := len(batch.events) < retryBatchSize
		stillBlocked := w.storedCount == storedBefore && w.blockedIndices[index] != nil
		if isLastBatch || stillBlocked {
			return nil
		}
		startSeq = batch.resumeSeq
	}
}

// retryBatch holds up to retryBatchSize events for one search index.
type retryBatch struct {
	events           []sinks.Record
	oldestScannedSeq uint64 // the first event that was found in the feed, for whichever index; 0 if there was none
	resumeSeq        uint64 // where the next batch starts
}

// readRetryBatch reads the given search index's events from the change feed, beginning at sequence number startSeq. If
// that event was deleted, it begins at the oldest remaining event.
func (w *Writer) readRetryBatch(index string, startSeq uint64) (retryBatch, error) {
	batch := retryBatch{resumeSeq: startSeq}
	err := w.Feed.Records(startSeq, func(r sinks.Record) bool {
		batch.resumeSeq = max(batch.resumeSeq, r.Seq+1)
		if batch.oldestScannedSeq == 0 && r.Seq >= startSeq {
			batch.oldestScannedSeq = r.Seq
		}
		if r.Seq >= startSeq && w.Wants(&r.Event) && indexName(w.Server.Index, r.Millis) == index {
			r.Stored = bytes.Clone(r.Stored)
			batch.events = append(batch.events, r)
		}

		// Index names sort by date. Stop after the index's day, with a margin for the clocks of different leaders.
		isPastIndexDay := indexName(w.Server.Index, r.Millis-maxClockSkew.Milliseconds()) > index
		return len(batch.events) < retryBatchSize && !isPastIndexDay
	})
	return batch, err
}
