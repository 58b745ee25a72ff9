// Package outlog stores the output of targets and the change feed in append-only segment files.
//
// A [Store] holds numbered frames per [Key], with one key for each target of a run. A [Feed] holds numbered records.
// The replicated state machine drives both, and the same calls produce byte-identical segment files on every node. To
// guarantee that, a new segment starts based on size alone, and file contents never depend on a clock, a random source
// or map order.
//
// # Terms
//
//   - The head is the last segment, to which frames are appended. All other segments are sealed.
//   - A frame is one numbered chunk of output. An extent is a series of one key's frames within a segment.
//   - Output is dropped by appending a deletion marker, which is a frame without data.
//   - A frame is live until it is dropped or replaced by a pack. After that it is dead, and compaction can remove it.
//   - A pack holds the outputs of all targets of a run under a single key (see pack.go).
//   - A segment's generation is the number of times that it has been compacted.
//   - A segment is retired once it has been compacted or dropped. Its file is kept until no snapshot needs it.
//   - A segment is missing if the [Manifest] lists it but this node has yet to fetch it from a peer.
//
// # Concurrency
//
// The package starts no goroutines. The goroutine that applies Raft entries is the writer. Only the writer may call
// Append, Drop, DropRun, Compact, DiscardLostSegments, Trim, Restore and Manifest. All other methods may be called from
// any goroutine at any time.
//
// # Durability
//
// Appends are not synced, because the Raft log holds everything that no snapshot covers yet. To take a snapshot, call
// Manifest (in the writer, without I/O), call Sync, write the snapshot, and then call DeleteObsoleteSegments. After a
// crash, Open truncates the files to the manifest of the newest snapshot, and the rest of the Raft log is applied
// again.
//
// # Invariants
//
//   - Frames ordered by (segment number, offset) are always in the order in which they were appended. Compaction
//     replaces a range of sealed segments with one segment of the next generation, and never reorders frames.
//   - Compaction never writes to the head. Otherwise a node that is missing the source segments would end up with a
//     different head than the other nodes. Such a node marks the compacted segment as missing too.
//   - A deletion marker deletes all earlier frames of its key or run. The index can therefore be rebuilt from the
//     segments alone, and a key may be reused after it is dropped.
//   - The last part of a pack deletes the frames of the run's other keys. Reads return the same data before and after
//     packing.
//   - A frame is returned only after its CRC32C has been verified.
//   - A segment's index file (.idx) is derived data and has its own checksum. Without it, the whole segment is read
//     once. An index file is written only after the bytes that it describes are synced.
//   - The first write or sync error is permanent. The store then rejects every change with [ErrFailed].
package outlog
