package wsgateway

import (
	"context"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// This file handles the requests that a gateway forwards to the leader. They concern a target (one machine's part in a
// run) and its grant (the permission to start the command, which only one wrapper gets):
//   - "start" asks for the grant.
//   - "resume" continues a target after the wrapper has reconnected.
//   - "locked" reports that another run holds the job's lock.
//
// Start requests for different runs are handled concurrently, because a grant expires.
// For the other requests, the session's reader goroutine waits for the leader's response. The wait has a
// timeout (Limits.RequestTimeout), so heartbeats are still answered in time.
//
// A message's Run field is an ordinal: a small number that identifies a target on this session only (target.ordinal).
// Its RunNum field is the run's number in the cluster.

// These constants limit the lengths of the fields in a wrapper's messages, in bytes.
const (
	// maxNameLen limits the length of the machine name, boot ID, host name and version that a wrapper sends.
	maxNameLen   = 256
	maxTokenLen  = 1024
	maxTextLen   = 4 << 10
	minSecretLen = 16
	maxSecretLen = 64

	// minRetryDelay is the shortest time that a wrapper waits before it repeats a request. The actual delay is random
	// and up to twice as long, so that a fleet does not retry all at once.
	minRetryDelay = 300 * time.Millisecond
	// maxConcurrentRequests limits the requests of one session that run in the background.
	maxConcurrentRequests = 256
)

var errGrantWithoutSpec = errors.New("grant without a spec")

// handleMessage dispatches a control message to the handler for its type.
func (s *session) handleMessage(ctx context.Context, msg *wire.Message) error {
	var handler func(context.Context, *wire.Message) error
	switch msg.Type {
	case wire.TypeBeat:
		if s.standby != nil {
			if err := s.standby.recheckKeyIfDue(ctx); err != nil {
				return err
			}
		}
		if msg.CanCheck {
			if err := s.requestCheckIfDue(); err != nil {
				return err
			}
		}
		return s.handleHeartbeat(msg)
	case wire.TypeCheck:
		return s.handleCheckResult(ctx, msg)
	case wire.TypeStarted, wire.TypeResult, wire.TypeDeclined, wire.TypeRemark, wire.TypeSoftTimeout:
		return s.handleJSONUpdate(ctx, msg)
	case wire.TypeHello:
		handler = s.handleHello
	case wire.TypeStart:
		handler = s.handleStartRequest
	case wire.TypeResume:
		handler = s.handleResume
	case wire.TypeLocked:
		handler = s.handleJobLockConflict
	case wire.TypeStandby:
		handler = s.handleStandbyMessage
	default:
		return newProtocolViolation("unexpected message")
	}

	// Only requests get this far. They are charged to the rate limit on top of the cost of their size.
	cost := float64(requestCost)
	if s.standby != nil {
		cost = s.standby.rateLimitCost(msg)
	}
	if err := s.throttle(cost); err != nil {
		return err
	}
	return handler(ctx, msg)
}

// handleStartRequest validates a wrapper's request for permission to start a command, and forwards it to the leader.
func (s *session) handleStartRequest(ctx context.Context, msg *wire.Message) error {
	target, err := s.targetForMessage(msg)
	if err != nil {
		return err
	}
	s.mu.Lock()
	wrapper := s.wrapperIdentityFor(target)
	s.mu.Unlock()

	// Either one is nil, without an error, if the session doesn't know it.
	if target == nil || wrapper == nil {
		return newProtocolViolation("start without hello")
	}

	// Ask is the number of this request, starting at 1.
	if msg.RequestNum == 0 {
		return newMalformedMessageError("start without a number")
	}

	// Register the target before calling the leader, because a kill may arrive in the meantime and must find it.
	s.gateway.registerTarget(target)

	// The leader gets one request at a time for each target. Of those that arrive meanwhile, only the newest is kept.
	request := &startRequest{wrapper, msg}
	if target.newestRequest.Swap(request) != nil {
		return nil
	}
	return s.runRequestAsync(ctx, func(ctx context.Context) error {
		for {
			err := s.requestStartGrant(ctx, target, request.wrapper, request.msg)
			if err != nil || target.newestRequest.CompareAndSwap(request, nil) {
				return err
			}
			request = target.newestRequest.Load()
		}
	})
}

type startRequest struct {
	wrapper *wrapperIdentity
	msg     *wire.Message
}

// requestContext limits the time that the session waits for the leader or a Salt master.
func (s *session) requestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, s.gateway.limits.RequestTimeout)
}

// retryAfterLeaderError asks the wrapper to repeat a request about the target that the leader has not answered.
func (s *session) retryAfterLeaderError(target *sessionTargetState, err error) error {
	s.gateway.log.Debug("no leader response", "run", target.ref.Run, "target", target.ref.Target, "err", err)
	return s.askWrapperToRetry(target.ordinal, "no answer from the leader")
}

