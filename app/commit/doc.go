// Package commit writes to the replicated state. A [Committer] proposes commands while this node is the leader.
// [ProposeViaLeader] sends a command to the leader from any node. [Leadership] is the scheduler's write access for one
// term.
//
// A command with an unknown outcome is proposed again, byte for byte, until its context is done, so every command must
// be idempotent. Commands that the leader issues on its own carry its term, and are rejected once a later leader has
// taken over. Commands from wrappers and users carry no term.
//
// A command that is new in this version is rejected with [ErrTooOld] until all members support it, because an older
// member would halt on it.
//
// [StateChangeNotifier] notifies the node's components of applied changes. The package starts goroutines only to
// propose claims concurrently, and waits for them.
package commit
