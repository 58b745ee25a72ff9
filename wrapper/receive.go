package wrapper

import (
	"cmp"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// This file handles the messages that a gateway (the node's end of the connection) sends. internal/wire/PROTOCOL.md
// describes them, and these terms:
//   - A grant is the permission to start a run's command. Only one wrapper gets it: the grant holder.
//   - A resume message asks the cluster how to continue a run, for example after a reconnect.
//   - A run's final update gives the command's result, or says that the command will never start.
//   - A run is attached to a connection. What the gateway accepts for the run is tracked per connection: start requests
//     (mayRequest), and the updates of the grant holder (acceptsUpdates).
//
// A run normally passes through phaseNew, phaseAwaitLock, phaseRequesting, phaseGranted, phasePreparing, phaseRunning,
// phaseFinal and phaseDone. In two more phases, which sort before phaseGranted, the command will never start:
//   - phaseLockFailed: the run could not get the job's lock, and the wrapper is reporting that.
//   - phaseGrantUnknown: the wrapper gave up asking for the grant. If it got the grant after all, it must decline it.

// onInboundMessage handles a message or error from a gateway connection. It ignores connections that the session has
// already closed.
func (s *Session) onInboundMessage(in inboundMessage) {
	l := in.link
	if l != s.current && l != s.candidate {
		return
	}
	if in.err != nil {
		s.dropLink(l, in.err.Error())
		return
	}

	l.awaitingSince = time.Time{}
	msg := in.msg
	switch msg.Type {
	case wire.TypeBeat:
		l.hasLeader = reportsLeaderContact(msg)
		if msg.URLs != "" {
			s.updateGatewayURLs(msg.URLs)
		}
		if s.standby != nil {
			s.standby.onHeartbeatResponse(msg, s.now)
		}
	case wire.TypeCheck:
		s.onCheckMessage(l, msg)
	case wire.TypeRuns:
		s.onHelloResponse(l, msg)
	case wire.TypeRefused:
		s.onGatewayRejection(l, msg)
	case wire.TypeRetry:
		s.onRetryRequest(l, msg)
	case wire.TypeLaunch:
		s.onLaunchMessage(l, msg)
	default:
		if attached := l.attachedRunByNumber(msg.Run); attached != nil {
			s.onMessageForRun(l, attached, msg)
		}
	}
}

// onMessageForRun handles a message about one run.
func (s *Session) onMessageForRun(l *gatewayLink, attached *runConnectionState, msg *wire.Message) {
	run := attached.run
	if !run.needsReporting() {
		return
	}
	switch msg.Type {
	case wire.TypeGrant:
		attached.acceptsUpdates = true
		attached.mayRequest = true // the grant holder may ask again, even if its hello message was rejected
		attached.resumePending = false
		attached.nextSeq = max(attached.nextSeq, 1) // sequence numbers start at 1
		s.markLinkAccepted(l)                       // a grant may also be the response to a resume
		s.onStartGranted(run, msg)
	case wire.TypeResumed:
		attached.resumePending = false
		s.markLinkAccepted(l)
		s.onResumeResponse(attached, msg)
	case wire.TypeAck:
		s.onAck(attached, msg)
	case wire.TypeExpect:
		s.onResendRequest(l, attached, msg)
	case wire.TypeKill:
		attached.acceptsUpdates = true // only the grant holder receives a kill
		s.onKillRequest(run, time.Duration(msg.GraceMS)*time.Millisecond)
	}
}

// onGatewayRejection handles a gateway's refusal of a request. The request is either the wrapper's opening hello
// message, or a message about one run.
func (s *Session) onGatewayRejection(l *gatewayLink, msg *wire.Message) {
	if l.helloPending {
		s.onHelloRefused(l, msg)
		return
	}
	attached := l.attachedRunByNumber(msg.Run)
	if attached == nil || !attached.run.needsReporting() {
		return
	}

	run := attached.run
	switch {
	case run.phase == phaseLockFailed || run.phase == phaseGrantUnknown:
		// The command will not start anyway, so there is nothing more to do.
		run.finish()
	case run.phase >= phaseGranted:
		s.stopReportingRun(run, msg.Text)
	case !msg.Final:
		// The start request was refused, but repeating it may help.
		run.requestPending = false
		run.nextRequestAt = s.now.Add(retryDelay(msg))
	case run.granted:
		// A grant arrived earlier, but was not usable, so the command never ran. Decline the grant explicitly,
		// because otherwise the cluster can only assume a result from the wrapper's silence.
		attached.acceptsUpdates = true
		s.reportCommandNotStarted(run, "refused when the start was requested again: "+msg.Text)
	case len(run.requestTimes) > 1:
		// An earlier request may have been granted without the response arriving.
		s.askIfStartWasGranted(run)
	default:
		s.log.Info("refused", "run", run.assignment.Run, "why", msg.Text)
		run.finish()
	}
}

// onRetryRequest handles a gateway's "try again later" response. It schedules the rejected message to be sent again.
func (s *Session) onRetryRequest(l *gatewayLink, msg *wire.Message) {
	retryAt := s.now.Add(retryDelay(msg))
	if l.helloPending {
		l.helloRetryAt = retryAt
		return
	}
	attached := l.attachedRunByNumber(msg.Run)
	if attached == nil || !attached.run.needsReporting() {
		return
	}

	run := attached.run
	switch {
	case attached.resumePending:
		attached.resumePending = false
		attached.resumeAt = retryAt
	case run.phase == phaseRequesting:
		run.requestPending = false
		run.nextRequestAt = retryAt
	case run.phase == phaseLockFailed:
		attached.finalSent = false // send the "locked" message again
	}
}

// onResumeResponse handles the response to a resume message. msg.Done means that the cluster already has a final update
// for the run. msg.Next is the sequence number of the next update that it expects.
func (s *Session) onResumeResponse(attached *runConnectionState, msg *wire.Message) {
	run := attached.run
	switch {
	case run.phase < phaseGranted:
		s.onResumeResponseBeforeStart(attached, msg)
	case msg.State == wire.StateUnknown:
		s.stopReportingRun(run, "unknown run")
	case msg.Done && run.phase == phaseFinal:
		// The cluster already has this wrapper's final update.
		run.finish()
	case msg.Done:
		s.stopReportingRun(run, "the cluster already has a final update from another wrapper")
	default:
		// Continue with the output frame that the cluster expects next.
		attached.acceptsUpdates = true
		attached.nextSeq = max(msg.NextSeq, 1)
		attached.ackedSeq = msg.NextSeq
		if run.output != nil {
			run.output.Ack(msg.NextSeq)
		}
		if msg.Kill {
			s.onKillRequest(run, time.Duration(msg.GraceMS)*time.Millisecond)
		}
	}
}

// onResumeResponseBeforeStart is the part of onResumeResponse for a run whose command has not started. Depending on the
// run's state in the cluster, the wrapper gives up the run or keeps trying to start it.
func (s *Session) onResumeResponseBeforeStart(attached *runConnectionState, msg *wire.Message) {
	run := attached.run
	state, knownToCluster := model.ParseTargetState(msg.State)
	holdsGrant := run.granted || msg.NextSeq > 0 // only the grant holder is sent a sequence number
	switch {
	case !knownToCluster || msg.Done:
		run.finish()
	case state.Final() && holdsGrant:
		// The cluster has assumed a result. Tell it that the command never ran.
		attached.acceptsUpdates = true
		s.reportCommandNotStarted(run, "the run was over before it started")
	case state.Final():
		// The run is over, and this wrapper has no grant to decline.
		run.finish()
	case msg.Kill:
		attached.acceptsUpdates = true
		s.reportKilledBeforeStart(run)
	case run.phase == phaseGrantUnknown:
		// The wrapper has given up on starting the command.
		run.finish()
	case state == model.Granted:
		// The grant should follow. If it doesn't, another start request fetches it.
		attached.mayRequest = true
		attached.acceptsUpdates = true
		run.requestPending = false
		run.nextRequestAt = s.now.Add(time.Second)
	case s.helloRejected || s.standby != nil:
		// The run was never granted, and the wrapper can't ask for a grant on this connection. Either its hello message
		// was rejected, or the gateway doesn't accept standby wrappers.
		run.finish()
	default:
		// The run has not been granted yet, so ask again now.
		attached.mayRequest = true
		run.requestPending = false
		run.nextRequestAt = s.now
	}
}

// onAck handles a gateway's acknowledgment by discarding the output that the cluster has committed. If the run's last
// message was acknowledged too, it finishes the run.
func (s *Session) onAck(attached *runConnectionState, msg *wire.Message) {
	run := attached.run
	if run.output != nil && msg.NextSeq > 0 {
		run.output.Ack(msg.NextSeq)
		ackedSeq := min(msg.NextSeq, run.output.NextSeq()) // msg.Next may also count the final update
		attached.ackedSeq = max(attached.ackedSeq, ackedSeq)
		attached.nextSeq = max(attached.nextSeq, attached.ackedSeq)
	}
	attached.window = cmp.Or(msg.AckWindow, attached.window)
	if msg.Started {
		run.startedAcked = true
	}
	finalAcked := msg.FinalCommitted && run.phase == phaseFinal
	lockFailureAcked := run.phase == phaseLockFailed // such a run has only its "locked" message to report
	if lockFailureAcked || finalAcked {
		run.finish()
	} else if msg.FinalCommitted && run.phase == phaseRunning {
		s.stopReportingRun(run, "the cluster no longer waits for this command")
	}
}

// onResendRequest handles a gateway's request to send a run's output again, starting at sequence number msg.Next.
func (s *Session) onResendRequest(l *gatewayLink, attached *runConnectionState, msg *wire.Message) {
	out := attached.run.output
	if out == nil || msg.NextSeq == 0 {
		return
	}
	if msg.NextSeq < attached.ackedSeq || msg.NextSeq > out.NextSeq() {
		return // that frame is already acknowledged, or does not exist
	}
	attached.nextSeq = msg.NextSeq
	attached.finalSent = false

	// If one of the run's frames is about to be sent, it is now out of order, so drop it. l.nextItem is what the link
	// sends next: either a control message or an output frame.
	nextIsFrame := l.nextItem != nil && l.nextItem.msg == nil
	if nextIsFrame && l.nextItem.frame.Run == msg.Run {
		l.nextItem = nil
	}
}

// onKillRequest terminates the run's command, or prevents it from starting.
func (s *Session) onKillRequest(run *localRun, grace time.Duration) {
	switch run.phase {
	case phaseNew, phaseAwaitLock, phaseLockFailed:
		run.finish()
	case phaseRequesting, phaseGrantUnknown, phaseGranted:
		s.reportKilledBeforeStart(run)
	case phasePreparing, phaseRunning:
		run.execution.kill(grace)
	}
}

// retryDelay returns the delay that msg requests before a retry, clamped between minRetryDelay and maxRetryDelay.
func retryDelay(msg *wire.Message) time.Duration {
	if msg.AfterMS <= 0 {
		return defaultRetryDelay
	}
	delay := time.Duration(msg.AfterMS) * time.Millisecond
	delay = max(delay, minRetryDelay)
	return min(delay, maxRetryDelay)
}
