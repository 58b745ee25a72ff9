package scheduler

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A standby wrapper has its place in the window before it asks to start (see launch_queue.go). A wrapper that Salt has
// started joins the queue with its request.

const (
	// maxHeldRequests is how many requests may wait on the leader. Each occupies a slot on its node's link. As many
	// again may wait if each is the only one of its job.
	maxHeldRequests = 500
	// maxHoldTime leaves time for the commit before the wrapper's node gives up on the request.
	maxHoldTime = 7 * time.Second
	// maxAskAgainDelay is the longest delay that wrappers accept.
	maxAskAgainDelay = 10 * time.Second
)

// AdmitGrantRequest waits for the turn of a wrapper that asks to start. The caller must call done once it has decided
// the request. If done is nil, the wrapper must instead ask again after the returned delay.
func (s *Scheduler) AdmitGrantRequest(
	ctx context.Context, req *model.GrantRequest,
) (done func(), askAgainAfter time.Duration) {
	l, ref := s.current.Load(), req.Ref
	if (l == nil && req.MinionReloaded) || (l != nil && l.needsRulingBeforeGrant(req)) {
		return nil, rulingPollInterval
	}
	if l == nil {
		// A new leader gets all requests that have waited for it, before it has a window.
		select {
		case s.earlyRequests <- struct{}{}:
			return func() { <-s.earlyRequests }, 0
		case <-ctx.Done():
			return nil, time.Second
		}
	}
	if l.queue.useAssignedPlace(ref) {
		return l.queue.finishRequest, 0
	}

	ticket := l.newTicket(ref.Run, 1)
	ticket.isRequest = true
	ticket.since = l.silence.recordFirstRequest(ref, ticket.since)
	if l.queue.holdRequest(ctx, ticket) {
		return l.queue.finishRequest, 0
	}
	// The next request must come before the wrapper's silence ends its start window.
	longest := min(maxAskAgainDelay, l.state.View().Settings().StartWindow/2)
	delay := min(maxHoldTime+l.clock.now()-ticket.since, longest)
	return nil, delay/2 + rand.N(delay/2+1)
}

// admitNewRun waits for a run's turn to commit its machines, or until ctx is done. The caller must then call done.
// Without a window of their own, thousands of small runs would fill the Raft log ahead of grants and operators.
func (l *leaderTermState) admitNewRun(ctx context.Context, runNum uint64) (done func()) {
	q := l.newRuns
	ticket := l.newTicket(runNum, 1)
	q.update(func() { q.addLocked(ticket) })
	defer q.leave(ticket)
	places := q.awaitPlaces(ctx, ticket)
	return func() { q.update(func() { q.used -= places }) }
}

// newTicket returns a ticket for some machines of a run.
func (l *leaderTermState) newTicket(runNum uint64, machines int) *queueTicket {
	ticket := &queueTicket{run: runNum, since: l.clock.now(), waiting: machines}
	view := l.state.View()
	run, ok := view.Run(runNum)
	if !ok {
		return ticket
	}
	ticket.job = run.Job

	deadlineMillis, _ := view.StartDeadline(runNum)
	if job, ok := view.Definition(run.Digest); ok && job.FinishWithin > 0 {
		finishBy := run.ClaimedMillis + job.FinishWithin.Milliseconds()
		if deadlineMillis == 0 || finishBy < deadlineMillis {
			deadlineMillis = finishBy
		}
	}
	if deadlineMillis != 0 {
		ticket.deadline = ticket.since + time.UnixMilli(deadlineMillis).Sub(l.options.WallClock())
	}
	return ticket
}

// useAssignedPlace reports whether the target has a place. If so, the place now belongs to its request.
func (q *launchQueue) useAssignedPlace(ref model.TargetRef) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.sent[ref] {
		return false
	}
	delete(q.sent, ref)
	q.answering++
	return true
}

// holdRequest reports whether a request has got a place within maxHoldTime.
func (q *launchQueue) holdRequest(ctx context.Context, ticket *queueTicket) bool {
	hasRoom := false
	q.update(func() {
		job := q.jobs[ticket.job]
		isFirstOfJob := job == nil || len(job.requests) == 0
		hasRoom = q.heldRequests < maxHeldRequests || (isFirstOfJob && q.heldRequests < 2*maxHeldRequests)
		if hasRoom {
			q.addLocked(ticket)
		}
	})
	if !hasRoom {
		return false
	}
	defer q.leave(ticket)

	ctx, cancel := context.WithTimeout(ctx, maxHoldTime)
	defer cancel()
	places := q.awaitPlaces(ctx, ticket)
	q.update(func() { q.answering += places })
	return places > 0
}

func (q *launchQueue) finishRequest() {
	q.update(func() {
		q.used--
		q.answering--
		q.hasAnswered = true
	})
}
