// Package runfiles manages the files that show which jobs are running on this machine: job locks and the journal.
//
// A [Locker] keeps the runs of a job from overlapping. A [Journal] records each command that may be running, so that
// it can be found after its wrapper has died and the kernel has released the lock. Both keep working on a full disk,
// by reusing a shared reserve of old files.
//
// Each held lock has one goroutine, which updates the lock file's timestamps. Releasing the lock ends it.
package runfiles
