package peer

import (
	"errors"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
)

// NoLeaderError returns the user-facing error for a request that no leader accepted.
func NoLeaderError(err error) error {
	return &model.Error{Code: model.CodeNoLeader, Message: "no leader answered in time", Err: err,
		Hint: "runs in progress continue; nothing new starts until a majority of the nodes is up"}
}

// OutcomeUnknownError returns the user-facing error for a request that may have been handled, or may still be handled
// later. The error has no hint, because the API adds one.
func OutcomeUnknownError(err error) error {
	return &model.Error{Code: model.CodeTimeout, Message: "no leader confirmed the change in time", Err: err}
}

// ToUserError converts the error of a request to the leader into one that users understand. Unrecognized errors are
// returned unchanged.
//
// Set wasRetried if the request was sent more than once. The leader may then have handled it despite the error.
func ToUserError(err error, wasRetried bool) error {
	closed := errors.Is(err, cluster.ErrClosed)
	leaderless := errors.Is(err, cluster.ErrNotLeader)
	// These two errors say that the last attempt had no effect, but say nothing about earlier attempts.
	maybeHandledEarlier := wasRetried && (closed || leaderless)

	switch {
	case errors.Is(err, cluster.ErrUnknown) || maybeHandledEarlier:
		return OutcomeUnknownError(err)
	case closed:
		return &model.Error{
			Code: model.CodeUnavailable, Message: "this node is shutting down", Err: err, Hint: "ask another node",
		}
	case leaderless:
		return NoLeaderError(err)
	case errors.Is(err, cluster.ErrTooLarge):
		return &model.Error{
			Code: model.CodeTooLarge, Message: "the request is too large for one log entry", Err: err,
			Hint: "the limit is 256 KiB: name fewer machines at a time, or shorten the command or parameters",
		}
	}
	return err
}
