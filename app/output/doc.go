// Package output provides access to the stored output of commands, on this node and on the others.
//
// Output is stored in segment files. A node that was initialized from a snapshot does not have them at first.
// [SegmentReplicator] fetches missing segments and serves this node's segments to others. It also lets the leader
// abandon segments that no member has. Until a node has all segments, [Store] forwards reads to other nodes, so that a
// response never lacks acknowledged output.
//
// [Feed] reads the change feed, whose events are stored in separate segments. [Scanner] searches output, and [Packer]
// and [Compactor] reduce the space that it uses.
//
// The package starts no goroutines. [SegmentReplicator.Fetch] runs in the caller's goroutine.
package output
