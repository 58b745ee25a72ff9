package wsgateway

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// Thousands of wrappers send updates: the start, output and result of their commands. Committing each update on its own
// would be too slow, so this file sends them to the leader in batches, with one Leader.Report call for each batch.
//
// Updates are grouped by target (one machine's part in a run). An update is pending until it joins a batch, and is then
// in flight until the call returns. A pending update is ready if its target has no updates in flight.

// maxConcurrentReports is how many batches of updates may be on their way to the leader at once. With two, one batch
// can commit while the next is being collected.
const maxConcurrentReports = 2

// These limits apply to one target's share of a batch, so that a command with a lot of output cannot crowd out others.
const (
	maxUpdatesPerTarget = 64
	// maxBytesPerTarget fits the largest possible output update, with 4 KiB to spare.
	maxBytesPerTarget = wire.MaxOutput + 4<<10
)

// These constants bound the delay before a failed batch is sent again. The maximum is short, because a new leader is
// elected within a second or two, and the retries are a negligible load.
const (
	minReportBackoff = 10 * time.Millisecond
	maxReportBackoff = 200 * time.Millisecond
)

// For busyPeriod after a batch of busyTargets, the gateway collects updates for busyLinger. A short command's start and
// result then share one log entry and one ack.
const (
	busyTargets = 8
	busyPeriod  = 500 * time.Millisecond
	busyLinger  = 50 * time.Millisecond
)

var errResponseMismatch = errors.New("responses don't match the reports")

// updateBatcher combines the updates of all sessions into batches, and sends each batch to the leader in
// one Report call.
type updateBatcher struct {
	leader        Leader
	limits        Limits
	log           *slog.Logger
	metrics       *metrics
	releaseBudget func(int64) // returns bytes to Gateway.queueBudget

	// queuedUpdates and queuedBytes count the updates that are pending or in flight. They don't measure queue, which
	// holds targets.
	queuedUpdates, queuedBytes atomic.Int64
	// readyUpdates and readyBytes count the updates that the next Report call could include.
	readyUpdates, readyBytes atomic.Int64

	// collecting (capacity 1) is a lock that lets only one goroutine collect a batch at a time.
	collecting chan struct{}
	busyAt     atomic.Pointer[time.Time] // see markBusy
	// wake (capacity 1) signals that the queue is not empty.
	wake chan struct{}
	// batchFull (capacity 1) signals that there are enough updates for a full batch, which ends the wait for more.
	batchFull chan struct{}
	// bulkTurn (capacity 1) is held in awaitBulkTurn.
	bulkTurn chan struct{}

	mu sync.Mutex // guards the fields below
	// queue holds the targets that have updates to send. A target is never in the queue and in a batch at the same
	// time, nor in two batches at once. Its queued flag stays set while it is in a batch.
	queue targetQueue
	// workingSince is when the leader began to accept batches again. It is zero after a failure.
	workingSince time.Time
}

func newUpdateBatcher(
	leader Leader, limits Limits, log *slog.Logger, metrics *metrics, releaseBudget func(int64),
) *updateBatcher {
	return &updateBatcher{
		leader:        leader,
		limits:        limits,
		log:           log,
		metrics:       metrics,
		releaseBudget: releaseBudget,
		queue:         targetQueue{bulk: map[uint64]*list.List{}},
		collecting:    make(chan struct{}, 1),
		wake:          make(chan struct{}, 1),
		batchFull:     make(chan struct{}, 1),
		bulkTurn:      make(chan struct{}, 1),
	}
}

// reportBatch is a batch of updates that is sent to the leader in one call. reports[i] holds the updates of targets[i].
type reportBatch struct {
	targets []*sessionTargetState
	reports []model.Report
	updates int
	bytes   int64
}

// run collects batches and sends them to the leader until ctx is canceled. It pauses after a failure. Several
// goroutines call run concurrently.
func (b *updateBatcher) run(ctx context.Context) {
	backoff := minReportBackoff
	for {
		batch, ok := b.nextBatch(ctx)
		if !ok {
			return
		}
		err := b.sendBatch(ctx, batch)
		if err == nil {
			backoff = minReportBackoff
			continue
		}

		if ctx.Err() == nil {
			b.log.Debug("report not accepted", "updates", batch.updates, "err", err)
		}
		jitteredDelay := backoff/2 + rand.N(backoff/2)
		if !sleep.For(ctx, jitteredDelay) {
			return
		}
		backoff = min(2*backoff, maxReportBackoff)
	}
}

