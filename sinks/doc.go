// Package sinks writes the change feed, which is the cluster's ordered log of events, to files and external services. A
// cursor records how far each consumer has read the feed.
//
// [LogFiles] writes each record of a job exactly once to {logdir}/{job}.log, in the format of the Python Saltpeter.
// Every node writes its own files from its own copy of the replicated state. [Renderer] formats the records.
//
// [Reader] runs on the leader and delivers events at least once to a [Destination], such as a search server (package
// search) or a notification channel (package notify).
//
// The caller owns the goroutines that execute [LogFiles.Run] and [Reader.Run], and the constructors start none. The
// goroutine of LogFiles.Run owns the cursor, the open files and the list of blocked files. It starts short-lived
// goroutines only to sync files, and waits for them.
//
// LogFiles maintains these invariants:
//   - Nothing is written to a log file until the cursor on disk has a checkpoint for it: the size that the file had
//     before the cursor's next event. After a crash, or after any error, files are truncated to their checkpoints and
//     the events from the cursor on are written again. No record is lost, torn or duplicated.
//   - The cursor moves past an event only after the event's record has been synced.
//   - Only the files of the current batch have checkpoints. Between batches there are none, so nothing is truncated.
//   - If another process renames, removes, truncates or writes to a log file, the file gets a new checkpoint in its new
//     state. The other process's changes are never undone.
package sinks
