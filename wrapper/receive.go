package wrapper

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// receive handles a message or error from a connection. It ignores connections that were already dropped.
func (s *Session) receive(in inbound) {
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
			s.updateURLs(msg.URLs)
		}
		s.standby.extendStay(msg.Stay, s.now)
	case wire.TypeRuns:
		s.onRuns(l, msg)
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
		s.markAccepted(l) // a grant may also be the response to a resume
		s.onGrant(t, msg)
	case wire.TypeResumed:
		conn.resumePending = false
		s.markAccepted(l)
		s.onResumed(conn, msg)
	case wire.TypeAck:
		s.onAck(conn, msg)
	case wire.TypeExpect:
		s.onExpect(l, conn, msg)
	case wire.TypeKill:
		conn.acceptsUpdates = true // only the grant holder receives a kill
		s.onKill(t, time.Duration(msg.GraceMS)*time.Millisecond)
	}
}

// onRuns handles the response to hello. The listed runs may request a start. Targets that are past that stage, or are
// not listed, are resumed.
func (s *Session) onRuns(l *link, msg *wire.Message) {
	if !l.helloPending {
		// A node also responds to a standby wrapper's drain notice with a runs message.
		if l.drainSent {
			l.drainAcked = true
		}
		return
	}
	l.helloPending = false
	s.gotRuns = true
	s.markAccepted(l)
	s.shareLaunchURLs()
	if s.standby != nil {
		s.onStandbyAccepted(l)
		return
	}
	for _, entry := range msg.Runs {
		s.attachForRequest(l, s.findOrAddTarget(entry, s.opts.Launch))
	}
	for _, t := range s.targets {
		if l.connByTarget(t) == nil {
			s.attachForResume(l, t)
		}
	}
}

// attachForRequest attaches t to the connection and allows it to send start requests. If t is past that stage, it is
// resumed instead.
func (s *Session) attachForRequest(l *link, t *target) {
	conn := &targetConn{target: t, mayRequest: true}
	if t.phase >= phaseGrantUnknown && t.needsReporting() {
		conn.resumeAt = s.now
	} else if t.phase == phaseRequesting {
		t.requestPending = false
		t.nextRequestAt = s.now
	}
	l.addConn(conn)
}

// onRefused handles a rejection. The rejection applies to hello if that is pending, and otherwise to one target.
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
		s.markOrphaned(t, msg.Text)
	case !msg.Final:
		t.requestPending = false
		t.nextRequestAt = s.now.Add(retryDelay(msg))
	case t.granted:
		// The command was granted but never executed. Decline it explicitly, because otherwise the cluster can only
		// assume a result from the wrapper's silence.
		conn.acceptsUpdates = true
		s.decline(t, "refused when asked again: "+msg.Text, codeNotStarted, "")
	case len(t.requestTimes) > 1:
		s.markGrantUnknown(t)
	default:
		s.log.Info("refused", "run", t.entry.Run, "why", msg.Text)
		t.finish()
	}
}

// onHelloRefused handles a rejected hello. If the rejection is not final, the session tries another node. Otherwise all
// targets end, except those with an earlier start request, which may have been granted and are therefore resumed.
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
		s.markAccepted(l)
	}
}

// onRetry schedules the message that the node could not process to be sent again later.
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

// onResumed handles the leader's response to a resume, for a run whose grant this wrapper may hold.
func (s *Session) onResumed(conn *targetConn, msg *wire.Message) {
	t := conn.target
	state, known := saltpeter.ParseTargetState(msg.State)
	switch {
	case t.phase < phaseGranted:
		s.onResumedUnstarted(conn, msg, state, known)
	case msg.State == wire.StateUnknown:
		s.markOrphaned(t, "unknown run")
	case msg.Done && t.phase == phaseFinal:
		t.finish()
	case msg.Done:
		s.markOrphaned(t, "the cluster already has a final update from another wrapper")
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

// onResumedUnstarted handles the leader's response to a resume, for a run whose command has not started on this
// machine.
func (s *Session) onResumedUnstarted(conn *targetConn, msg *wire.Message, state saltpeter.TargetState, known bool) {
	t := conn.target
	holdsGrant := t.granted || msg.Next > 0 // only the grant holder is sent a sequence number
	switch {
	case !known || msg.Done:
		t.finish()
	case state.Final() && holdsGrant:
		conn.acceptsUpdates = true
		s.decline(t, "the run was over before it started", codeNotStarted, "")
	case state.Final():
		t.finish()
	case msg.Kill:
		conn.acceptsUpdates = true
		s.decline(t, "killed before it started", codeKilled, wire.CauseKill)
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

// onExpect rewinds the output to the sequence number that the gateway expects, unless the gateway has already
// acknowledged that frame.
func (s *Session) onExpect(l *link, conn *targetConn, msg *wire.Message) {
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
		s.decline(t, "killed before it started", codeKilled, wire.CauseKill)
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
