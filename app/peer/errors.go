package peer

import (
	"errors"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cluster"
)

// NoLeader is the error about a request that nobody took.
func NoLeader(err error) error {
	return &saltpeter.Error{Code: saltpeter.CodeNoLeader, Message: "no leader answered in time", Err: err,
		Hint: "runs in progress continue; nothing new starts until a majority of the nodes is up"}
}

// InDoubt is the error about a request that may have been handled, now or later. The API says what to do.
func InDoubt(err error) error {
	return &saltpeter.Error{Code: saltpeter.CodeTimeout, Message: "no leader confirmed the change in time", Err: err}
}

// Explain puts for people what the cluster says of a request whose outcome it does not tell: nobody leads, or this node ends, or
// it broke off; and of one that no entry can hold. Doubtful says that an earlier try may have been handled. Other errors stay as they are.
func Explain(err error, doubtful bool) error {
	closed, leaderless := errors.Is(err, cluster.ErrClosed), errors.Is(err, cluster.ErrNotLeader)
	switch {
	case errors.Is(err, cluster.ErrUnknown), doubtful && (closed || leaderless):
		return InDoubt(err)
	case closed:
		return &saltpeter.Error{Code: saltpeter.CodeUnavailable, Message: "this node is shutting down", Err: err, Hint: "ask another node"}
	case leaderless:
		return NoLeader(err)
	case errors.Is(err, cluster.ErrTooLarge):
		return &saltpeter.Error{
			Code: saltpeter.CodeTooLarge, Message: "the request is too large for one log entry", Err: err,
			Hint: "the limit is 256 KiB: name fewer machines at a time, or shorten the command or parameters",
		}
	}
	return err
}
