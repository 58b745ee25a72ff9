package wrapper

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// onInboundItem handles a message or error from a gateway connection. It ignores connections that were already dropped.
func (s *Session) onInboundItem(in inboundItem) {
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
		l.leaderAge = parseLeaderAge(msg)
		if msg.URLs != "" {
			s.updateGatewayURLs(msg.URLs)
		}
		s.standby.postponeIdleExit(msg.Stay, s.now)
	case wire.TypeRuns:
		s.onRunsMessage(l, msg)
	case wire.TypeRefused:
		s.onRefused(l, msg)
	case wire.TypeRetry:
		s.onRetry(l, msg)
	case wire.TypeLaunch:
		s.onLaunch(l, msg)
	default:
		if conn := l.connByOrdinal(msg.Run); conn != nil {
			s.onTargetMessage(l, conn, msg)
		}
	}
}

// onTargetMessage handles a message about one target.
func (s *Session) onTargetMessage(l *link, conn *targetConn, msg *wire.Message) {
	t := conn.target
	if !t.needsReporting() {
		return
	}
	switch msg.Type {
	case wire.TypeGrant:
		// The grant holder may repeat its start request, even if hello was rejected.
		conn.acceptsUpdates = true
		conn.mayRequest = true
		conn.resumePending = false
		conn.nextSeq = max(conn.nextSeq, 1)
		s.markLinkAccepted(l) // a grant may also be the response to a resume
		s.onGrant(t, msg)
	case wire.TypeResumed:
		conn.resumePending = false
		s.markLinkAccepted(l)
		s.onResumed(conn, msg)
	case wire.TypeAck:
		s.onAck(conn, msg)
	case wire.TypeExpect:
		s.onResendRequest(l, conn, msg)
	case wire.TypeKill:
		conn.acceptsUpdates = true // only the grant holder receives a kill
		s.onKill(t, time.Duration(msg.GraceMS)*time.Millisecond)
	}
}

// onRunsMessage handles the gateway's response to hello, which lists the wrapper's runs. A listed run may now send
// start requests. A resume message is sent instead for targets that are past that stage or are not listed.
func (s *Session) onRunsMessage(l *link, msg *wire.Message) {
	if !l.helloPending {
		// A node also responds to a standby wrapper's drain notice with a runs message.
		if l.drainSent {
			l.drainAcked = true
		}
		return
	}
	l.helloPending = false
	s.gotRuns = true
	s.markLinkAccepted(l)
	s.cacheLaunchURLs()
	if s.standby != nil {
		s.onStandbyAccepted(l)
		return
	}
	for _, entry := range msg.Runs {
		s.attachForStartRequest(l, s.findOrAddTarget(entry, s.opts.Launch))
	}
	for _, t := range s.targets {
		if l.connByTarget(t) == nil {
			s.attachForResume(l, t)
		}
	}
}

// attachForStartRequest attaches a target to the connection and allows it to send start requests. If the target is past
// that stage, a resume message is scheduled instead.
func (s *Session) attachForStartRequest(l *link, t *target) {
	conn := &targetConn{target: t, mayRequest: true}
	if t.phase >= phaseGrantUnknown && t.needsReporting() {
		conn.resumeAt = s.now
	} else if t.phase == phaseRequesting {
		t.requestPending = false
		t.nextRequestAt = s.now
	}
	l.attachTarget(conn)
}

// onRefused handles a rejection from the gateway. If a hello message is awaiting its response, the rejection applies to
// the hello. Otherwise it applies to one target.
func (s *Session) onRefused(l *link, msg *wire.Message) {
	if l.helloPending {
		s.onHelloRefused(l, msg)
		return
	}
	conn := l.connByOrdinal(msg.Run)
	if conn == nil || !conn.target.needsReporting() {
		return
	}
	t := conn.target
	switch {
	case t.phase == phaseLockFailed || t.phase == phaseGrantUnknown:
		t.finish()
	case t.phase >= phaseGranted:
		s.stopReportingRun(t, msg.Text)
	case !msg.Final:
		t.requestPending = false
		t.nextRequestAt = s.now.Add(retryDelay(msg))
	case t.granted:
		// The command was granted but never executed. Decline it explicitly, because otherwise the cluster can only
		// assume a result from the wrapper's silence.
		conn.acceptsUpdates = true
		s.declineToStart(t, "refused when asked again: "+msg.Text, codeNotStarted, "")
	case len(t.requestTimes) > 1:
		s.markGrantUnknown(t)
	default:
		s.log.Info("refused", "run", t.entry.Run, "why", msg.Text)
		t.finish()
	}
}

// onHelloRefused handles the rejection of a hello message. After a temporary rejection, the session tries another node.
//
// After a final rejection, targets that never requested a start end. The other targets send a resume message, because
// their earlier start request may have been granted.
func (s *Session) onHelloRefused(l *link, msg *wire.Message) {
	s.log.Warn("hello refused", "url", l.url, "why", msg.Text, "final", msg.Final)
	if !msg.Final {
		s.rejectionCounts[l.url]++
		s.dropLink(l, "refused: "+msg.Text)
		return
	}
	l.helloPending = false
	l.registered = false
	s.helloRejected = true
	anyResumed := false
	for _, t := range s.targets {
		if len(t.requestTimes) == 0 {
			t.finish()
			continue
		}
		anyResumed = true
		s.attachForResume(l, t)
	}
	s.gotRuns = true
	if anyResumed {
		s.markLinkAccepted(l)
	}
}