// runRequestAsync calls doRequest in a new goroutine. It blocks while too many requests are in progress. If doRequest
// returns a *closeError, the session is closed.
func (s *session) runRequestAsync(ctx context.Context, doRequest func(context.Context) error) error {
	select {
	case s.requestSlots <- struct{}{}:
	case <-s.done:
		return errPeerClosed
	}

	s.requests.Go(func() {
		defer func() { <-s.requestSlots }()
		if err := doRequest(ctx); err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.shutdownOnError(err)
		}
	})
	return nil
}

// requestStartGrant asks the leader for permission to start a command, and sends the outcome to the wrapper as a
// "grant", "refused" or "retry" message.
func (s *session) requestStartGrant(
	ctx context.Context, target *sessionTargetState, wrapper *wrapperIdentity, msg *wire.Message,
) error {
	// A standby wrapper may have connected long ago, and its machine's key may have been revoked since.
	if s.standby != nil {
		accepted, err := s.standby.isKeyStillAccepted(ctx)
		if err != nil {
			return err
		}
		if !accepted {
			return s.sendFinalRunRejection(target, "the machine's key is not accepted any more")
		}
	}

	ctx, cancel := s.requestContext(ctx)
	defer cancel()
	resp, err := s.gateway.cfg.Leader.Start(ctx, model.GrantRequest{
		Wrapper:    wrapper.info, // who is asking
		Ref:        target.ref,
		Nonce:      wrapper.nonce,
		RequestNum: msg.RequestNum,

		MinionReloaded: msg.MinionReloaded,
	})
	if err == nil && resp.Granted && resp.Spec == nil {
		err = errGrantWithoutSpec
	}
	if err != nil {
		return s.retryAfterLeaderError(target, err)
	}

	if resp.RetryAfter > 0 {
		// The job staggers its starts across machines, or the leader is busy.
		return s.send(&wire.Message{
			Type:    wire.TypeRetry,
			Run:     msg.Run,
			Text:    "it is not this machine's turn yet",
			AfterMS: resp.RetryAfter.Milliseconds() + 1, // round up
		})
	}

	if !resp.Granted {
		s.mu.Lock()
		alreadyStarted := target.seenKinds[model.UpdateStarted]
		s.mu.Unlock()
		// Another request may have got the grant while this one was in flight. Don't reject its running command.
		if alreadyStarted {
			return nil
		}
		s.gateway.metrics.requests.WithLabelValues("refused").Inc()
		return s.sendFinalRunRejection(target, resp.Refusal)
	}

	s.gateway.metrics.requests.WithLabelValues("granted").Inc()
	// A new grant is handled like a resume of a target whose command has not started yet.
	granted := &model.ResumeResponse{State: model.Granted, Spec: resp.Spec, Kill: resp.Kill}
	return s.recordAndSendStartGrant(target, wrapper.nonce, msg.RequestNum, granted)
}

// handleResume responds to a wrapper that has reconnected and wants to continue a run. The message contains the
// wrapper's secret, which proves that this wrapper got permission to start the command.
func (s *session) handleResume(ctx context.Context, msg *wire.Message) error {
	if msg.RunNum == 0 || len(msg.Secret) < minSecretLen || len(msg.Secret) > maxSecretLen {
		return newMalformedMessageError("resume without run or secret")
	}
	target, err := s.findOrAddTarget(msg.Run, model.TargetRef{Run: msg.RunNum, Target: msg.Target})
	if err != nil {
		return err
	}

	// The leader identifies a wrapper by its nonce, which is the hash of its secret.
	nonce := model.Nonce(sha256.Sum256(msg.Secret))
	ctx, cancel := s.requestContext(ctx)
	defer cancel()
	resp, err := s.gateway.cfg.Leader.Resume(ctx, model.ResumeRequest{Ref: target.ref, Nonce: nonce})
	if err != nil {
		// The peer may be a legitimate wrapper, so allow it enough time to repeat the request.
		if err := s.resetAuthDeadline(); err != nil {
			return err
		}
		return s.retryAfterLeaderError(target, err)
	}

	runExists := !resp.Unknown
	isGrantHolder := runExists && resp.HoldsGrant
	if !isGrantHolder {
		return s.respondToFailedResume(target, &resp)
	}

	s.gateway.metrics.requests.WithLabelValues("resumed").Inc()
	s.markAuthenticated()
	s.resumedMachine = resp.Machine
	if info := parseWrapperInfo(msg); info != nil {
		target.requester = &wrapperIdentity{info: *info, nonce: nonce}
	}
	return s.recordAndSendStartGrant(target, nonce, msg.RequestNum, &resp)
}

// respondToFailedResume responds to a wrapper that tried to resume a target without having permission to run it.
func (s *session) respondToFailedResume(target *sessionTargetState, resp *model.ResumeResponse) error {
	// Allow one failure for each run that a session may have.
	s.failedResumes++
	if s.failedResumes > s.gateway.limits.SessionRuns {
		return newProtocolViolation("too many failed resume requests")
	}

	state := resp.State.String()
	switch {
	case resp.Unknown:
		return s.send(&wire.Message{Type: wire.TypeResumed, Run: target.ordinal, State: wire.StateUnknown})
	case resp.Done:
		// The wrapper may have run the command and missed the last ack. It isn't recognized, because the replicated
		// state forgets the grant holder once the final update is committed.
		return s.send(&wire.Message{Type: wire.TypeResumed, Run: target.ordinal, State: state, Done: true})
	case resp.State == model.Waiting || resp.State == model.Launched:
		// No wrapper has the grant yet, so this wrapper may still request it.
		return s.send(&wire.Message{Type: wire.TypeResumed, Run: target.ordinal, State: state})
	}
	return s.sendFinalRunRejection(target, "another wrapper holds this target, or it can no longer start: "+state)
}

