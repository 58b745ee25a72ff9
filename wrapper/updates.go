package wrapper

import "github.com/syscollective/saltpeter/internal/wire"

// This file chooses the next message to send to a gateway. Updates about a run are not queued. They are built from the
// run's state when the connection is ready for one, so that they can be sent again after a reconnect.
//
// A run sends status updates (such as "started"), then numbered frames of output, and last its final update, which
// gives the result.

// nextMessageToSend returns the channel to the connection's writer goroutine, and the next message to send on it. If
// the connection is nil or has nothing to send, the channel is nil, so a select never chooses it.
//
// The message stays in l.nextItem. The caller must clear that field after sending the message.
func (s *Session) nextMessageToSend(l *gatewayLink) (chan<- outboundMessage, outboundMessage) {
	if l == nil {
		return nil, outboundMessage{}
	}

	// Queued control messages go first. The updates of runs follow, but only on the connection that is in use.
	if l.nextItem == nil && len(l.controlQueue) > 0 {
		l.nextItem = &outboundMessage{msg: l.controlQueue[0]}
		l.controlQueue = l.controlQueue[1:]
	}
	if l.nextItem == nil && l == s.current {
		l.nextItem = s.nextUpdateFromAnyRun(l)
	}

	if l.nextItem == nil {
		return nil, outboundMessage{}
	}
	return l.outgoing, *l.nextItem
}

// nextUpdateFromAnyRun returns the next message or output frame to send for the connection, or nil if there is none.
// The runs take turns, so that a run with a lot of output doesn't delay the others.
func (s *Session) nextUpdateFromAnyRun(l *gatewayLink) *outboundMessage {
	for i := range l.runs {
		index := (s.nextRunIndex + i) % len(l.runs)
		if item := s.nextUpdateForRun(l.runs[index]); item != nil {
			s.nextRunIndex = index + 1
			return item
		}
	}
	return nil
}

// nextUpdateForRun returns the next message to send about the given run, or nil if none is ready. Status
// updates are sent first, then output, then the final result.
func (s *Session) nextUpdateForRun(attached *runConnectionState) *outboundMessage {
	run := attached.run

	// A run that could not get the job's lock reports that in place of asking for permission to start.
	if run.phase == phaseLockFailed && attached.mayRequest && !attached.finalSent {
		attached.finalSent = true
		run.lockedAckDeadline = s.now.Add(lockedAckTimeout)
		return &outboundMessage{msg: s.messageWithRunIdentity(attached, *run.final)}
	}

	hasUpdates := run.phase == phaseRunning || run.phase == phaseFinal
	if !attached.acceptsUpdates || run.reportingStopped || !hasUpdates {
		return nil
	}

	commandStarted := run.pid != 0
	if commandStarted {
		if item := s.nextStatusUpdate(attached); item != nil {
			return item
		}
		if item := s.nextOutputFrame(attached); item != nil {
			return item
		}
	}

	allOutputSent := run.output == nil || !commandStarted || attached.nextSeq == run.output.NextSeq()
	if run.phase == phaseFinal && !attached.finalSent && allOutputSent {
		attached.finalSent = true
		return newRunMessage(attached, *run.final)
	}
	return nil
}

// nextStatusUpdate returns the next status message to send for a run, or nil if there is none. Each message is sent
// only once per connection. It says that the command has started, that there is a warning, or that the soft timeout
// has passed.
func (s *Session) nextStatusUpdate(attached *runConnectionState) *outboundMessage {
	run := attached.run
	switch {
	case !run.startedAcked && !attached.startedSent:
		attached.startedSent = true
		started := wire.Message{Type: wire.TypeStarted, PID: run.pid, AtMillis: run.elapsedMS(s.now)}
		return newRunMessage(attached, started)
	case run.warning != "" && !attached.warningSent:
		attached.warningSent = true
		return newRunMessage(attached, wire.Message{Type: wire.TypeRemark, Text: run.warning})
	case run.softTimedOut && !attached.softTimeoutSent:
		attached.softTimeoutSent = true
		atMS := uint64(run.spec.SoftTimeout.Milliseconds())
		return newRunMessage(attached, wire.Message{Type: wire.TypeSoftTimeout, AtMillis: atMS})
	}
	return nil
}

// nextOutputFrame returns the run's next output frame. It returns nil if there is none, or if the number of
// unacknowledged frames has reached the window.
func (s *Session) nextOutputFrame(attached *runConnectionState) *outboundMessage {
	out := attached.run.output
	attached.nextSeq = max(attached.nextSeq, 1) // the first frame has number 1
	allSent := attached.nextSeq >= out.NextSeq()
	tooManyUnacked := attached.nextSeq >= out.FirstUnackedSeq()+min(attached.window, maxUnackedFrames)
	if allSent || tooManyUnacked {
		return nil
	}

	frame, nextSeq, err := out.ReadFrame(attached.nextSeq)
	if err != nil {
		// The frame now marks a gap in the output, and is sent all the same.
		s.log.Warn("output is lost", "run", attached.run.assignment.Run, "err", err)
	}
	frame.Run = attached.number
	attached.nextSeq = nextSeq
	return &outboundMessage{frame: frame}
}

func newRunMessage(attached *runConnectionState, msg wire.Message) *outboundMessage {
	msg.Run = attached.number
	return &outboundMessage{msg: &msg}
}
