package sinks

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
)

// Intervals and limits of a Reader.
const (
	busySaveInterval = 5 * time.Second // between cursor saves while events keep arriving
	idleSaveDelay    = time.Second     // between the last event and the cursor save
	problemInterval  = time.Minute     // between reports of the same problem
	minRetryDelay    = time.Second
	maxReadEvents    = 2000 // events per delivery
	maxReadScanned   = 50_000
	maxReadBytes     = 4 << 20 // stored bytes of the events in one delivery
)

// Intervals and limits of a Reader that coalesces events because Reader.Every is set.
const (
	maxCoalescedEvents   = 10_000
	coalesceDelay        = 500 * time.Millisecond // between a change of the feed and the next read
	coalesceSaveInterval = time.Minute            // between cursor saves while there is nothing to deliver
)

// Record is an event from the change feed, together with its encoded bytes. Those bytes are the same on every node.
type Record struct {
	saltpeter.Event
	Stored []byte
}

// ID returns an identifier for the event that stays the same when any node delivers it again. It hashes the cluster ID
// and the encoded event. A sequence number would not do, because it may be reused after a cluster recovery.
func (r *Record) ID(cluster string) string {
	h := sha256.New()
	h.Write([]byte(cluster))
	h.Write([]byte{0})
	h.Write(r.Stored)
	return base64.RawURLEncoding.EncodeToString(h.Sum(nil))
}

// RecordFeed is the part of the change feed that a Reader needs.
type RecordFeed interface {
	// Records calls yield for each event from sequence number from on, until yield returns false. If that event was
	// dropped, it starts with the oldest remaining event. Record.Stored is valid only during the call to yield.
	Records(from uint64, yield func(Record) bool) error
	// Moved returns a channel that is closed when new events may be available.
	Moved() <-chan struct{}
}

// CursorStore stores the cursors of Readers in the replicated state.
type CursorStore interface {
	// Mark returns the cursor of the named reader. Its Next is 0 if the reader has no cursor yet.
	Mark(name string) saltpeter.FeedReader
	// Begin returns the sequence number of the feed's next event, where a new reader starts.
	Begin() uint64
	// Move saves a reader's cursor.
	Move(ctx context.Context, r saltpeter.FeedReader) error
}

// Destination receives events from a Reader.
type Destination interface {
	// Wants reports whether the event should be delivered to this destination.
	Wants(e *saltpeter.Event) bool
	// Bring delivers events. It retries until each event is delivered or permanently rejected, and returns an error
	// only if ctx is done.
	Bring(ctx context.Context, events []Record, reporter StatusReporter) error
}

// BackgroundWorker is an optional interface for a Destination that has work to do between deliveries, such as retries.
type BackgroundWorker interface {
	// Keep does the background work that is due, and returns the status of the remaining work. The Reader calls it
	// between deliveries, and after the delay that the previous call requested.
	Keep(ctx context.Context, reporter StatusReporter) WorkStatus
}

// WorkStatus describes the work that a BackgroundWorker still has pending.
type WorkStatus struct {
	// Again is the delay until Keep should be called again. If it is 0, Keep is called after the next event.
	Again time.Duration
	// Oldest is the sequence number of the oldest pending event, or 0 if there is none. The next leader resumes there.
	Oldest uint64
	// Problem describes a current problem that does not block the delivery of other events.
	Problem string
}

// StatusReporter holds the callbacks through which a Destination reports delivery problems to operators.
type StatusReporter struct {
	// Problem reports a problem that blocks all deliveries.
	Problem func(text string)
	// Refused reports an event that the destination has permanently rejected, and the reason.
	Refused func(event uint64, text string)
}

// Reader delivers the events of the change feed to a Destination while this node is the leader. Events are delivered in
// order and at least once. The next leader resumes from the replicated cursor, so the destination must be able to
// recognize duplicates.
type Reader struct {
	// Name identifies the reader's cursor in the replicated state.
	Name string
	Feed RecordFeed
	// Marks loads and saves the reader's cursor.
	Marks CursorStore
	// Place is the destination that receives the events.
	Place Destination
	Log   *slog.Logger
	// Every is the minimum time between two deliveries. Events that arrive in the meantime are delivered together. If
	// it is 0, events are delivered as they arrive.
	Every time.Duration

	cursor           saltpeter.FeedReader
	saved            saltpeter.FeedReader
	savedAt          time.Time // time of the last save
	oldestPending    uint64    // first event that a BackgroundWorker still has pending, or 0
	hasWorkerProblem bool      // the BackgroundWorker's last status had a problem
}

