package notify

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

const (
	// heartbeatTimeout limits one request to a heartbeat URL.
	heartbeatTimeout = 10 * time.Second
	// minHeartbeatRetryDelay is the pause after a heartbeat first fails. It doubles after each further failure.
	minHeartbeatRetryDelay = 5 * time.Second
	// maxHeartbeatRetryDelay is the longest pause between two attempts to send a heartbeat.
	maxHeartbeatRetryDelay = 5 * time.Minute
	// maxHeartbeatAge is how long a failing heartbeat is retried.
	maxHeartbeatAge = time.Hour

	maxConcurrentHeartbeats = 64
)

// Heartbeats is a sinks.Destination that requests a job's heartbeat URL after each successful run. An external monitor
// can then raise an alarm when the requests stop. A request that hangs delays the others by at most heartbeatTimeout.
type Heartbeats struct {
	Client *http.Client
	// Address returns a job's heartbeat URL, or "" if it has none.
	Address func(job string) string

	// Failing holds the error of each job whose heartbeat URL is failing. The caller initializes it with the errors
	// that the previous leader reported.
	Failing model.StallReasons

	pending map[string]*pendingHeartbeat // by job name
	lastURL map[string]string            // the URL last requested, by job name
}

// pendingHeartbeat is a pending request to a job's heartbeat URL.
type pendingHeartbeat struct {
	seq          uint64 // sequence number of the event that caused it
	pendingSince time.Time
	nextAttempt  time.Time
	retryDelay   time.Duration
	lastErr      error // result of the last attempt
}

// Wants implements sinks.Destination. For jobs with a heartbeat URL, it selects each success.
func (h *Heartbeats) Wants(e *model.Event) bool {
	// Events from older versions have no Success field, so the run's state decides.
	ok := e.Success == "yes" || (e.Success == "" && e.State == model.RunOK.String())
	succeeded := e.Type == model.EventJobSucceeded || (e.Type == model.EventRunFinished && ok)
	return succeeded && h.Address(e.Job) != ""
}

// Deliver implements sinks.Destination. It queues a heartbeat request for each job's newest successful run, and then
// sends the requests that are due.
func (h *Heartbeats) Deliver(ctx context.Context, events []sinks.Record, reporter sinks.StatusReporter) error {
	if h.pending == nil {
		h.pending = map[string]*pendingHeartbeat{}
		h.lastURL = map[string]string{}
	}

	for i := range events {
		e := &events[i].Event
		beat := &pendingHeartbeat{seq: e.Seq, pendingSince: time.Now(), retryDelay: minHeartbeatRetryDelay}
		if previous := h.pending[e.Job]; previous != nil { // the URL has been failing since the earlier heartbeat
			beat.pendingSince = previous.pendingSince
		}
		h.pending[e.Job] = beat
	}

	h.DoDueWork(ctx, reporter) // sends the new heartbeats
	return ctx.Err()
}

// DoDueWork implements sinks.Destination. It sends the heartbeats that are due, and schedules retries for those that
// fail.
func (h *Heartbeats) DoDueWork(ctx context.Context, reporter sinks.StatusReporter) (status sinks.PendingWork) {
	now := time.Now()
	h.sendDue(ctx, now)
	for job, beat := range h.pending {
		if beat.isDue(now) {
			h.finishOrReschedule(job, beat, reporter)
		}
	}
	h.forgetErrorsOfChangedURLs()

	// The next leader resumes at the oldest event that is still pending.
	for _, beat := range h.pending {
		if status.OldestPendingSeq == 0 || beat.seq < status.OldestPendingSeq {
			status.OldestPendingSeq = beat.seq
		}
	}
	status.Warning = h.Failing.String()
	if len(h.pending) > 0 {
		status.NextDelay = minHeartbeatRetryDelay // when to call DoDueWork again
	}
	return status
}

func (b *pendingHeartbeat) isDue(now time.Time) bool { return !b.nextAttempt.After(now) }

// sendDue concurrently sends the heartbeats that are due, and waits for them. It stores each result in lastErr.
// It drops the heartbeats of jobs that no longer have a URL.
func (h *Heartbeats) sendDue(ctx context.Context, now time.Time) {
	var group errgroup.Group
	group.SetLimit(maxConcurrentHeartbeats)
	for job, beat := range h.pending {
		address := h.Address(job)
		if address == "" {
			delete(h.pending, job)
			continue
		}
		if !beat.isDue(now) {
			continue
		}
		h.lastURL[job] = address
		group.Go(func() error {
			beat.lastErr = h.send(ctx, address)
			return nil
		})
	}
	_ = group.Wait() // each heartbeat stores its own error
}

// finishOrReschedule removes a heartbeat that has succeeded or has been failing for too long. Otherwise it schedules
// the next attempt.
func (h *Heartbeats) finishOrReschedule(job string, beat *pendingHeartbeat, reporter sinks.StatusReporter) {
	switch {
	case beat.lastErr == nil:
		delete(h.pending, job)
		delete(h.Failing, job)
	case time.Since(beat.pendingSince) >= maxHeartbeatAge:
		reporter.OnRejected(beat.seq, fmt.Sprintf("%s: %v", job, beat.lastErr)) // tells operators that it was given up
		delete(h.pending, job)
	default:
		beat.nextAttempt = time.Now().Add(beat.retryDelay)
		beat.retryDelay = min(2*beat.retryDelay, maxHeartbeatRetryDelay)
		h.Failing[job] = beat.lastErr.Error()
	}
}

// forgetErrorsOfChangedURLs clears the error of each job whose heartbeat URL was removed or changed.
func (h *Heartbeats) forgetErrorsOfChangedURLs() {
	for job := range h.Failing {
		address := h.Address(job)
		hasChanged := h.lastURL[job] != "" && address != h.lastURL[job]
		if address == "" || hasChanged {
			delete(h.Failing, job)
		}
	}
}

func (h *Heartbeats) send(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return errInvalidAddress
	}
	return doRequest(h.Client, req)
}
