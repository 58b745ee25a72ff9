package wsgateway

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// A wrapper reports on its command in updates, such as the start, a chunk of output or the result. This file validates
// each update and tracks it for its target (one machine's part in a run), through these stages:
//   - Pending: the update waits in target.pending for the batcher. It is "ready" for the next batch unless earlier
//     updates of the target are in flight. The batcher keeps totals of the ready updates, to know when a batch is full.
//   - In flight: the batcher has moved it to target.inFlight, and is sending it to the leader.
//   - Committed: the session's writer goroutine sends the wrapper an acknowledgment (ack).
//
// target.queued is true while the target is in the batcher's queue or has updates in flight.
//
// Until it is committed, an update counts against two memory budgets: its session's, and the gateway's queueBudget.

// These are the largest exit code and signal number that a wrapper may report.
const (
	maxExitCode = 255
	maxSignal   = 127
)

// handleOutputFrame handles a binary frame, which is either a chunk of output or a range of skipped output.
func (s *session) handleOutputFrame(ctx context.Context, data []byte) error {
	frame, err := wire.ParseFrame(data)
	if err != nil || frame.Seq > model.MaxSeq || frame.SeqSpan > model.MaxSkipSpan {
		return newMalformedMessageError("frame is not understood")
	}
	update := model.Update{Kind: model.UpdateOutput, Seq: frame.Seq, AtMillis: frame.AtMillis, Data: frame.Data}
	if frame.Kind == wire.FrameSkip {
		update = model.Update{
			Kind:         model.UpdateSkip,
			Seq:          frame.Seq,
			AtMillis:     frame.AtMillis,
			SeqSpan:      frame.SeqSpan,      // how many sequence numbers the skip uses up
			SkippedBytes: frame.SkippedBytes, // how many bytes were omitted
		}
	}
	return s.handleUpdate(ctx, frame.Run, &update)
}

// handleJSONUpdate handles an update that arrives as a JSON control message.
func (s *session) handleJSONUpdate(ctx context.Context, msg *wire.Message) error {
	validCode := msg.Code >= 0 && msg.Code <= maxExitCode
	validSignal := msg.Signal >= 0 && msg.Signal <= maxSignal
	if !validCode || !validSignal || len(msg.Text) > maxTextLen || msg.Seq > model.MaxSeq {
		return newMalformedMessageError("a number or text is out of its range")
	}

	update := model.Update{AtMillis: msg.AtMillis, Text: msg.Text}
	switch msg.Type {
	case wire.TypeStarted:
		update.Kind = model.UpdateStarted
	case wire.TypeDeclined:
		cause, ok := endCauses[msg.Cause]
		if !ok {
			return newMalformedMessageError("declined for an unknown cause")
		}
		if msg.Unmatched { // the machine already runs the command under another name
			cause = model.EndUnmatched
		}
		if msg.Repeated {
			cause = model.EndRepeated
		}
		update.Kind = model.UpdateDeclined
		update.Code = msg.Code
		update.Cause = cause
	case wire.TypeRemark:
		update.Kind = model.UpdateRemark
	case wire.TypeSoftTimeout:
		update.Kind = model.UpdateSoftTimeout
	case wire.TypeResult:
		cause, ok := endCauses[msg.Cause]
		if !ok || msg.Seq == 0 {
			return newMalformedMessageError("result without number or cause")
		}
		update.Kind = model.UpdateResult
		update.Seq = msg.Seq
		update.Code = msg.Code
		update.Signal = msg.Signal
		update.Cause = cause
	}
	return s.handleUpdate(ctx, msg.Run, &update)
}

// endCauses maps the values of wire.Message.Cause to their form in the replicated state.
var endCauses = map[string]model.EndCause{
	"":                model.EndExit,
	wire.CauseExit:    model.EndExit,
	wire.CauseTimeout: model.EndTimeout,
	wire.CauseKill:    model.EndKill,
}

// handleUpdate validates a wrapper's progress update and queues it for the leader. The ordinal argument identifies the
// run within this session. The caller may reuse update.Data afterward, because the data is copied.
func (s *session) handleUpdate(ctx context.Context, ordinal int, update *model.Update) error {
	target := s.targetByOrdinal(ordinal)
	if target == nil {
		// A standby wrapper serves many runs, and its session forgets the old ones. Ignore a late update for those.
		if s.standby != nil && ordinal < s.standby.nextOrdinal {
			return nil
		}
		return newProtocolViolation("update for a run that was not granted or resumed on this connection")
	}

	size := updateSize(update)
	if size > maxSmallBytes {
		s.gateway.batcher.awaitBulkTurn()
		if s.postponeOutputIfFull(target, size) {
			return nil
		}
	}
	// Reserve memory before taking the lock, because the reservation may block.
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
		// The check may have scheduled an ack for a duplicate, or a resend request (expectDue) for a gap.
		if target.ackDue || target.expectDue {
			s.ensureWriterRunning()
		}
		return nil
	}
	s.queueUpdate(target, update, size)
	return nil
}

