// Package fsm implements the replicated state machine. The state holds the configuration, the runs of jobs with their
// results and output, maintenance windows, alerts and tokens. The state machine also deletes old history.
//
// [Store] implements raft's FSM interface. Every change is a [Command], and readers use a [View]. The package starts no
// goroutines.
//
// # Terms
//
//   - A tick is a time at which a job is scheduled. It leads to either a run or a skip.
//   - A job's high-water mark is the newest tick that has led to a run or a skip.
//   - A target is one machine within a run. A program on that machine, the wrapper, runs the job's command.
//   - A grant is the permission to start a target's command. A wrapper asks for it with a unique value, its nonce. The
//     one wrapper that gets it is the grant holder.
//   - A result is assumed if the command may have run, but its machine did not report how it ended. Any other result is
//     confirmed.
//   - A target is reconnected if it has an assumed result, and its grant holder has since reported that the command is
//     still running.
//   - A run is active if it is unfinished or has a reconnected target. Only active runs can block their job's next run.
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
//   - A refused command changes nothing, except that it may activate its rules. [RunCommand] still stores its job, and
//     [RestorePart] and [Restore] may discard the upload in progress.
//   - Every index equals the one that a node rebuilds from a snapshot.
//   - Each tick of a job gets at most one run, and each target is granted to at most one nonce.
//   - A confirmed result never changes. An assumed result is replaced at most once, by the grant holder's own report.
//   - A target's numbered updates are accepted only in order, without gaps.
//
// Each node moves finished runs from memory to disk at its own pace (see history.go). This affects no result and no
// snapshot.
//
// # Concurrency
//
// Raft's goroutine is the only writer. A View is an immutable copy of the state that takes O(1) to create. Anything
// that a view shares is copied before it is modified (copy-on-write, tracked by generation numbers).
package fsm
