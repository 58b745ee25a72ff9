// Package seams adds crash points to a node, by decorating the parts that package app lets tests replace. Its code is
// compiled only with the build tag crashpoints, so released binaries contain none of it.
//
// Each point has a name, and comes just before or just after a call from one part to another:
//
//	propose.{before,after}.COMMAND   a command is proposed to the cluster, and its outcome returns
//	commit.{before,after}.COMMAND    an entry with the command is written to the log store and synced
//	apply.{before,after}.COMMAND     an entry with the command is applied to the state machine
//	reply.{before,after}.REQUEST     the leader responds to a gateway or an API ("after" follows a short delay)
//	publish.{before,after}           a launch is passed to the launcher
//	hand.{before,after}              a launch is dispatched to standby wrappers
//	resolve.{before,after}           the launcher resolves a run's machines
//	vote.{before,after}              the stable store is written
//	snapshot.{before,after}          the state is captured for a snapshot
//	persist.{before,after}           the snapshot is written
//	cut.{before,after}               the log before the snapshot is deleted
//
// One point is armed at a time, in the format of package point. These environment variables control it:
//
//   - SP_CRASHPOINT is the point that is armed at startup.
//   - SP_CRASHARM names a file with a new setting. The node takes the file at its next point.
//   - SP_CRASHLOG names a file to which the node appends "name n action pid" just before it acts.
//   - SP_CRASHMARKS makes every point write a marker to an invalid file descriptor, which only strace shows.
//
// The same build accepts further test settings:
//
//   - SP_CLUSTER_ID, SP_NODE_ID and SP_PEERS ("id=host:port,…") define a static cluster.
//   - SP_SNAPSHOT_LOGS is the number of log entries between snapshots.
//   - SP_SEGMENT_BYTES is the size of output segments.
//   - SP_FED makes the node treat every snapshot as received from another node. A segment that the snapshot names but
//     the node lacks then counts as missing rather than as damage.
//   - SP_CLOCK names a file with the duration by which the node's wall clock is ahead. Without the file, the clock is
//     correct.
//
// The points run on the goroutines of the decorated parts, except reply.after, which runs from a timer.
package seams
