package search

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/sinks"
)

// A document that the server doesn't accept must not hold up others. So the Writer postpones it, and remembers only its
// sequence number. Later it reads the event from the change feed again, and retries it.
//
// An error seldom says whether the document or the server is at fault. So a failure counts against a document only if
// the server has stored others since its previous failure.

const (
	// maxCountedFailures is the number of such failures that shows a document to be at fault.
	maxCountedFailures = 3
	// maxPostponedAge limits how long a document is retried, unless the server is down. The age is measured from the
	// event that the document describes.
	maxPostponedAge = 7 * 24 * time.Hour
	// postponedRetryInterval is how often the Writer retries the postponed documents.
	postponedRetryInterval = 30 * time.Second
	// retryBatchSize is how many postponed documents are sent again at a time.
	retryBatchSize = 100
	// maxFailedRetries is the number of failed requests after which a retry no longer splits its batches.
	maxFailedRetries = 10
)

// backlog holds the postponed documents of one day's index.
type backlog struct {
	ranges []eventRange
	reason string // why the last document failed
}

// eventRange stands for all of an index's documents between two sequence numbers, inclusive. So an index that accepts
// nothing needs little memory.
type eventRange struct {
	failureRecord
	first, last uint64
}

// failureRecord is what the documents of an eventRange have in common.
type failureRecord struct {
	outcome     bulkItemOutcome
	origin      uint64 // the first event of the range from which they were retried, or 0 after their first failure
	failures    int    // see maxCountedFailures
	storedCount int    // how many other documents had been stored at their last failure
}

// postponeOrDrop arranges a later retry for a document that has failed, or reports it as rejected.
func (w *Writer) postponeOrDrop(item *bulkItem, outcome bulkItemOutcome, reason string, reporter sinks.StatusReporter) {
	seq := item.event.Seq
	record := failureRecord{outcome: outcome, storedCount: w.storedCount}
	if outcome == outcomeFailed { // the index may be closed or misconfigured, so other indices prove nothing
		record.storedCount = w.storedByIndex[item.index]
	}
	previous := w.retrying[seq]
	record.origin = previous.first
	if previous.outcome == outcome {
		record.failures = previous.failures
		if previous.storedCount != record.storedCount {
			record.failures++
		}
	}

	isAtFault := record.failures >= maxCountedFailures
	isExpired := time.Since(time.UnixMilli(item.event.Millis)) > maxPostponedAge
	mayBeOutage := outcome == outcomeRetry && !isAtFault
	if (isAtFault && outcome == outcomeFailed) || (isExpired && !mayBeOutage) {
		w.reportRejected(item, reason, reporter)
		return
	}

	if len(w.backlogs) == 0 {
		w.lastRetry = time.Now() // wait a full interval before the first retry
	}
	b := cmp.Or(w.backlogs[item.index], &backlog{})
	w.backlogs[item.index] = b
	b.reason = reason
	if n := len(b.ranges) - 1; n >= 0 && b.ranges[n].failureRecord == record && b.ranges[n].last < seq {
		b.ranges[n].last = seq
	} else {
		b.ranges = append(b.ranges, eventRange{record, seq, seq})
	}
}

// DoDueWork retries the postponed documents, at most once per postponedRetryInterval. It implements sinks.Destination.
func (w *Writer) DoDueWork(ctx context.Context, reporter sinks.StatusReporter) (status sinks.PendingWork) {
	isRetryDue := time.Since(w.lastRetry) >= postponedRetryInterval
	for _, index := range slices.Sorted(maps.Keys(w.backlogs)) {
		b := w.backlogs[index]
		if isRetryDue {
			if err := w.retryBacklog(ctx, index, reporter); err != nil && ctx.Err() == nil {
				w.Log.Warn("failed to resend postponed documents", "index", index, "err", err)
			}
			w.lastRetry = time.Now()
		}
		if len(b.ranges) == 0 {
			delete(w.backlogs, index)
			continue
		}

		oldest := slices.MinFunc(b.ranges, compareRanges).first
		status.OldestPendingSeq = min(cmp.Or(status.OldestPendingSeq, oldest), oldest)
		status.Warning = fmt.Sprintf("%s: %s", index, b.reason)
		status.NextDelay = max(postponedRetryInterval-time.Since(w.lastRetry), time.Second)
	}
	return status
}

func compareRanges(a, b eventRange) int { return cmp.Compare(a.first, b.first) }

// retryBacklog resends an index's postponed documents in batches. It stops early if the index seems to accept nothing.
func (w *Writer) retryBacklog(ctx context.Context, index string, reporter sinks.StatusReporter) error {
	b := w.backlogs[index]
	remaining := slices.SortedFunc(slices.Values(b.ranges), compareRanges)
	b.ranges = nil // the documents that fail again return through postponeOrDrop
	defer func() {
		b.ranges = append(b.ranges, remaining...)
		w.retrying, w.failedRetries = nil, 0
	}()

	for len(remaining) > 0 {
		events, rest, err := w.readRetryBatch(index, remaining, reporter)
		if err != nil {
			return err
		}
		remaining = rest
		storedBefore := w.storedCount
		if err := w.Deliver(ctx, events, reporter); err != nil {
			return err
		}

		// If the next documents can have a counted failure, go on. Otherwise they would pile up behind the first.
		isStuck := w.storedCount == storedBefore && len(b.ranges) > 0
		canCount := len(rest) > 0 && rest[0].outcome == outcomeFailed && rest[0].storedCount != w.storedByIndex[index]
		if isStuck && !canCount {
			break
		}
	}
	return nil
}

// readRetryBatch reads up to retryBatchSize of an index's events in the sorted ranges from the change feed, and records
// their ranges in w.retrying. It also returns the ranges that remain.
func (w *Writer) readRetryBatch(
	index string, ranges []eventRange, reporter sinks.StatusReporter,
) (events []sinks.Record, rest []eventRange, err error) {
	w.retrying = map[uint64]eventRange{}
	start := ranges[0].first
	isStartFound := false
	err = w.Feed.Records(start, func(r sinks.Record) bool {
		isStartFound = isStartFound || r.Seq == start
		for len(ranges) > 0 && ranges[0].last < r.Seq {
			ranges = ranges[1:]
		}
		if len(ranges) == 0 {
			return false
		}
		if r.Seq < ranges[0].first || !w.Wants(&r.Event) || indexName(w.Server.Index, r.Millis) != index {
			return true
		}
		if len(events) == retryBatchSize {
			rest = ranges
			rest[0].first = r.Seq
			return false
		}
		r.Encoded = bytes.Clone(r.Encoded)
		events = append(events, r)
		w.retrying[r.Seq] = ranges[0]
		return true
	})

	// The change feed deletes its oldest events when it reaches the size limit feed_total.
	if err == nil && !isStartFound {
		w.Log.Warn("documents were dropped before their index accepted them: feed_total was too small", "index", index)
		reporter.OnRejected(start, index+": feed_total was reached, so its pending documents were dropped")
	}
	return events, rest, err
}
