// Package runfiles manages the files that show which jobs are running on this machine: job locks and the journal.
//
// A [Locker] keeps the runs of a job from overlapping. If a wrapper dies, the kernel releases its lock, but its command
// may keep running. So a [Journal] records each command on disk, where later wrappers can find it. The locks and the
// journal keep working on a full disk, by reusing a shared reserve of old files.
//
// Each held lock has one goroutine, which updates the lock file's timestamps. Releasing the lock ends it.
package runfiles
