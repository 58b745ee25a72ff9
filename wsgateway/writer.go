package wsgateway

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/wire"
)

// This file writes messages to a wrapper. Callers never write directly. They put a message in the session's outbox, or
// set a flag such as ackDue, and a writer goroutine does the rest. The goroutine exits when nothing is left to write.
//
// Each session has its own writer, because a peer that does not read blocks its writer until the deadline.

// send queues msg to be written to the wrapper. It does not wait for the write.
func (s *session) send(msg *wire.Message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sendLocked(msg)
}

// sendLocked is like send, but the caller must hold s.mu.
func (s *session) sendLocked(msg *wire.Message) error {
	data, err := wire.Encode(msg)
	if err != nil || len(data) > wire.MaxBytesToWrapper {
		s.gateway.log.Error("message can't be sent", "type", string(msg.Type), "bytes", len(data), "err", err)
		return newProtocolViolation("an answer can't be sent")
	}
	if s.isClosing() {
		return nil // drop the message; the reader will exit on its own
	}
	if len(s.outbox) >= s.gateway.limits.Outbox {
		return errPeerNotReading
	}
	s.outbox = append(s.outbox, data)
	s.ensureWriterRunning()
	return nil
}

// isClosing reports whether shutdown has been called. The caller must hold s.mu.
func (s *session) isClosing() bool { return s.closeErr != nil }

// ensureWriterRunning starts the goroutine that writes the session's messages, unless it is already running. The caller
// must hold s.mu.
func (s *session) ensureWriterRunning() {
	if !s.writing {
		s.writing = true
		s.gateway.writers.Go(s.writeLoop)
	}
}

// shutdown starts closing the session. The writer goroutine sends the queued messages, and then closes the connection
// with closeErr as the reason. Only the first call has an effect.
func (s *session) shutdown(closeErr *closeError) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shutdownLocked(closeErr)
}

// shutdownLocked is like shutdown, but the caller must hold s.mu.
func (s *session) shutdownLocked(closeErr *closeError) {
	if s.closeErr != nil {
		return
	}
	s.closeErr = closeErr
	close(s.done)
	s.ensureWriterRunning()
}

// shutdownOnError shuts the session down if err is a *closeError, and otherwise does nothing. The caller
// must hold s.mu.
func (s *session) shutdownOnError(err error) {
	if closeErr, ok := errors.AsType[*closeError](err); ok {
		s.shutdownLocked(closeErr)
	}
}

// writeLoop writes messages until none are left. If the session is shutting down, it then closes the connection.
func (s *session) writeLoop() {
	for {
		s.mu.Lock()
		messages, closeErr := s.takeOutgoingMessages()
		if len(messages) == 0 && closeErr == nil {
			s.writing = false
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()

		connLost := closeErr != nil && closeErr.connLost
		if len(messages) > 0 && !connLost {
			if err := s.writeAll(messages); err != nil {
				closeErr = errPeerNotReading
				// Record the reason first. Otherwise the reader would see the closed connection and blame the peer.
				s.shutdown(closeErr)
			}
		}
		if closeErr != nil {
			// s.writing stays true, so that no other writer starts.
			s.closeWithReason(closeErr)
			return
		}
	}
}

func (s *session) writeAll(messages [][]byte) error {
	if err := s.conn.SetWriteDeadline(time.Now().Add(s.gateway.limits.WriteTimeout)); err != nil {
		return err
	}
	for _, data := range messages {
		// The write deadline limits this call.
		if err := s.ws.Write(context.Background(), websocket.MessageText, data); err != nil {
			return err
		}
	}
	return nil
}

// takeOutgoingMessages removes and returns the messages that are ready to be written. If the session is closing, it
// also returns the reason. The caller must hold s.mu.
func (s *session) takeOutgoingMessages() ([][]byte, *closeError) {
	messages := s.outbox
	s.outbox = nil
	if s.closeErr != nil && s.closeErr.connLost {
		return messages, s.closeErr
	}

	// Add each target's latest resend request and ack. One ack is enough, because acks are cumulative.
	for _, target := range s.targets {
		if target.expectDue {
			target.expectDue = false
			expect := ackOrResendRequest{kind: wire.TypeExpect, run: target.ordinal, next: target.nextSeq}
			messages = append(messages, expect.encode())
		}
		if target.ackDue {
			target.ackDue = false
			ack := ackOrResendRequest{
				kind:    wire.TypeAck,
				run:     target.ordinal,
				next:    target.committedNext,
				started: target.started,
				ended:   target.ended,
				window:  target.window,
			}
			messages = append(messages, ack.encode())
		}
	}

	// Add the response to the latest heartbeat. N repeats its number. Stay asks an idle standby wrapper not to exit.
	if s.beatDue {
		msg := &wire.Message{
			Type:        wire.TypeBeat,
			BeatNum:     s.lastBeat,
			LeaderAge:   s.gateway.millisSinceLeaderContact(),
			KeepStandby: s.standby != nil && s.gateway.cfg.Standbys.KeepsIdleWrappers(),
		}
		if s.standby != nil {
			msg.ResetIdleTimeout = s.standby.isRenewalDue.Swap(false)
			msg.HandoverSpreadMS = s.gateway.numSessions.Load() / handoversPerSecond * 1000
		}
		if s.urlsDue {
			msg.URLs = s.urls
		}
		s.beatDue = false
		s.urlsDue = false
		if data, err := wire.Encode(msg); err == nil {
			messages = append(messages, data)
		}
	}
	return messages, s.closeErr
}

// ackOrResendRequest is an acknowledgment ("ack") or a resend request ("expect"). These messages are most of what a
// gateway sends, so they have their own encoder, which is faster than encoding/json.
type ackOrResendRequest struct {
	kind    wire.Type
	run     int    // the run's number on this session
	next    uint64 // sequence number of the first update that is not committed (ack), or is needed next (expect)
	started bool
	ended   bool
	window  uint64
}

// encode returns the same JSON as wire.Encode, such as {"type":"ack","run":3,"next":17,"started":true}.
func (m *ackOrResendRequest) encode() []byte {
	var data []byte
	data = append(data, `{"type":"`...)
	data = append(data, m.kind...)
	data = append(data, '"')
	if m.run != 0 {
		data = append(data, `,"run":`...)
		data = strconv.AppendInt(data, int64(m.run), 10)
	}
	if m.next != 0 {
		data = append(data, `,"next":`...)
		data = strconv.AppendUint(data, m.next, 10)
	}
	if m.started {
		data = append(data, `,"started":true`...)
	}
	if m.ended {
		data = append(data, `,"ended":true`...)
	}
	if m.window != 0 {
		data = append(data, `,"window":`...)
		data = strconv.AppendUint(data, m.window, 10)
	}
	return append(data, '}')
}

// closeWithReason closes the connection. If the connection still works, it first sends the reason in a close frame.
func (s *session) closeWithReason(closeErr *closeError) {
	if !closeErr.connLost {
		deadline := time.Now().Add(s.gateway.limits.CloseTimeout)
		if err := s.conn.SetDeadline(deadline); err == nil {
			// The error can be ignored, because closeNow closes the connection even if the peer doesn't respond.
			_ = s.ws.Close(closeErr.code, closeErr.reason)
		}
	}
	s.gateway.metrics.countClosedSession(closeErr.code)
	s.closeNow()
}

// closeNow closes the connection without a WebSocket closing handshake, and stops counting the session as open.
func (s *session) closeNow() {
	_ = s.ws.CloseNow()
	s.gateway.numSessions.Add(-1)
	s.gateway.metrics.sessions.Dec()
}