// nextBatch blocks until there are updates to send, and returns as many as fit in one batch. It returns false if
// ctx is canceled.
func (b *updateBatcher) nextBatch(ctx context.Context) (*reportBatch, bool) {
	// Only one goroutine collects a batch at a time.
	select {
	case b.collecting <- struct{}{}:
	case <-ctx.Done():
		return nil, false
	}
	defer func() { <-b.collecting }()

	for {
		select {
		case <-b.wake:
		case <-ctx.Done():
			return nil, false
		}
		if !b.waitForMoreUpdates(ctx) {
			return nil, false
		}
		if batch := b.fillBatch(); len(batch.reports) > 0 {
			if len(batch.reports) >= busyTargets {
				b.markBusy()
			}
			return batch, true
		}
	}
}

// markBusy records that the gateway has had a large batch, or a queue of handshakes.
func (b *updateBatcher) markBusy() { b.busyAt.Store(new(time.Now())) }

func (b *updateBatcher) wasBusyWithin(period time.Duration) bool {
	at := b.busyAt.Load()
	return at != nil && time.Since(*at) < period
}

// waitForMoreUpdates waits until a full batch is ready or Limits.BatchLinger has passed. It returns false if ctx is
// canceled.
func (b *updateBatcher) waitForMoreUpdates(ctx context.Context) bool {
	select {
	case <-b.batchFull: // discard a stale signal from an earlier batch
	default:
	}

	if b.readyUpdates.Load() >= int64(b.limits.BatchUpdates) || b.readyBytes.Load() >= b.limits.BatchBytes {
		return true
	}
	linger := b.limits.BatchLinger
	if b.wasBusyWithin(busyPeriod) {
		linger = max(linger, busyLinger)
	}
	select {
	case <-time.After(linger):
	case <-b.batchFull:
	case <-ctx.Done():
		return false
	}
	return true
}

// fillBatch takes updates from the queued targets until the batch is full or the queue is empty.
func (b *updateBatcher) fillBatch() *reportBatch {
	batch := &reportBatch{}
	for batch.updates < b.limits.BatchUpdates {
		// Each batch begins with one target's bulk output, so that small updates can't crowd it out.
		target, wasBulk := b.dequeue(len(batch.reports) == 0)
		if target == nil {
			return batch
		}
		if !wasBulk && b.requeueIfBulk(target) {
			continue
		}
		report, size, noRoom := b.takeTargetUpdates(target, batch)
		if noRoom {
			b.requeueFront(target, wasBulk)
			return batch
		}
		if len(report.Updates) == 0 {
			continue // the target has nothing to send any more
		}

		batch.targets = append(batch.targets, target)
		batch.reports = append(batch.reports, report)
		batch.updates += len(report.Updates)
		batch.bytes += size
	}
	sleep.NotifyNonBlocking(b.wake) // the queue may hold more targets
	return batch
}

// takeTargetUpdates builds a report from the target's pending updates, and marks those updates as in flight. It takes
// only as many updates as fit in the batch. noRoom is true if the target has pending updates, but none of them fit.
//
// The caller must add the report to the batch, unless it is empty.
func (b *updateBatcher) takeTargetUpdates(
	target *sessionTargetState, batch *reportBatch,
) (report model.Report, size int64, noRoom bool) {
	target.session.mu.Lock()
	defer target.session.mu.Unlock()
	if len(target.pending) == 0 {
		// The updates were dropped while the target was in the queue.
		target.queued = false
		return model.Report{}, 0, false
	}

	// Count the updates that fit.
	maxUpdates := min(b.limits.BatchUpdates-batch.updates, maxUpdatesPerTarget)
	maxBytes := min(b.limits.BatchBytes-batch.bytes, maxBytesPerTarget)
	size = reportOverhead // the size of a report without updates
	count := 0
	for count < len(target.pending) && count < maxUpdates {
		nextSize := updateSize(&target.pending[count])
		// The first update of a batch is always taken, or an oversized update would never be sent.
		isFirstInBatch := count == 0 && len(batch.reports) == 0
		if size+nextSize > maxBytes && !isFirstInBatch {
			break
		}
		size += nextSize
		count++
	}
	if count == 0 {
		return model.Report{}, 0, true
	}

	// None of the target's updates is ready until this Report call returns, not even those that stay pending.
	b.adjustReadyTotals(-len(target.pending), -target.pendingBytes)

	// Move the counted updates from pending to inFlight.
	takenBytes := size - reportOverhead
	target.pendingBytes -= takenBytes
	target.inFlight = target.pending[:count:count] // no spare capacity, because requeueInFlight appends to it
	target.pending = target.pending[count:]
	if len(target.pending) == 0 {
		target.pending = nil // don't keep the array alive
	}
	return model.Report{Ref: target.ref, Nonce: target.nonce, Updates: target.inFlight}, size, false
}