// authorizeUpdate reports whether this session may send the update for the target. The caller must hold s.mu.
func (s *session) authorizeUpdate(target *sessionTargetState, update *model.Update) bool {
	// A wrapper needs permission to start the command (the grant). A target is superseded if its wrapper has a newer
	// session, or the leader has rejected its updates. Updates may still be in transit then, and are dropped later.
	if target.holdsGrant || target.superseded {
		return true
	}

	// Without the grant, a wrapper may only report that it did not start the command. It may have got the grant on an
	// earlier connection, and been rejected after reconnecting. Its report then changes the outcome from "lost" (253)
	// to "not started" (254).
	sessionAccepted := s.runsSent
	if update.Kind != model.UpdateDeclined || !sessionAccepted {
		return false
	}
	wrapper := s.wrapperIdentityFor(target)
	if wrapper == nil {
		return false
	}

	// The replicated state accepts the update only if the grant was issued for this nonce. The nonce identifies the
	// wrapper, and the machine has signed it.
	target.nonce = wrapper.nonce
	return true
}

// queueUpdate adds a copy of update to the target's pending updates. The caller must hold s.mu.
func (s *session) queueUpdate(target *sessionTargetState, update *model.Update, size int64) {
	update.Data = bytes.Clone(update.Data)
	target.pending = append(target.pending, *update)
	target.pendingBytes += size
	s.unackedUpdates++
	s.unackedBytes += size
	s.gateway.batcher.countQueuedUpdate(size)

	switch {
	case !target.queued:
		if time.Since(target.heldBackAt) > maxStreamPause {
			target.waitingSince = time.Now()
		}
		s.enqueueTargetForBatching(target)
	case target.inFlight == nil:
		// The target is already waiting for a batch, and the new update can go into the same one.
		s.gateway.batcher.adjustReadyTotals(1, size)
	}
}

// reserveQueueBytes reserves room for an update in the memory budget that all sessions share. It blocks while the
// budget is used up, for example when there is no leader to commit updates.
func (s *session) reserveQueueBytes(ctx context.Context, size int64) error {
	if s.gateway.queueBudget.TryAcquire(size) {
		return nil
	}
	s.gateway.metrics.backpressureWaits.Inc()
	ctx, cancel := context.WithTimeout(ctx, s.gateway.limits.IdleTimeout)
	defer cancel()
	if err := s.gateway.queueBudget.Acquire(ctx, size); err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			return errBackpressureTimeout
		}
		return errShuttingDown
	}
	return nil
}

// enqueueTargetForBatching schedules the target's pending updates to be sent to the leader. The caller must hold s.mu.
func (s *session) enqueueTargetForBatching(target *sessionTargetState) {
	s.gateway.batcher.adjustReadyTotals(len(target.pending), target.pendingBytes)
	s.gateway.batcher.enqueue(target)
}

// requeueAfterFailedReport schedules the target's updates to be sent again, because sending them to the
// leader has failed.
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

// onReportResponse handles the leader's response to the updates that were sent for a target.
func (s *session) onReportResponse(target *sessionTargetState, resp *model.ReportResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Release the updates in flight first, because applyReportResponse clears them. It may also drop pending updates,
	// and schedule an ack or a resend request.
	s.gateway.batcher.recordCommit(target)
	s.releaseUpdateQuota(target.inFlight)
	dropped := target.applyReportResponse(resp)
	s.releaseUpdateQuota(dropped)

	if resp.Refused != "" {
		s.rejectUpdates(target, resp.Refused)
	} else if resp.Kill && !target.killSent && !target.finished {
		// The cluster has decided to kill the command, and the wrapper has not been told yet.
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

// releaseUpdateQuota stops counting updates against the memory budgets of the session and the gateway. Call it when
// the updates are committed or dropped. The caller must hold s.mu.
//
// If the updates were counted as ready for the next batch, the caller must first call adjustReadyTotals.
func (s *session) releaseUpdateQuota(updates []model.Update) {
	if len(updates) == 0 {
		return
	}
	size := totalSize(updates)
	s.unackedUpdates -= len(updates)
	s.unackedBytes -= size
	s.gateway.batcher.releaseUpdateQuota(len(updates), size)
	sleep.NotifyNonBlocking(s.updatesReleased)
}
