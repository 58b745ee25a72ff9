package peer

import "context"

// AnswerLimit is the former name of [StatusTimeout].
//
// Deprecated: Use [StatusTimeout].
const AnswerLimit = StatusTimeout

// AskLeaderUntilKnown is the former name of [AskLeaderWithRetry].
//
// Deprecated: Use [AskLeaderWithRetry].
func AskLeaderUntilKnown[Resp any](
	ctx context.Context, c *Client, kind LeaderKind, req any,
) (resp Resp, retried bool, err error) {
	return AskLeaderWithRetry[Resp](ctx, c, kind, req)
}

// Others is the former name of [Client.OtherNodeIDs].
//
// Deprecated: Use [Client.OtherNodeIDs].
func (c *Client) Others() []string {
	return c.OtherNodeIDs()
}

// NoLeader is the former name of [NoLeaderError].
//
// Deprecated: Use [NoLeaderError].
func NoLeader(err error) error {
	return NoLeaderError(err)
}

// InDoubt is the former name of [OutcomeUnknownError].
//
// Deprecated: Use [OutcomeUnknownError].
func InDoubt(err error) error {
	return OutcomeUnknownError(err)
}

// Explain is the former name of [ToUserError].
//
// Deprecated: Use [ToUserError].
func Explain(err error, retried bool) error {
	return ToUserError(err, retried)
}

// AsLeader is the former name of [NewLeaderHandler].
//
// Deprecated: Use [NewLeaderHandler].
func AsLeader[Req, Resp any](f func(context.Context, Req) (Resp, error)) LeaderHandler {
	return NewLeaderHandler(f)
}

// AsNode is the former name of [NewNodeHandler].
//
// Deprecated: Use [NewNodeHandler].
func AsNode[Req, Resp any](f func(Req) (Resp, error)) Handler {
	return NewNodeHandler(f)
}

// Change is the former name of [CommitCommand].
//
// Deprecated: Use [CommitCommand].
var Change = CommitCommand

// HandOver is the former name of [TransferLeadership].
//
// Deprecated: Use [TransferLeadership].
var HandOver = TransferLeadership

// Waiting is the former name of [UpdateStandbys].
//
// Deprecated: Use [UpdateStandbys].
var Waiting = UpdateStandbys

// WhoWaits is the former name of [ListStandbys].
//
// Deprecated: Use [ListStandbys].
var WhoWaits = ListStandbys

// HandOverLaunch is the former name of [DispatchLaunch].
//
// Deprecated: Use [DispatchLaunch].
var HandOverLaunch = DispatchLaunch
