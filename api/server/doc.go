// Package server serves a node's HTTP API: JSON under /api/v1, health checks for load balancers, and metrics. It
// authenticates and authorizes all requests, including those for the pages of the web UI.
//
// [Server] is the main type. It holds no cluster state of its own: it reads views of the replicated state from a [Node]
// and sends writes to the same Node. Package app supplies the Node. A [PageRequest] lets a page use the same operations
// as the API.
//
// Requests run on net/http's goroutines. [Server.Serve] owns the http.Server and the goroutines that accept
// connections, and waits for requests to finish before it returns.
//
// Invariants:
//   - Every error is sent as application/problem+json, and its code is a model.ErrorCode.
//   - Every list has limit, cursor and next_cursor, and its pages are stable while items are added.
//   - A read without ?consistency=stale sees every write that was acknowledged before it.
//   - Every change to the replicated state has an actor.
package server
