// Package cluster runs one node of a replicated state machine. It manages Raft, the connections between nodes,
// membership and leadership, and is independent of jobs.
//
// [Open] creates a [Node] from a [Config], which includes the [StateMachine] to replicate. The main operations are:
//
//   - [Node.Propose] commits a command. Commands are batched into log entries by priority.
//   - [Node.Barrier] makes a following read linearizable, on any node.
//   - [Node.Call] sends a request to the leader's [Handler], over at most one hop.
//   - [LeaderFunc] is a callback that runs while this node is the leader.
//   - [Node.Status] returns information for status pages.
//
// Nodes communicate through one TCP port, the node port. It carries Raft's traffic, join requests, and links. A link is
// a long-lived connection that multiplexes one node's requests to another.
//
// # The state machine
//
// A log entry holds a batch of commands, framed by internal/storage/entry. The batch may be empty, because the node
// also commits entries just to test that it can. FSM.Apply must return a []any with one result per command, and Propose
// returns each result to its caller. If the entry can't be applied, FSM.Apply must return an error. The node then halts
// and applies no further entries.
//
// # Outcomes
//
// A leader can be replaced while it commits a command, so the errors of Propose and Call fall into two groups:
//
//   - If the error wraps [ErrUnknown], the command may have been committed, or may still be. The caller should propose
//     the same idempotent command again, never a new command with a new ID.
//   - Any other error means that the command was not appended to the log and never will be.
//
// # Goroutines and files
//
// Open opens the stores and starts Raft and its goroutines. [Node.Run] owns all other goroutines and waits for them.
// [Node.Close] stops Raft, and then closes the transport and the stores.
//
// A store failure is permanent. The node acknowledges nothing after it, Run returns the error, and the process is
// expected to exit. The same applies to a leader that can't commit for ten seconds.
package cluster
