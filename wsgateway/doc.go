// Package wsgateway is the server side of the wrapper protocol (see internal/wire/PROTOCOL.md). A wrapper is the
// program that runs a job's command on a machine. A [Gateway] accepts the WebSocket connections of wrappers on one
// node, authenticates them, and relays between them and the cluster's [Leader]. It has no durable state of its own.
//
// # Terms
//
//   - A session is one wrapper's connection.
//   - A target is one machine's part in a run of a job.
//   - A grant is the leader's permission to start a target's command. Only one wrapper gets it: the grant holder.
//   - An update is a wrapper's report on its command, such as the start, a chunk of output or the result. The gateway
//     sends the updates of all sessions to the leader in batches, with one Report call for each batch.
//   - A standby wrapper connects before there is anything to run, and waits for launches.
//
// # Goroutines
//
// [Gateway.Serve] owns all goroutines and waits for them before it returns. Two goroutines make Report calls, and one
// forwards heartbeats. Each session has a reader goroutine. It has a writer goroutine only while there is something to
// write, so an idle session costs one small stack. The net/http handler returns as soon as the connection is upgraded,
// because its stack is expensive to keep.
//
// # Invariants
//
//   - An update is acknowledged only after the leader's response to a Report call says that it is committed.
//   - Numbered updates are forwarded without gaps. An update that arrives too early is dropped, and the wrapper is
//     asked to resend from the missing number.
//   - A session's updates for one target are in at most one Report call at a time. Two calls can be in flight, but they
//     contain different targets, so their commit order does not matter. Updates that arrive during a call go into the
//     target's next call, and one ack covers them all.
//   - The updates of a failed Report call are reported again, in order, for as long as the session lasts. That is safe
//     even if the call was committed, because the replicated state accepts each number only once.
//   - After a session ends, its updates are reported one last time. If that fails, the wrapper resends them on its next
//     session, because it keeps every update until it is acknowledged.
//   - A session may send updates only if it received the grant, or presented the grant holder's secret. The one
//     exception is the update that says that the command was never started.
//   - Requests (hello, start, resume, locked) go straight to the leader and never wait behind updates.
//   - Small updates go before the bulk output of other targets. Bulk output that doesn't fit is requested again later.
//   - The gateway stops reading from a session that has too many small updates pending, and disconnects a peer that
//     does not read. Neither delays other sessions.
package wsgateway
