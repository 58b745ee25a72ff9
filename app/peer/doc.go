// Package peer implements typed requests between nodes, either to the current leader or to a specific node. It also
// converts cluster errors into errors that users understand.
//
// A [Client] sends requests and [Handlers] serves them. kinds.go lists every kind of request. The package starts
// goroutines only in [AskAll] and [AskAllWithin], which wait for them.
//
// A request to the leader with an unknown outcome may have been handled, or may still be handled later. A caller may
// repeat the request only if it is idempotent (see [AskLeaderWithRetry]). Otherwise the caller must tell the user that
// the outcome is unknown (see [ToUserError]).
package peer
