// Package scheduler does the leader's work. It creates a run whenever a job is due, starts the run's command on its
// machines, and gives up on machines that stay silent for too long.
//
// A [Scheduler] reads and changes the cluster through a [ReplicatedState], and reaches machines through a [Launcher].
//
// # Terms
//
//   - A tick is a scheduled time of a job. A claim is a request, committed to the Raft log, to run or skip a tick.
//   - A job's high-water mark is the time up to which all of its ticks have been run or skipped.
//   - A target is one machine in one run. A run starts its targets in one or more batches.
//   - A wrapper is the sp_wrapper process that runs the command on a machine.
//   - A launch is the request to start wrappers on the machines of one batch. To publish a launch is to send it.
//
// # Parts
//
// The scheduler has three main parts, which all work from the replicated state:
//
//   - The planner computes which claims are due and when the next one will be. It does no I/O and reads no clock.
//   - The claim loop sleeps until claims are due, and proposes them together. It activates new configurations between
//     claims, and claims nothing while the wall clock is not trusted.
//   - A run controller advances one unfinished run whenever the replicated state changes. It finds and records the
//     run's targets, then launches each batch. Runs inherited from an earlier leader take the same steps, so there is
//     no separate recovery path.
//
// # Goroutines
//
// [Scheduler.Lead] owns all goroutines and returns only after they have exited.
//
//   - The claim loop has one goroutine, which is the only user of its planner.
//   - Each unfinished run has a goroutine for its controller, and another while a launch is being published.
//   - A launch that Salt executes without a wrapper has up to three goroutines (see wrapperlessLaunch). They record its
//     results and may outlive the run.
//   - Each part of a launch that has gone to standby wrappers has a goroutine for a second, and one resizes the window
//     of each launchQueue.
//   - One goroutine advances the activeTimeClock and looks for silent targets. Each ping has its own goroutine.
//
// # Invariants
//
//   - No tick is claimed before it is due.
//   - Silence is measured from the start of the current leadership at the earliest. Time during which this process was
//     suspended does not count.
//   - A launch is always published under the ID that was committed for it, however often it is repeated.
//   - This package does not decide whether a tick may run. The state machine checks for maintenance, pauses, overlap
//     and duplicate claims when it applies the claim.
package scheduler
