package cluster

import (
	"errors"
	"fmt"
)

// Sentinel errors. Test for them with errors.Is.
var (
	// ErrNotLeader means that the node was not the leader, and that nothing was appended or handled. Use errors.As with
	// *NotLeaderError to get the leader, if it is known.
	ErrNotLeader = errors.New("not the leader")
	// ErrUnknown means that the outcome is unknown. The command may be committed already, later, or never.
	ErrUnknown = errors.New("outcome unknown")
	// ErrClosed means that the node is closed or closing, and that nothing was appended or handled.
	ErrClosed = errors.New("node closed")
	// ErrTooLarge means that a command or payload does not fit in one log entry or frame.
	ErrTooLarge = errors.New("too large")
	// ErrNoSuccessor means that no reachable, up-to-date follower could take over leadership. Nothing was changed.
	ErrNoSuccessor = errors.New("no follower can take over")
	// ErrStore is wrapped by every error from Run and Open that is caused by the log, the stable store or a snapshot.
	ErrStore = errors.New("store failed")
	// ErrStalled is wrapped by Run's error if the watchdog stopped the node.
	ErrStalled = errors.New("node stalled")
	// ErrHalted is wrapped by Run's error if the state machine could not apply an entry.
	ErrHalted = errors.New("state machine halted")
)

// NotLeaderError is an ErrNotLeader that also identifies the current leader, if it is known.
type NotLeaderError struct {
	LeaderID   string // empty if unknown
	LeaderAddr string // address of the leader's node port; empty if unknown
}

func (e *NotLeaderError) Error() string {
	if e.LeaderID == "" {
		return "not the leader, no leader is known"
	}
	return fmt.Sprintf("not the leader, the leader is %s at %s", e.LeaderID, e.LeaderAddr)
}

// Is makes errors.Is(err, ErrNotLeader) true.
func (e *NotLeaderError) Is(target error) bool { return target == ErrNotLeader }

// remoteHandlerError is an error that a handler returned on another node. Only its text is transmitted, so errors.Is
// can't identify it. The exceptions are ErrUnknown, ErrNotLeader, ErrClosed and ErrTooLarge, which are sent separately.
// A handler must encode any other error that callers need to identify in its response payload.
type remoteHandlerError struct{ Text string }

func (e *remoteHandlerError) Error() string { return e.Text }

// wrapAsUnknownOutcome wraps cause in ErrUnknown, unless it already wraps ErrUnknown.
func wrapAsUnknownOutcome(cause error) error {
	if errors.Is(cause, ErrUnknown) {
		return cause
	}
	return fmt.Errorf("%w: %w", ErrUnknown, cause)
}
