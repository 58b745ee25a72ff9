package wsgateway

import (
	"bytes"
	"context"
	"errors"
	"log/slog"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// Upper bounds on the numbers that a wrapper sends. They prevent overflow, and keep out exit codes that the replicated
// state cannot store.
const (
	maxExitCode = 255
	maxSignal   = 127
)

// handleOutputFrame handles a binary frame, which is either a chunk of output or a range of skipped output.
func (s *session) handleOutputFrame(ctx context.Context, data []byte) error {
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

// handleJSONUpdate handles an update that arrives as a JSON control message.
func (s *session) handleJSONUpdate(ctx context.Context, msg *wire.Message) error {
	validCode := msg.Code >= 0 && msg.Code <= maxExitCode
	validSignal := msg.Signal >= 0 && msg.Signal <= maxSignal
	if !validCode || !validSignal || len(msg.Text) > maxTextLen || msg.Seq > saltpeter.MaxSeq {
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

// handleUpdate validates a progress update from a wrapper, and queues it to be reported to the leader. The update is
// copied, so its Data may point into the read buffer.
func (s *session) handleUpdate(ctx context.Context, ordinal int, update *saltpeter.Update) error {
	target := s.targetByOrdinal(ordinal)
	if target == nil {
		// A standby session removes its obsolete targets. Ignore a late update for one of them.
		if s.standby != nil && ordinal < s.standby.nextOrdinal {
			return nil
		}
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
	if !target.acceptUpdateIfInSequence(update) {
		s.gateway.queueBudget.Release(size)
		if target.ackDue || target.expectDue {
			s.ensureWriterRunning()
		}
		return nil
	}
	s.queueUpdate(target, update, size)
	return nil
}

// authorizeUpdate reports whether this session may send an update for the target. The caller must hold s.mu.
//
// Most updates require the permission to start the target's command. The exception is a "declined" update, which says
// that the command never started.
func (s *session) authorizeUpdate(target *sessionTargetState, update *saltpeter.Update) bool {
	if target.holdsGrant || target.superseded {
		return true
	}
	// A wrapper may get permission on one connection, and then be rejected after it reconnects. Its "declined" update
	// makes the outcome "not started" (254) instead of "lost" (253).
	if update.Kind != saltpeter.UpdateDeclined || !s.runsSent {
		return false
	}
	wrapper := s.wrapperIdentityFor(target)
	if wrapper == nil {
		return false
	}
	// The nonce identifies the wrapper, and the machine has signed it. The replicated state accepts the update only if
	// the permission was issued for this nonce.
	target.nonce = wrapper.nonce
	return true
}

// queueUpdate adds a copy of update to the target's pending updates. The caller must hold s.mu.
func (s *session) queueUpdate(target *sessionTargetState, update *saltpeter.Update, size int64) {
	update.Data = bytes.Clone(update.Data)
	target.pending = append(target.pending, *update)
	target.pendingBytes += size
	s.unackedUpdates++
	s.unackedBytes += size
	s.gateway.batcher.countQueuedUpdate(size)
	switch {
	case !target.queued:
		s.enqueueTargetForBatching(target)
	case target.inFlight == nil:
		s.gateway.batcher.adjustPendingBatchSize(1, size)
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

// enqueueTargetForBatching passes a target with pending updates to the batcher. The caller must hold s.mu.
func (s *session) enqueueTargetForBatching(target *sessionTargetState) {
	s.gateway.batcher.adjustPendingBatchSize(len(target.pending), target.pendingBytes)
	s.gateway.batcher.enqueue(target)
}

// requeueAfterFailedReport requeues the target's in-flight updates after a failed Report call, because the call may not
// have committed them.
func (s *session) requeueAfterFailedReport(target *sessionTargetState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	target.requeueInFlight()
	if target.sessionEnded || target.superseded {
		// The wrapper still has these updates and resends them on another session.
		target.queued = false
		s.releaseUpdateQuota(target.dropPendingUpdates())
		return
	}
	s.enqueueTargetForBatching(target)
}

// onReportResponse handles the leader's response for a target after its Report call was committed.
func (s *session) onReportResponse(target *sessionTargetState, resp *saltpeter.ReportResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseUpdateQuota(target.inFlight)
	dropped := target.applyReportResponse(resp)
	s.releaseUpdateQuota(dropped)
	if resp.Refused != "" {
		s.rejectUpdates(target, resp.Refused)
	} else if resp.Kill && !target.killSent && !target.finished {
		target.killCommitted = true
		s.shutdownOnError(s.sendKillLocked(target))
	}
	if len(target.pending) > 0 {
		s.enqueueTargetForBatching(target)
	} else {
		target.queued = false
	}
	if !target.sessionEnded && (target.ackDue || target.expectDue) {
		s.ensureWriterRunning()
	}
}

// rejectUpdates tells the wrapper that the replicated state rejected its updates. The caller must hold s.mu.
//
// The wrapper then stops reporting this run. If the command is still running, it continues, and its output goes only to
// the log on its machine.
func (s *session) rejectUpdates(target *sessionTargetState, reason string) {
	s.gateway.logRateLimited(slog.LevelWarn, s.verifiedMachineName(), "updates refused",
		"run", target.ref.Run, "target", target.ref.Target, "err", reason)
	// Updates that are already in transit must not count as a protocol violation.
	target.superseded = true
	s.shutdownOnError(s.sendLocked(&wire.Message{Type: wire.TypeRefused, Run: target.ordinal, Text: reason}))
}

// releaseUpdateQuota frees the session and gateway quota of updates that were committed or dropped. The caller must
// hold s.mu.
//
// The size of the next batch is tracked separately. The caller must first correct it with adjustPendingBatchSize.
func (s *session) releaseUpdateQuota(updates []saltpeter.Update) {
	if len(updates) == 0 {
		return
	}
	var size int64
	for i := range updates {
		size += updateSize(&updates[i])
	}
	s.unackedUpdates -= len(updates)
	s.unackedBytes -= size
	s.gateway.batcher.releaseUpdateQuota(len(updates), size)
	sleep.NotifyNonBlocking(s.updatesReleased)
}
