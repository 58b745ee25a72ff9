package sinks

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// The change feed is the cluster's ordered log of events. A Reader runs on the leader, and passes these events to one
// Destination, such as a search server or a notification channel. Its "cursor" holds its position in the feed and its
// current delivery problem. The cursor is replicated from time to time, so that the next leader can resume from it.
//
// If Reader.MinInterval is set, the Reader "coalesces": it collects events for a while and delivers them together.

// Intervals and limits of a Reader.
const (
	// busySaveInterval is how often a Reader saves its cursor while events keep arriving.
	busySaveInterval = 5 * time.Second
	// idleSaveDelay is how long a Reader waits for more events before it saves its cursor.
	idleSaveDelay = time.Second
	// problemInterval is the minimum time between two reports of the same delivery problem.
	problemInterval = time.Minute
	// minRetryDelay is the pause after a failure to read the feed.
	minRetryDelay = time.Second

	// maxReadEvents limits the number of events in one delivery.
	maxReadEvents = 2000
	// maxReadScanned limits how many events are scanned for one delivery. Events that are filtered out count toward the
	// limit too.
	maxReadScanned = 50_000
	// maxReadBytes limits the encoded size of the events in one delivery.
	maxReadBytes = 4 << 20
)

// Intervals and limits of a Reader that coalesces events because Reader.MinInterval is set.
const (
	// maxCoalescedEvents limits the number of events in one delivery when Reader.MinInterval is set. Other Readers use
	// maxReadEvents.
	maxCoalescedEvents = 10_000
	// coalesceDelay is how long an idle Reader waits for more events after one arrives, so that it can deliver them
	// together.
	coalesceDelay = 500 * time.Millisecond
	// coalesceSaveInterval is how often an idle Reader saves its cursor.
	coalesceSaveInterval = time.Minute
)

// CursorStore stores each Reader's cursor in the replicated state.
type CursorStore interface {
	// Load loads the named reader's saved position in the event feed. In the result, Next is the sequence number of the
	// first event to deliver, or 0 if no position has been saved yet.
	Load(name string) model.FeedReader
	// NextEventSeq returns the sequence number at which a new reader starts. This is the number that the feed's next
	// event will have.
	NextEventSeq() uint64
	// Save saves a reader's cursor.
	Save(ctx context.Context, r model.FeedReader) error
}

// Destination receives events from a Reader.
type Destination interface {
	// Wants reports whether the event should be delivered to this destination.
	Wants(e *model.Event) bool
	// Deliver delivers events. It retries until each event is delivered or permanently rejected, and returns an error
	// only if ctx is done.
	Deliver(ctx context.Context, events []Record, reporter StatusReporter) error
	// DoDueWork does the background work that is due, such as retries, and returns the status of the remaining work.
	// The Reader calls it between deliveries, and after the delay that the previous call requested.
	DoDueWork(ctx context.Context, reporter StatusReporter) PendingWork
}

// PendingWork describes the work that a Destination still has pending.
type PendingWork struct {
	// NextDelay is the delay until DoDueWork should be called again. If it is 0, DoDueWork is called after the next
	// event.
	NextDelay time.Duration
	// OldestPendingSeq is the sequence number of the oldest pending event, or 0 if there is none. The next leader
	// resumes there.
	OldestPendingSeq uint64
	// Warning describes a current problem that does not block the delivery of other events.
	Warning string
}

// StatusReporter holds the callbacks through which a Destination reports delivery problems to operators.
type StatusReporter struct {
	// OnBlocked reports a problem that blocks all deliveries.
	OnBlocked func(text string)
	// OnRejected reports an event that the destination has permanently rejected, and the reason.
	OnRejected func(event uint64, text string)
}

// Reader delivers the events of the change feed to a Destination while this node is the leader. Events are delivered in
// order and at least once. The next leader resumes from the replicated cursor, so the destination must be able to
// recognize duplicates.
type Reader struct {
	// Name identifies the reader's cursor in the replicated state.
	Name string
	Feed RecordFeed
	// Cursors loads and saves the reader's cursor.
	Cursors CursorStore
	// Destination is the destination that receives the events.
	Destination Destination
	Log         *slog.Logger
	// MinInterval is the minimum time between two deliveries. Events that arrive in the meantime are delivered
	// together. If it is 0, events are delivered as they arrive.
	MinInterval time.Duration

	cursor           model.FeedReader // the current position and delivery problem
	saved            model.FeedReader // the cursor as it was last saved
	savedAt          time.Time        // time of the last save
	oldestPending    uint64           // first event that the destination still has pending, or 0
	hasWorkerProblem bool             // the destination's last status had a problem
}

