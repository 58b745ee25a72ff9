// Package wsgateway is the server side of the wrapper protocol (see internal/wire/PROTOCOL.md). A [Gateway] accepts the
// WebSocket connections of wrappers on one node and authenticates them. It forwards their requests to the cluster's
// [Leader], batches the updates of all sessions into a few Report calls, and acknowledges the updates once they are in
// the replicated state. The gateway has no durable state of its own. It relays the leader's grants, acks and
// rejections.
//
// # Goroutines
//
// [Gateway.Serve] owns all goroutines and waits for them before it returns. Each session has a reader, and has a writer
// only while there is something to write, so an idle session costs one small stack. Two goroutines send Report calls,
// and one forwards heartbeats. The net/http handler returns as soon as the connection is upgraded, because its stack is
// expensive to keep.
//
// # Invariants
//
//   - An update is acknowledged only after its Report call has succeeded, and never beyond the Next of the response.
//   - Numbered updates are forwarded without gaps. An update that arrives too early is dropped, and an expect message
//     names the missing number.
//   - A session's updates for one target are in at most one Report call at a time. Two calls can be in flight, but they
//     contain different targets, so their commit order does not matter. This costs a target nothing: acks are
//     cumulative, and all updates that arrive in the meantime go into its next call.
//   - A failed Report call may have been committed. The gateway keeps its updates and reports them again, in order, for
//     as long as the session lasts. The replicated state accepts each number only once. After the session ends, the
//     updates are reported one last time. From then on the wrapper, which keeps all unacknowledged updates, has to
//     resend them on its next session.
//   - Updates are accepted only from a session that received the grant, or presented the grant holder's secret, on this
//     connection.
//   - Requests (hello, start, resume, locked) go straight to the leader and never wait behind updates.
//   - The gateway stops reading from a session that has too many pending updates, and disconnects a peer that does not
//     read. Neither delays other sessions.
package wsgateway
