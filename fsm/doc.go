// Package fsm implements the replicated state machine. It holds the configuration, runs with their targets and results,
// output, maintenance windows, alerts and tokens, and it deletes old history.
//
// [Store] implements raft's FSM interface. Every change is a [Command], and readers use a [View]. The package starts no
// goroutines.
//
// # Determinism
//
// Applying a command is a pure function of the state and the command. It uses no clock, randomness, environment or
// network, logs nothing, and does not depend on map order. A test checks the source code for this. Commands carry their
// own time. The only side effects are writes to the append-only output store and change feed (internal/outlog). Those
// writes are idempotent by run, target and sequence number, so replaying the log after a restart duplicates nothing.
//
// Nodes with different versions must compute the same state, so a change of behavior only takes effect after a command
// such as [Rules5] (see rules.go).
//
// # Invariants
//
//   - Every command is idempotent. Applying it twice in a row leaves the same state and returns the same result.
//   - Each tick of a job gets at most one run, and each target is granted to at most one nonce.
//   - A confirmed result never changes. An assumed result is replaced at most once, by the grant holder's own report.
//   - A target's numbered updates are accepted only in order, without gaps.
//
// Each node packs finished runs at its own pace (see history.go). Packing affects no result and no snapshot.
//
// # Concurrency
//
// Raft's goroutine is the only writer. A View is an immutable copy of the state that takes O(1) to create. Anything
// that a view shares is copied before it is modified (copy-on-write, tracked by generation numbers).
//
// # Terms
//
//   - A job's high-water mark is its newest tick that has been decided, as either a run or a skip.
//   - A target's grant holder is the one wrapper that was allowed to start its command.
//   - A result is assumed if the command may have run, but its machine did not report how it ended.
//   - A target is reconnected if it has an assumed result, and its grant holder has since reported that the command is
//     still running.
//   - A run is active if it is unfinished or has a reconnected target. Only active runs count for overlap.
package fsm