// Run delivers events until ctx is done, and always returns nil. It starts no goroutines.
func (r *Reader) Run(ctx context.Context) error {
	if err := r.initCursor(ctx); err != nil {
		return nil //nolint:nilerr // ctx has ended
	}
	for ctx.Err() == nil {
		moved := r.Feed.Moved()
		events, next, dropped, err := r.readWantedEvents()
		if err != nil {
			r.reportProblem(ctx, "the change feed can't be read: "+err.Error())
			waitForWakeOrTimeout(ctx, nil, minRetryDelay)
			continue
		}
		if dropped > 0 {
			r.cursor.Dropped += dropped
			r.Log.Warn("events were dropped before delivery: feed_total was too small for the outage",
				"reader", r.Name, "events", dropped)
		}
		if len(events) > 0 {
			err := r.Place.Bring(ctx, events, r.newReporter(ctx))
			if err != nil {
				return nil //nolint:nilerr // ctx has ended
			}
		}
		more := next > r.cursor.Next
		// Do background work before the cursor advances, because the destination may have postponed some events.
		delay, resolved := r.doBackgroundWork(ctx, len(events) > 0)
		r.cursor.Next = next
		if r.Every > 0 {
			// Save the cursor after each delivery, so that a new leader repeats at most one delivery. Otherwise save it
			// rarely, because rescanning unwanted events is harmless.
			isSaveDue := r.cursorForNextLeader() != r.saved && time.Since(r.savedAt) >= coalesceSaveInterval
			if len(events) > 0 || resolved || isSaveDue {
				r.replicateCursor(ctx)
			}
			r.waitToBatchEvents(ctx, moved, delay, len(events) > 0, more)
			continue
		}
		if more && time.Since(r.savedAt) < busySaveInterval {
			continue
		}
		if !more {
			if r.cursorForNextLeader() == r.saved {
				waitForWakeOrTimeout(ctx, moved, delay)
				continue
			}
			waitForWakeOrTimeout(ctx, moved, idleSaveDelay)
			if time.Since(r.savedAt) < idleSaveDelay {
				continue
			}
		}
		r.replicateCursor(ctx)
	}
	return nil
}

// doBackgroundWork runs the destination's pending work, such as retries, if the destination is a BackgroundWorker. It
// then updates the delivery problem stored in the cursor. Set delivered if events were just delivered.
//
// delay is the time until the worker wants to run again. resolved is true if the worker has just cleared its backlog or
// recovered from a problem.
func (r *Reader) doBackgroundWork(ctx context.Context, delivered bool) (delay time.Duration, resolved bool) {
	var status WorkStatus
	if worker, ok := r.Place.(BackgroundWorker); ok {
		status = worker.Keep(ctx, r.newReporter(ctx))
	}
	if ctx.Err() != nil {
		return 0, false
	}
	pendingFinished := r.oldestPending != 0 && status.Oldest == 0
	problemCleared := r.hasWorkerProblem && status.Problem == ""
	resolved = pendingFinished || problemCleared
	r.oldestPending = status.Oldest
	mayHaveRecovered := delivered || r.hasWorkerProblem
	switch {
	case status.Problem != "" && status.Problem != r.cursor.Problem:
		r.reportProblem(ctx, status.Problem)
	case status.Problem == "" && r.cursor.Problem != "" && mayHaveRecovered:
		r.cursor.Problem, r.cursor.Since = "", 0
		r.Log.Info("event delivery resumed", "reader", r.Name)
	}
	r.hasWorkerProblem = status.Problem != ""
	return status.Again, resolved
}

