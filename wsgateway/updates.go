package wsgateway

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// Upper bounds on the numbers that a wrapper sends. They prevent overflow, and keep out exit codes that the replicated
// state cannot store.
const (
	maxExitCode          = 255
	maxSignal            = 127
	maxHeartbeatInterval = 15 * time.Minute // the largest valid value of the heartbeat setting
)

// handleFrame handles a binary frame, which is either a chunk of output or a range of skipped output.
func (s *session) handleFrame(ctx context.Context, data []byte) error {
	frame, err := wire.ParseFrame(data)
	if err != nil || frame.Seq > saltpeter.MaxSeq || frame.Covers > saltpeter.MaxSkipSpan {
		return newMalformedMessageError("frame is not understood")
	}
	update := saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: frame.Seq, AtMillis: frame.AtMillis, Data: frame.Data}
	if frame.Kind == wire.FrameSkip {
		update = saltpeter.Update{
			Kind:     saltpeter.UpdateSkip,
			Seq:      frame.Seq,
			AtMillis: frame.AtMillis,
			Covers:   frame.Covers,
			Skipped:  frame.Skipped,
		}
	}
	return s.handleUpdate(ctx, frame.Run, &update)
}

// handleControlUpdate handles an update that arrives as a JSON control message.
func (s *session) handleControlUpdate(ctx context.Context, msg *wire.Message) error {
	if len(msg.Text) > maxTextLen || msg.Seq > saltpeter.MaxSeq || msg.Code < 0 || msg.Code > maxExitCode ||
		msg.Signal < 0 || msg.Signal > maxSignal {
		return newMalformedMessageError("a number or text is out of its range")
	}
	update := saltpeter.Update{AtMillis: msg.AtMillis, Text: msg.Text}
	switch msg.Type {
	case wire.TypeStarted:
		update.Kind = saltpeter.UpdateStarted
	case wire.TypeDeclined:
		cause, ok := endCauses[msg.Cause]
		if !ok {
			return newMalformedMessageError("declined for an unknown cause")
		}
		if msg.Unmatched {
			cause = saltpeter.EndUnmatched
		}
		update.Kind = saltpeter.UpdateDeclined
		update.Code = msg.Code
		update.Cause = cause
	case wire.TypeRemark:
		update.Kind = saltpeter.UpdateRemark
	case wire.TypeSoftTimeout:
		update.Kind = saltpeter.UpdateSoftTimeout
	case wire.TypeResult:
		cause, ok := endCauses[msg.Cause]
		if !ok || msg.Seq == 0 {
			return newMalformedMessageError("result without number or cause")
		}
		update.Kind = saltpeter.UpdateResult
		update.Seq = msg.Seq
		update.Code = msg.Code
		update.Signal = msg.Signal
		update.Cause = cause
	}
	return s.handleUpdate(ctx, msg.Run, &update)
}

var endCauses = map[string]saltpeter.EndCause{
	"":                saltpeter.EndExit,
	wire.CauseExit:    saltpeter.EndExit,
	wire.CauseTimeout: saltpeter.EndTimeout,
	wire.CauseKill:    saltpeter.EndKill,
}

// handleUpdate checks an update from the grant holder and queues it for the next Report call. update.Data may point
// into the read buffer, because it is copied before it is queued.
func (s *session) handleUpdate(ctx context.Context, ordinal int, update *saltpeter.Update) error {
	target := s.targetByOrdinal(ordinal)
	if target == nil && s.standby.hasUsedOrdinal(ordinal) {
		return nil
	}
	if target == nil {
		return newProtocolViolation("update for a run that was not granted or resumed on this connection")
	}
	size := updateSize(update)
	if err := s.reserveQueueBytes(ctx, size); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.authorizeUpdate(target, update) {
		s.gateway.queueBudget.Release(size)
		return newProtocolViolation("update for a run that was not granted or resumed on this connection")
	}
	if !target.admitUpdate(update) {
		s.gateway.queueBudget.Release(size)
		if target.ackDue || target.expectDue {
			s.ensureWriter()
		}
		return nil
	}
	s.queueUpdate(target, update, size)
	return nil
}

// authorizeUpdate reports whether this session may send an update for target. The caller must hold s.mu.
//
// A session without the target's grant (permission to start) may only send a "declined" update. This serves a wrapper
// that got a grant, was disconnected, and is now rejected. Declining turns an assumed result (lost, 253) into a
// confirmed one (not started, 254).
//
// The "declined" update is sent with the nonce that the machine signed, and the replicated state checks that the grant
// was issued for that nonce.
func (s *session) authorizeUpdate(target *targetSession, update *saltpeter.Update) bool {
	if target.holdsGrant || target.superseded {
		return true
	}
	if update.Kind != saltpeter.UpdateDeclined || !s.runsSent {
		return false
	}
	wrapper := s.wrapperIdentityFor(target)
	if wrapper == nil {
		return false
	}
	target.nonce = wrapper.nonce
	return true
}

// queueUpdate adds a copy of update to the target's pending updates. The caller must hold s.mu.
func (s *session) queueUpdate(target *targetSession, update *saltpeter.Update, size int64) {
	update.Data = bytes.Clone(update.Data)
	target.pending = append(target.pending, *update)
	target.pendingBytes += size
	s.unackedUpdates++
	s.unackedBytes += size
	s.gateway.batcher.countQueuedUpdate(size)
	switch {
	case !target.queued:
		s.enqueueTarget(target)
	case target.inFlight == nil:
		s.gateway.batcher.adjustReadyTotals(1, size)
	}
}