// readerRound is the outcome of one round of a Reader's loop, in which it reads the feed and delivers the events.
type readerRound struct {
	feedMoved <-chan struct{} // closed if the feed has changed since the round began
	delivered bool            // the destination received events
	advanced  bool            // the cursor moved, so the feed may have more events

	workDelay    time.Duration // time until the destination wants to run again, or 0 if it can wait for an event
	workResolved bool          // the destination has just cleared its backlog or recovered from a problem
}

// Run delivers events until ctx is done, and always returns nil. It starts no goroutines.
func (r *Reader) Run(ctx context.Context) error {
	if err := r.initCursor(ctx); err != nil {
		return nil //nolint:nilerr // ctx has ended
	}
	for ctx.Err() == nil {
		round := readerRound{feedMoved: r.Feed.Changed()}
		events, next, dropped, err := r.readWantedEvents()
		if err != nil {
			r.reportProblem(ctx, "the change feed can't be read: "+err.Error())
			sleep.For(ctx, minRetryDelay)
			continue
		}
		if dropped > 0 {
			r.cursor.Dropped += dropped
			r.Log.Warn("events were dropped before delivery: feed_total was too small, or a file was lost",
				"reader", r.Name, "events", dropped)
		}

		if len(events) > 0 {
			if err := r.Destination.Deliver(ctx, events, r.newReporter(ctx)); err != nil {
				return nil //nolint:nilerr // ctx has ended
			}
			round.delivered = true
		}

		// Do background work before the cursor advances, because the destination may have postponed some events.
		round.workDelay, round.workResolved = r.doBackgroundWork(ctx, round.delivered)
		round.advanced = next > r.cursor.Next
		r.cursor.Next = next

		if r.MinInterval > 0 {
			r.finishCoalescingRound(ctx, round)
		} else {
			r.finishRound(ctx, round)
		}
	}
	return nil
}

// finishRound ends one round of delivery for a Reader that delivers events as they arrive. It periodically saves the
// cursor. If there are no more events, it waits for new ones.
func (r *Reader) finishRound(ctx context.Context, round readerRound) {
	switch {
	case round.advanced:
		// More events may be ready, so don't wait.
		if time.Since(r.savedAt) >= busySaveInterval {
			r.replicateCursor(ctx)
		}
	case r.cursorForNextLeader() == r.saved:
		// There is nothing to read and nothing to save. A workDelay of 0 means no timeout.
		waitForWakeOrTimeout(ctx, round.feedMoved, round.workDelay)
	default:
		// The cursor is unsaved. Wait briefly, because more events may follow.
		waitForWakeOrTimeout(ctx, round.feedMoved, idleSaveDelay)
		if time.Since(r.savedAt) >= idleSaveDelay {
			r.replicateCursor(ctx)
		}
	}
}

// finishCoalescingRound ends one round of delivery for a Reader that delivers events in batches. It saves the Reader's
// position if necessary, and then pauses to let more events accumulate.
func (r *Reader) finishCoalescingRound(ctx context.Context, round readerRound) {
	// Save the cursor after each delivery, so that a new leader repeats at most one delivery. Otherwise save it rarely,
	// because rescanning unwanted events is harmless.
	isSaveDue := r.cursorForNextLeader() != r.saved && time.Since(r.savedAt) >= coalesceSaveInterval
	if round.delivered || round.workResolved || isSaveDue {
		r.replicateCursor(ctx)
	}

	switch {
	case round.delivered:
		sleep.For(ctx, r.MinInterval)
	case !round.advanced:
		// The feed has no more events. Wait for the next one, and then let a few more arrive.
		waitForWakeOrTimeout(ctx, round.feedMoved, round.workDelay)
		sleep.For(ctx, coalesceDelay)
	}
}

// doBackgroundWork lets the destination do its pending work. It also updates the error status
// that operators see. The caller sets delivered if the destination has just received events.
//
// delay is the time until more work is due. resolved is true if the destination has just cleared its backlog or
// recovered from a problem.
func (r *Reader) doBackgroundWork(ctx context.Context, delivered bool) (delay time.Duration, resolved bool) {
	status := r.Destination.DoDueWork(ctx, r.newReporter(ctx))
	if ctx.Err() != nil {
		return 0, false
	}

	backlogCleared := r.oldestPending != 0 && status.OldestPendingSeq == 0
	workerRecovered := r.hasWorkerProblem && status.Warning == ""
	r.oldestPending = status.OldestPendingSeq
	r.hasWorkerProblem = status.Warning != ""

	// Clear the cursor's problem only with evidence: a delivery has succeeded, or the worker has recovered.
	switch {
	case r.hasWorkerProblem:
		if status.Warning != r.cursor.StallReason {
			r.reportProblem(ctx, status.Warning)
		}
	case r.cursor.StallReason != "" && (delivered || workerRecovered):
		r.cursor.StallReason, r.cursor.StalledMillis = "", 0
		r.Log.Info("event delivery resumed", "reader", r.Name)
	}
	return status.NextDelay, backlogCleared || workerRecovered
}