// recordAndSendStartGrant records that this session's wrapper may run the target's command, and then tells the wrapper.
// requestNum identifies the wrapper's request, and is echoed in the RequestNum field of a "grant" message.
func (s *session) recordAndSendStartGrant(
	target *sessionTargetState, nonce model.Nonce, requestNum uint32, resp *model.ResumeResponse,
) error {
	// If the wrapper has reconnected, its older sessions give up the target. registerTarget returns their entries.
	for _, other := range s.gateway.registerTarget(target) {
		other.session.releaseTargetToNewerSession(other, nonce)
	}

	// Record the grant and queue the response under one lock, so that a kill message can't overtake the response.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recordGrantLocked(target, nonce, resp.NextSeq)

	// If the command has not started, send the grant.
	kill := resp.Kill || target.killCommitted
	notStartedYet := resp.State == model.Granted && resp.Spec != nil
	if notStartedYet {
		target.killSent = kill
		return s.sendLocked(&wire.Message{
			Type:       wire.TypeGrant,
			Run:        target.ordinal,
			RequestNum: requestNum,
			Spec:       resp.Spec,
			Kill:       kill,
			State:      resp.State.String(),
			NextSeq:    target.nextSeq,
		})
	}

	// Otherwise tell the wrapper which update to continue with.
	resumed := &wire.Message{
		Type: wire.TypeResumed, Run: target.ordinal, State: resp.State.String(), NextSeq: target.nextSeq,
	}
	if err := s.sendLocked(resumed); err != nil {
		return err
	}
	if kill {
		return s.sendKillLocked(target)
	}
	return nil
}

// recordGrantLocked records which wrapper has permission to run the target's command. The nonce identifies that
// wrapper. expectedSeq is the sequence number of the wrapper's next update, or 0 if the permission is new. The caller
// must hold s.mu.
func (s *session) recordGrantLocked(target *sessionTargetState, nonce model.Nonce, expectedSeq uint64) {
	// The batcher counts a queued target's pending updates as ready to send, unless earlier ones are still in flight.
	countedAsReady := target.queued && target.inFlight == nil
	pendingBytes := target.pendingBytes

	// This drops either all pending updates, which the wrapper will resend, or none.
	dropped := target.setAuthorizedWrapper(nonce, expectedSeq)
	if countedAsReady && len(dropped) > 0 {
		s.gateway.batcher.adjustReadyTotals(-len(dropped), -pendingBytes)
	}
	s.releaseUpdateQuota(dropped)
}

// handleJobLockConflict handles a wrapper's report that it can't start a command, because another run holds the job's
// lock. It forwards the report to the leader.
func (s *session) handleJobLockConflict(ctx context.Context, msg *wire.Message) error {
	target, err := s.targetForMessage(msg)
	if err != nil {
		return err
	}
	s.mu.Lock()
	wrapper := s.wrapperIdentityFor(target)
	holdsGrant := target != nil && target.holdsGrant
	s.mu.Unlock()

	// The wrapper must have proved its machine's identity, and must not have the grant yet.
	sessionAccepted := s.runsSent
	if !sessionAccepted || target == nil || wrapper == nil || holdsGrant {
		return newProtocolViolation("locked without hello, or after a grant")
	}
	if len(msg.Text) > maxTextLen {
		return newMalformedMessageError("text is too long")
	}

	ctx, cancel := s.requestContext(ctx)
	defer cancel()
	err = s.gateway.cfg.Leader.ReportLockRefusal(ctx,
		model.LockRefusal{Wrapper: wrapper.info, Ref: target.ref, Text: msg.Text})
	if err != nil {
		return s.retryAfterLeaderError(target, err)
	}
	return s.send(&wire.Message{Type: wire.TypeAck, Run: msg.Run, FinalCommitted: true})
}

// askWrapperToRetry asks the wrapper to repeat its request after a short random delay. The wrapper may use any node.
func (s *session) askWrapperToRetry(ordinal int, text string) error {
	delay := minRetryDelay + rand.N(minRetryDelay)
	return s.send(&wire.Message{Type: wire.TypeRetry, Run: ordinal, Text: text, AfterMS: delay.Milliseconds()})
}

// sendFinalRunRejection tells the wrapper that it must not run the given target's command. The rejection is final.
func (s *session) sendFinalRunRejection(target *sessionTargetState, text string) error {
	s.gateway.unregisterTarget(target)
	s.mu.Lock()
	defer s.mu.Unlock()
	target.rejectedAt = time.Now()
	return s.sendLocked(&wire.Message{Type: wire.TypeRefused, Run: target.ordinal, Final: true, Text: text})
}
