package cluster

import (
	"errors"
	"fmt"
)

// Sentinel errors. Test for them with errors.Is.
var (
	// ErrNotLeader means that a request had no effect, because the node was not the leader. Use errors.As with
	// *NotLeaderError to get the leader, if it is known.
	ErrNotLeader = errors.New("not the leader")
	// ErrUnknown means that the outcome of a command is unknown. It may have been committed, may be committed later, or
	// may never be.
	ErrUnknown = errors.New("outcome unknown")
	// ErrClosed means that a request had no effect, because the node is closed or closing.
	ErrClosed = errors.New("node closed")
	// ErrTooLarge means that a command or payload does not fit in one log entry or frame.
	ErrTooLarge = errors.New("too large")
	// ErrNoSuccessor means that no reachable, up-to-date follower could take over leadership. Nothing was changed.
	ErrNoSuccessor = errors.New("no follower can take over")
	// ErrStore means that the Raft log, the stable store or a snapshot is damaged or can't be accessed. When Open or
	// Run fails for one of these reasons, the error wraps ErrStore.
	ErrStore = errors.New("store failed")
	// ErrStalled means that the node stopped because it made no progress, for example on a hung disk. [Node.Run] then
	// returns an error that wraps ErrStalled.
	ErrStalled = errors.New("node stalled")
	// ErrHalted means that the node stopped because its state machine could not apply an entry. Run wraps it in its
	// error.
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

// remoteHandlerError is an error that a handler returned on another node. Only its text crosses the network, so
// errors.Is can't identify it. If callers need to identify an error, the handler must encode it in its response.
//
// ErrUnknown, ErrNotLeader, ErrClosed and ErrTooLarge have their own status codes, and never arrive as this type.
type remoteHandlerError struct{ Text string }

func (e *remoteHandlerError) Error() string { return e.Text }

// wrapAsUnknownOutcome wraps cause in ErrUnknown, unless it already wraps ErrUnknown.
func wrapAsUnknownOutcome(cause error) error {
	if errors.Is(cause, ErrUnknown) {
		return cause
	}
	return fmt.Errorf("%w: %w", ErrUnknown, cause)
}