func (r *Reader) newReporter(ctx context.Context) StatusReporter {
	return StatusReporter{
		OnBlocked: func(text string) { r.reportProblem(ctx, text) },
		OnRejected: func(event uint64, text string) {
			r.cursor.Refused++
			r.cursor.Refusal = text
			r.cursor.RefusedMillis = time.Now().UnixMilli()
			r.cursor.RefusedSeqs = r.cursor.RefusedSeqs.With(event) // lists the most recently rejected events
		},
	}
}

// initCursor loads the reader's replicated cursor, or creates one at the end of the feed. It retries until ctx is done.
func (r *Reader) initCursor(ctx context.Context) error {
	warned := false
	for {
		r.cursor = r.Cursors.Load(r.Name)
		if r.cursor.Next != 0 {
			r.saved, r.savedAt = r.cursor, time.Now()
			// A channel's first round tests the receiver again, so it can clear a problem of an earlier Reader.
			r.hasWorkerProblem = r.cursor.StallReason != "" && model.IsChannelReader(r.Name)
			return nil
		}

		// Create the cursor, and load it in the next iteration.
		err := r.Cursors.Save(ctx, model.FeedReader{Name: r.Name, Next: r.Cursors.NextEventSeq()})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			if !warned {
				r.Log.Warn("event delivery is delayed", "reader", r.Name, "err", err)
				warned = true
			}
			sleep.For(ctx, busySaveInterval) // during an upgrade, saving fails until the last node is upgraded
		}
	}
}

// readWantedEvents reads more events from the feed, and returns the ones that the destination wants. It also returns
// the sequence number at which to continue reading, and the number of events that the feed deleted before they could be
// read.
func (r *Reader) readWantedEvents() (events []Record, next, dropped uint64, err error) {
	next = r.cursor.Next
	scanned := 0
	size := 0
	maxEvents := maxReadEvents
	if r.MinInterval > 0 {
		maxEvents = maxCoalescedEvents
	}

	var candidate model.Event // reused for all calls of Wants, which rejects most events
	err = r.Feed.Records(next, func(e Record) bool {
		if e.Seq < next {
			return true
		}
		dropped += e.Seq - next // sequence numbers are consecutive unless the feed has dropped events
		next = e.Seq + 1
		scanned++

		candidate = e.Event
		if r.Destination.Wants(&candidate) {
			e.Encoded = bytes.Clone(e.Encoded) // the encoded event is valid only during this callback
			events = append(events, e)
			size += len(e.Encoded)
		}
		return len(events) < maxEvents && scanned < maxReadScanned && size < maxReadBytes
	})
	return events, next, dropped, err
}

// cursorForNextLeader returns the position in the event feed at which the next leader must resume. If the destination
// has postponed any events, the position is that of the oldest postponed event.
func (r *Reader) cursorForNextLeader() model.FeedReader {
	resume := r.cursor
	if r.oldestPending != 0 {
		resume.Next = min(resume.Next, r.oldestPending)
	}
	return resume
}

// replicateCursor saves the cursor on all nodes. If that fails, the only consequence is that some events may be
// delivered twice.
func (r *Reader) replicateCursor(ctx context.Context) {
	r.cursor.AdvancedMillis = time.Now().UnixMilli()
	r.saved = r.cursorForNextLeader()
	r.savedAt = time.Now()
	if err := r.Cursors.Save(ctx, r.saved); err != nil && ctx.Err() == nil {
		r.Log.Debug("failed to save the delivery cursor", "reader", r.Name, "err", err)
	}
}

// reportProblem logs a delivery problem and saves it in the replicated state, so that every node can show it. The same
// problem is reported at most once per problemInterval.
func (r *Reader) reportProblem(ctx context.Context, text string) {
	recentlyReported := r.cursor.StallReason == text && time.Since(r.savedAt) < problemInterval
	if errors.Is(ctx.Err(), context.Canceled) || recentlyReported {
		return
	}

	if r.cursor.StallReason == "" {
		r.cursor.StalledMillis = time.Now().UnixMilli() // when the problem began
	}
	r.cursor.StallReason = text
	singleLine := strings.NewReplacer("\t", ": ", "\n", "; ").Replace(text)
	r.Log.Warn("event delivery failed", "reader", r.Name, "problem", singleLine)
	r.replicateCursor(ctx)
}