// waitToBatchEvents pauses before the next read of the feed, so that events accumulate into one delivery. It requires
// r.Every to be set.
//   - After a delivery, it waits for r.Every.
//   - At the end of the feed, it waits for new events, with delay as the timeout (0 means none). It then waits for
//     coalesceDelay, to let more events arrive.
//   - Otherwise it returns immediately.
func (r *Reader) waitToBatchEvents(
	ctx context.Context, moved <-chan struct{}, delay time.Duration, delivered, more bool,
) {
	switch {
	case delivered:
		waitForWakeOrTimeout(ctx, nil, r.Every)
	case !more:
		waitForWakeOrTimeout(ctx, moved, delay)
		waitForWakeOrTimeout(ctx, nil, coalesceDelay)
	}
}

func (r *Reader) newReporter(ctx context.Context) StatusReporter {
	return StatusReporter{
		Problem: func(text string) { r.reportProblem(ctx, text) },
		Refused: func(event uint64, text string) {
			r.cursor.Refused++
			r.cursor.Refusal = text
			r.cursor.RefusedMillis = time.Now().UnixMilli()
			r.cursor.NotTold = r.cursor.NotTold.With(event)
		},
	}
}

// initCursor loads the reader's replicated cursor, or creates one at the end of the feed. It retries until ctx is done.
func (r *Reader) initCursor(ctx context.Context) error {
	for warned := false; ; {
		r.cursor = r.Marks.Mark(r.Name)
		if r.cursor.Next != 0 {
			r.saved, r.savedAt = r.cursor, time.Now()
			return nil
		}
		err := r.Marks.Move(ctx, saltpeter.FeedReader{Name: r.Name, Next: r.Marks.Begin()})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && !warned {
			r.Log.Warn("event delivery is delayed", "reader", r.Name, "err", err)
			warned = true
		}
		if err != nil {
			waitForWakeOrTimeout(ctx, nil, busySaveInterval) // Move fails until the last node is upgraded
		}
	}
}

// readWantedEvents reads the next events that the destination wants. It also returns the sequence number after the last
// event that it scanned, and the number of events that the feed dropped before they were read.
func (r *Reader) readWantedEvents() (events []Record, next, dropped uint64, err error) {
	next = r.cursor.Next
	scanned := 0
	size := 0
	maxEvents := maxReadEvents
	if r.Every > 0 {
		maxEvents = maxCoalescedEvents
	}
	var candidate saltpeter.Event // reused for all calls of Wants, which rejects most events
	err = r.Feed.Records(next, func(e Record) bool {
		if e.Seq < next {
			return true
		}
		dropped += e.Seq - next
		next = e.Seq + 1
		scanned++
		candidate = e.Event
		if r.Place.Wants(&candidate) {
			e.Stored = bytes.Clone(e.Stored)
			events = append(events, e)
			size += len(e.Stored)
		}
		return len(events) < maxEvents && scanned < maxReadScanned && size < maxReadBytes
	})
	return events, next, dropped, err
}

// cursorForNextLeader returns the position in the feed from which the next leader must resume. If a BackgroundWorker
// still has pending events, the position moves back to include them.
func (r *Reader) cursorForNextLeader() saltpeter.FeedReader {
	resume := r.cursor
	if r.oldestPending != 0 {
		resume.Next = min(resume.Next, r.oldestPending)
	}
	return resume
}

// replicateCursor saves the cursor on all nodes. If that fails, the only consequence is that some events may be
// delivered twice.
func (r *Reader) replicateCursor(ctx context.Context) {
	r.cursor.Millis = time.Now().UnixMilli()
	r.saved = r.cursorForNextLeader()
	r.savedAt = time.Now()
	if err := r.Marks.Move(ctx, r.saved); err != nil && ctx.Err() == nil {
		r.Log.Debug("failed to save the delivery cursor", "reader", r.Name, "err", err)
	}
}

// reportProblem logs a delivery problem and saves it in the replicated cursor, so that every node can show it. An
// unchanged problem is reported at most once per problemInterval.
func (r *Reader) reportProblem(ctx context.Context, text string) {
	if errors.Is(ctx.Err(), context.Canceled) || (r.cursor.Problem == text && time.Since(r.savedAt) < problemInterval) {
		return
	}
	if r.cursor.Problem == "" {
		r.cursor.Since = time.Now().UnixMilli()
	}
	r.cursor.Problem = text
	r.Log.Warn("event delivery failed",
		"reader", r.Name, "problem", strings.NewReplacer("\t", ": ", "\n", "; ").Replace(text))
	r.replicateCursor(ctx)
}
