// Package configsync activates the cluster's configuration, which comes from one of two sources. [Files] watches a
// node's own configuration directory, and compares it with the active configuration. [Pusher] activates files that a
// user pushes through any node.
//
// Files with errors never become active, and a leader's outdated files never replace a newer configuration. After a
// push, the nodes' own files are ignored until a user switches back to them.
//
// [Files.Run] watches the directory, and [Files.Lead] does the leader's work. Both run in the caller's goroutine and
// start no others.
package configsync
