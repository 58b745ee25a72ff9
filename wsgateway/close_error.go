package wsgateway

import (
	"errors"
	"os"

	"github.com/coder/websocket"
)

// closeError is the reason for closing a session. A message handler returns it as an error to end the session. The peer
// receives the code and reason in the WebSocket close frame.
type closeError struct {
	code     websocket.StatusCode
	reason   string // a constant; a close frame has room for at most 123 bytes
	connLost bool   // the connection is unusable, so nothing more is sent
}

func (e *closeError) Error() string { return e.reason }

// These are the reasons for closing a session other than a bad message.
var (
	errShuttingDown = &closeError{
		code:   websocket.StatusGoingAway,
		reason: "this node is stopping: try another node",
	}
	errStateReset = &closeError{
		code:   websocket.StatusGoingAway,
		reason: "the cluster state was replaced: reconnect",
	}
	errPeerClosed = &closeError{
		code:     websocket.StatusNormalClosure,
		reason:   "closed by the peer",
		connLost: true,
	}
	errPeerNotReading = &closeError{
		code:     websocket.StatusPolicyViolation,
		reason:   "messages are not read",
		connLost: true,
	}
	errIdleTimeout = &closeError{
		code:   websocket.StatusPolicyViolation,
		reason: "silent for too long",
	}
	errBackpressureTimeout = &closeError{
		code:   websocket.StatusTryAgainLater,
		reason: "updates are queued for too long: try another node",
	}
	errSuperseded = &closeError{
		code:   websocket.StatusNormalClosure,
		reason: "a newer session has taken over",
	}
	errTooManySessions = &closeError{
		code:   websocket.StatusTryAgainLater,
		reason: "too many sessions of this machine",
	}
)

// newProtocolViolation returns an error that closes the session because the peer violated the protocol. reason is sent
// to the peer, and must be a short constant string.
func newProtocolViolation(reason string) *closeError {
	return &closeError{code: websocket.StatusPolicyViolation, reason: reason}
}

func newMalformedMessageError(reason string) *closeError {
	return &closeError{code: websocket.StatusInvalidFramePayloadData, reason: reason}
}

// classifyReadError returns the close reason that corresponds to a read error.
func (s *session) classifyReadError(err error) *closeError {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errIdleTimeout
	case errors.Is(err, websocket.ErrMessageTooBig):
		return &closeError{code: websocket.StatusMessageTooBig, reason: "message too big"}
	}
	return errPeerClosed
}
