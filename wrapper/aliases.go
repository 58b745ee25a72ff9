package wrapper

import (
	"github.com/syscollective/saltpeter/wrapper/internal/runfiles"
	"github.com/syscollective/saltpeter/wrapper/internal/spawn"
)

// This file declares the public names for types and errors that internal packages define.

// Executor starts the processes that run commands.
type Executor = spawn.Executor

// Process is the process that an [Executor] creates for a command. It waits, and runs the command only when its Exec
// method is called.
type Process = spawn.Process

// ErrTooLate is returned by a [Process]'s Exec method if too much time has passed since the wrapper requested
// permission to start the command.
var ErrTooLate = spawn.ErrTooLate

// Journal records on disk which commands may be running.
type Journal = runfiles.Journal

// Entry is a [Journal]'s record of one command.
type Entry = runfiles.JournalEntry

// Locker acquires the locks that keep the runs of a job from overlapping on this machine.
type Locker = runfiles.Locker

// LockRequest tells a [Locker] which lock to acquire, and for which run.
type LockRequest = runfiles.LockRequest

// HeldError is returned by a [Locker] if another run or process holds the job's lock.
type HeldError = runfiles.LockHeldError

// ErrSameRun is returned by a [Locker] if another wrapper for the same run and machine holds the job's lock.
var ErrSameRun = runfiles.ErrSameRun