// onRetry handles a node's response that it could not process a message, by scheduling that message to be sent again.
func (s *Session) onRetry(l *link, msg *wire.Message) {
	retryAt := s.now.Add(retryDelay(msg))
	if l.helloPending {
		l.helloRetryAt = retryAt
		return
	}
	conn := l.connByOrdinal(msg.Run)
	if conn == nil || !conn.target.needsReporting() {
		return
	}
	t := conn.target
	switch {
	case conn.resumePending:
		conn.resumePending = false
		conn.resumeAt = retryAt
	case t.phase == phaseRequesting:
		t.requestPending = false
		t.nextRequestAt = retryAt
	case t.phase == phaseLockFailed:
		conn.finalSent = false
	}
}

// onResumed handles the leader's response to a resume message. The response tells the wrapper whether and how to
// continue a run that it may have been allowed to start.
func (s *Session) onResumed(conn *targetConn, msg *wire.Message) {
	t := conn.target
	state, known := saltpeter.ParseTargetState(msg.State)
	switch {
	case t.phase < phaseGranted:
		s.onResumedBeforeStart(conn, msg, state, known)
	case msg.State == wire.StateUnknown:
		s.stopReportingRun(t, "unknown run")
	case msg.Done && t.phase == phaseFinal:
		t.finish()
	case msg.Done:
		s.stopReportingRun(t, "the cluster already has a final update from another wrapper")
	default:
		conn.acceptsUpdates = true
		conn.nextSeq = max(msg.Next, 1)
		conn.ackedSeq = msg.Next
		if t.output != nil {
			t.output.Ack(msg.Next)
		}
		if msg.Kill {
			s.onKill(t, time.Duration(msg.GraceMS)*time.Millisecond)
		}
	}
}

// onResumedBeforeStart handles the leader's response to a resume message, for a run whose command has not started on
// this machine.
func (s *Session) onResumedBeforeStart(conn *targetConn, msg *wire.Message, state saltpeter.TargetState, known bool) {
	t := conn.target
	holdsGrant := t.granted || msg.Next > 0 // only the grant holder is sent a sequence number
	switch {
	case !known || msg.Done:
		t.finish()
	case state.Final() && holdsGrant:
		conn.acceptsUpdates = true
		s.declineToStart(t, "the run was over before it started", codeNotStarted, "")
	case state.Final():
		t.finish()
	case msg.Kill:
		conn.acceptsUpdates = true
		s.declineToStart(t, "killed before it started", codeKilled, wire.CauseKill)
	case t.phase == phaseGrantUnknown:
		t.finish()
	case state == saltpeter.Granted:
		// The grant should follow. If it doesn't, another start request fetches it.
		conn.mayRequest = true
		conn.acceptsUpdates = true
		t.requestPending = false
		t.nextRequestAt = s.now.Add(time.Second)
	case s.helloRejected || s.standby != nil:
		// The run was never granted. A start can't be requested without an accepted hello, or from a node that doesn't
		// support standby wrappers.
		t.finish()
	default:
		conn.mayRequest = true
		t.requestPending = false
		t.nextRequestAt = s.now
	}
}

// onAck discards the output that is now in the replicated state, and finishes the target if its final update was
// acknowledged.
func (s *Session) onAck(conn *targetConn, msg *wire.Message) {
	t := conn.target
	if t.output != nil && msg.Next > 0 {
		t.output.Ack(msg.Next)
		conn.ackedSeq = max(conn.ackedSeq, min(msg.Next, t.output.NextSeq()))
		conn.nextSeq = max(conn.nextSeq, conn.ackedSeq)
	}
	t.startedAcked = t.startedAcked || msg.Started
	finalAcked := msg.Ended && t.phase == phaseFinal
	if t.phase == phaseLockFailed || finalAcked {
		t.finish()
	}
}

// onResendRequest handles an expect message, by sending the output again from the sequence number that the gateway
// expects. It does nothing if the gateway has already acknowledged that frame.
func (s *Session) onResendRequest(l *link, conn *targetConn, msg *wire.Message) {
	out := conn.target.output
	if out == nil || msg.Next == 0 || msg.Next < conn.ackedSeq || msg.Next > out.NextSeq() {
		return
	}
	conn.nextSeq = msg.Next
	conn.finalSent = false
	if l.nextItem != nil && l.nextItem.msg == nil && l.nextItem.frame.Run == msg.Run {
		l.nextItem = nil
	}
}

// onKill terminates the target's command, or prevents it from starting.
func (s *Session) onKill(t *target, grace time.Duration) {
	switch t.phase {
	case phaseNew, phaseAwaitLock, phaseLockFailed:
		t.finish()
	case phaseRequesting, phaseGrantUnknown, phaseGranted:
		s.declineToStart(t, "killed before it started", codeKilled, wire.CauseKill)
	case phasePreparing, phaseRunning:
		t.execution.kill(grace)
	}
}

// retryDelay returns the delay that msg requests before a retry, clamped between minRetryDelay and maxRetryDelay.
func retryDelay(msg *wire.Message) time.Duration {
	if msg.AfterMS <= 0 {
		return defaultRetryDelay
	}
	return min(max(time.Duration(msg.AfterMS)*time.Millisecond, minRetryDelay), maxRetryDelay)
}