// sendBatch sends a batch to the leader, and passes the outcome for each target to that target's session.
func (b *updateBatcher) sendBatch(ctx context.Context, batch *reportBatch) error {
	start := time.Now()
	responses, err := b.reportToLeader(ctx, batch.reports)
	b.metrics.observeLeaderReportCall(start, batch, err)
	b.recordReportOutcome(err)
	if err != nil {
		for _, target := range batch.targets {
			target.session.requeueAfterFailedReport(target)
		}
		return err
	}
	for i, target := range batch.targets {
		target.session.onReportResponse(target, &responses[i])
	}
	return nil
}

// reportToLeader sends reports to the leader, and checks that it gets one matching response for each.
func (b *updateBatcher) reportToLeader(
	ctx context.Context, reports []model.Report,
) ([]model.ReportResponse, error) {
	timeout := b.limits.ReportTimeout
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	responses, err := b.leader.Report(ctx, reports)
	if err != nil {
		return nil, fmt.Errorf("report updates: %w", err)
	}
	if len(responses) != len(reports) {
		return nil, fmt.Errorf("report updates: %w: %d for %d", errResponseMismatch, len(responses), len(reports))
	}
	for i := range responses {
		if responses[i].Ref != reports[i].Ref {
			return nil, fmt.Errorf("report updates: %w: another target", errResponseMismatch)
		}
	}
	return responses, nil
}

// enqueue appends a target that has pending updates to the queue. The target must not be queued already. The caller
// must hold target.session.mu.
func (b *updateBatcher) enqueue(target *sessionTargetState) {
	target.queued = true
	b.mu.Lock()
	b.queue.laneFor(target, target.pendingBytes > maxSmallBytes).PushBack(target)
	b.mu.Unlock()
	sleep.NotifyNonBlocking(b.wake)
}

func (b *updateBatcher) dequeue(prefersBulk bool) (target *sessionTargetState, wasBulk bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.pop(prefersBulk)
}

// requeueIfBulk queues a target again if its updates have become bulk output while it waited.
func (b *updateBatcher) requeueIfBulk(target *sessionTargetState) bool {
	target.session.mu.Lock()
	defer target.session.mu.Unlock()
	isBulk := target.pendingBytes > maxSmallBytes
	if isBulk {
		b.enqueue(target)
	}
	return isBulk
}

// requeueFront puts a dequeued target back at the front of the queue.
func (b *updateBatcher) requeueFront(target *sessionTargetState, wasBulk bool) {
	b.mu.Lock()
	b.queue.unpop(target, wasBulk)
	b.mu.Unlock()
	sleep.NotifyNonBlocking(b.wake)
}

// countQueuedUpdate counts a new pending update of the given size. releaseUpdateQuota undoes this.
func (b *updateBatcher) countQueuedUpdate(size int64) {
	b.queuedUpdates.Add(1)
	b.queuedBytes.Add(size)
}

// releaseUpdateQuota subtracts committed or dropped updates from the batcher's counters. It also frees their bytes in
// the memory budget that all sessions share.
func (b *updateBatcher) releaseUpdateQuota(updates int, size int64) {
	b.queuedUpdates.Add(int64(-updates))
	b.queuedBytes.Add(-size)
	b.releaseBudget(size)
}

// adjustReadyTotals adds to the count and total size of the updates that are ready for the next batch. Pass negative
// values to subtract. If a full batch is ready, it wakes the goroutine that is waiting for more updates.
func (b *updateBatcher) adjustReadyTotals(updates int, size int64) {
	totalUpdates := b.readyUpdates.Add(int64(updates))
	totalBytes := b.readyBytes.Add(size)
	if totalUpdates >= int64(b.limits.BatchUpdates) || totalBytes >= b.limits.BatchBytes {
		sleep.NotifyNonBlocking(b.batchFull)
	}
}