// reserveQueueBytes reserves room for an update in the memory budget that all sessions share, and blocks while the
// budget is exhausted. This bounds the node's memory use when there is no leader.
func (s *session) reserveQueueBytes(ctx context.Context, size int64) error {
	if s.gateway.queueBudget.TryAcquire(size) {
		return nil
	}
	s.gateway.metrics.backpressureWaits.Inc()
	ctx, cancel := context.WithTimeout(ctx, s.gateway.limits.Idle)
	defer cancel()
	if err := s.gateway.queueBudget.Acquire(ctx, size); err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			return errBackpressureTimeout
		}
		return errShuttingDown
	}
	return nil
}

// enqueueTarget passes a target with pending updates to the batcher. The caller must hold s.mu.
func (s *session) enqueueTarget(target *targetSession) {
	s.gateway.batcher.adjustReadyTotals(len(target.pending), target.pendingBytes)
	s.gateway.batcher.enqueue(target)
}

// onReportError requeues the target's in-flight updates after a failed Report call, because the call may not have
// committed them.
func (s *session) onReportError(target *targetSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	target.requeueInFlight()
	if target.sessionEnded || target.superseded {
		// The wrapper still has these updates and resends them on another session.
		target.queued = false
		s.releaseUpdates(target.dropPendingUpdates())
		return
	}
	s.enqueueTarget(target)
}

// onReportResponse handles the leader's response for a target after its Report call was committed.
func (s *session) onReportResponse(target *targetSession, resp *saltpeter.ReportResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseUpdates(target.inFlight)
	s.releaseUpdates(target.applyReportResponse(resp))
	if resp.Refused != "" {
		s.rejectUpdates(target, resp.Refused)
	} else if resp.Kill && !target.killSent && !target.finished {
		target.killCommitted = true
		s.shutdownOnError(s.sendKillLocked(target))
	}
	if len(target.pending) > 0 {
		s.enqueueTarget(target)
	} else {
		target.queued = false
	}
	if !target.sessionEnded && (target.ackDue || target.expectDue) {
		s.ensureWriter()
	}
}

// rejectUpdates notifies the wrapper that the replicated state rejected its updates. The rejection is not final,
// because the leader did not first make sure that its state was current. The wrapper has to send a resume message to
// find out whether the run is really unknown. The caller must hold s.mu.
func (s *session) rejectUpdates(target *targetSession, reason string) {
	s.gateway.logRateLimited(slog.LevelWarn, s.verifiedMachineName(), "updates refused",
		"run", target.ref.Run, "target", target.ref.Target, "err", reason)
	// Updates that are already in transit must not count as a protocol violation.
	target.superseded = true
	s.shutdownOnError(s.sendLocked(&wire.Message{Type: wire.TypeRefused, Run: target.ordinal, Text: reason}))
}

// releaseUpdates stops counting committed or dropped updates against the session's and the gateway's limits. The
// updates must already have been subtracted from the batcher's ready totals. The caller must hold s.mu.
func (s *session) releaseUpdates(updates []saltpeter.Update) {
	if len(updates) == 0 {
		return
	}
	var size int64
	for i := range updates {
		size += updateSize(&updates[i])
	}
	s.unackedUpdates -= len(updates)
	s.unackedBytes -= size
	s.gateway.batcher.releaseUpdates(len(updates), size)
	sleep.Wake(s.updatesReleased)
}

// releaseSupersededTarget gives up a target on this session, because the target's wrapper has opened a newer session on
// this node. It does nothing unless this session holds the target's grant under the given nonce. The session is closed
// if it holds no other grants.
func (s *session) releaseSupersededTarget(target *targetSession, nonce saltpeter.Nonce) {
	s.mu.Lock()
	if !target.holdsGrant || target.nonce != nonce {
		s.mu.Unlock()
		return
	}
	target.holdsGrant = false
	target.superseded = true
	holdsOtherGrants := slices.ContainsFunc(s.targets, func(other *targetSession) bool { return other.holdsGrant })
	s.mu.Unlock()
	s.gateway.unregisterTarget(target)
	if !holdsOtherGrants {
		s.shutdown(errSuperseded)
	}
}

// forwardKill records a committed kill request, and sends it to the wrapper if the wrapper has permission to run the
// target (the grant). If the wrapper is still waiting for the grant, the kill request is sent with the grant.
func (s *session) forwardKill(target *targetSession, grace time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	target.killCommitted = true
	target.killGrace = grace
	if target.holdsGrant && !target.finished {
		s.shutdownOnError(s.sendKillLocked(target))
	}
}

// sendKillLocked queues a kill message for target. The caller must hold s.mu.
func (s *session) sendKillLocked(target *targetSession) error {
	target.killSent = true
	return s.sendLocked(&wire.Message{
		Type: wire.TypeKill, Run: target.ordinal, GraceMS: target.killGrace.Milliseconds(),
	})
}

// handleHeartbeat schedules the response to a wrapper's heartbeat, which includes the time since this node's last
// contact with the leader.
//
// It also forwards the heartbeat to the leader, but only for the targets that this wrapper was allowed to start. For
// any other target, the heartbeat does not show that the right wrapper is alive.
func (s *session) handleHeartbeat(msg *wire.Message) error {
	interval := time.Duration(min(max(msg.AfterMS, 0), maxHeartbeatInterval.Milliseconds())) * time.Millisecond
	if interval != s.heartbeatInterval {
		s.heartbeatInterval = interval
		s.deadlineSetAt = time.Time{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastBeat, s.beatDue = msg.N, true
	if urls := *s.gateway.urls.Load(); s.authenticated && urls != s.urls {
		s.urls, s.urlsDue = urls, true
	}
	for _, target := range s.targets {
		if !target.holdsGrant || target.finished {
			continue
		}
		s.gateway.heartbeats.add(target.ref)
		if target.hasGap && !target.isPaused() {
			target.expectDue = true
		}
	}
	s.ensureWriter()
	return nil
}
