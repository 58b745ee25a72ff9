package wrapper

import (
	"github.com/syscollective/saltpeter/internal/wire"
)

// nextUpdate returns the next message or frame that any target may send on l, or nil if there is none. Targets take
// turns, so that one with a lot of output doesn't delay the others.
func (s *Session) nextUpdate(l *link) *outboundItem {
	for i := range l.targets {
		index := (s.nextTargetIndex + i) % len(l.targets)
		if item := s.nextTargetUpdate(l.targets[index]); item != nil {
			s.nextTargetIndex = index + 1
			return item
		}
	}
	return nil
}

// nextTargetUpdate returns the next item that one target may send, or nil. Status updates go first, then output, and
// the final update goes last.
func (s *Session) nextTargetUpdate(conn *targetConn) *outboundItem {
	t := conn.target
	if t.phase == phaseLockFailed && conn.mayRequest && !conn.finalSent {
		conn.finalSent = true
		t.lockedAckDeadline = s.now.Add(lockedAckTimeout)
		return &outboundItem{msg: s.newPreGrantMessage(conn, *t.final)}
	}
	hasUpdates := t.phase == phaseRunning || t.phase == phaseFinal
	if !conn.acceptsUpdates || t.orphaned || !hasUpdates {
		return nil
	}
	if t.pid != 0 {
		if item := s.nextStatusUpdate(conn); item != nil {
			return item
		}
		if item := s.nextOutputFrame(conn); item != nil {
			return item
		}
	}
	allOutputSent := t.output == nil || t.pid == 0 || conn.nextSeq == t.output.NextSeq()
	if t.phase == phaseFinal && !conn.finalSent && allOutputSent {
		conn.finalSent = true
		return newTargetMessage(conn, *t.final)
	}
	return nil
}

// nextStatusUpdate returns the target's next unsent status message, or nil. These messages report the command's start,
// a job log warning, or the soft timeout. They have no sequence number, so each is sent once per connection.
func (s *Session) nextStatusUpdate(conn *targetConn) *outboundItem {
	t := conn.target
	switch {
	case !t.startedAcked && !conn.startedSent:
		conn.startedSent = true
		return newTargetMessage(conn, wire.Message{Type: wire.TypeStarted, PID: t.pid})
	case t.logWarning != "" && !conn.warningSent:
		conn.warningSent = true
		return newTargetMessage(conn, wire.Message{Type: wire.TypeRemark, Text: t.logWarning})
	case t.softTimedOut && !conn.softTimeoutSent:
		conn.softTimeoutSent = true
		atMS := uint64(t.spec.SoftTimeout.Milliseconds())
		return newTargetMessage(conn, wire.Message{Type: wire.TypeSoftTimeout, AtMillis: atMS})
	}
	return nil
}

// nextOutputFrame returns the target's next output frame. It returns nil if there is none, or if the number of
// unacknowledged frames has reached maxUnackedFrames.
func (s *Session) nextOutputFrame(conn *targetConn) *outboundItem {
	out := conn.target.output
	conn.nextSeq = max(conn.nextSeq, 1)
	windowFull := conn.nextSeq > out.AckedSeq() && conn.nextSeq-out.AckedSeq() >= maxUnackedFrames
	if conn.nextSeq >= out.NextSeq() || windowFull {
		return nil
	}
	frame, nextSeq, err := out.ReadFrame(conn.nextSeq)
	if err != nil {
		s.log.Warn("output is lost", "run", conn.target.entry.Run, "err", err)
	}
	frame.Run = conn.ordinal
	conn.nextSeq = nextSeq
	return &outboundItem{frame: frame}
}

func newTargetMessage(conn *targetConn, msg wire.Message) *outboundItem {
	msg.Run = conn.ordinal
	return &outboundItem{msg: &msg}
}
