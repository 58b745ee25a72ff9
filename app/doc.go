// Package app assembles a Saltpeter node. It builds the node's components from its settings, starts them in order and
// stops them in reverse order.
//
// The components live in other packages, many of them below this one, and get their dependencies passed in. The fields
// of [App] show which component does what. This package only wires them together:
//
//   - [New] opens a node and creates its components.
//   - [App.Run] starts the components that run on every node. App.serveAsLeader starts those that run on the leader.
//   - App.newPeerHandlers maps each kind of request from another node to its handler.
//   - [Serve] runs a node and recreates it whenever its membership state changes.
//
// [App.Run] owns all goroutines of a running node. Tests can run several nodes in one process by replacing the network,
// file system, clock and launcher through [Hooks].
package app
