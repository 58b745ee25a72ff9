// Package scheduler does the leader's work. It claims each tick when it is due, starts the wrappers for the resulting
// runs, and ends targets that stay silent for too long.
//
// A [Scheduler] reads and changes the cluster through a [ReplicatedState], and reaches machines through a [Launcher].
// It has three main parts, which all work from the replicated state:
//
//   - The planner is pure. From the jobs' schedules, their high-water marks and the current time, it computes the
//     claims that are due and the next time to wake up.
//   - The claim loop sleeps until that time and proposes the claims together. It activates new configurations between
//     claims, and claims nothing while the wall clock is not trusted.
//   - A run controller advances one unfinished run whenever the replicated state changes. It resolves and records the
//     targets, then launches and publishes each batch. Runs inherited from an earlier leader take the same steps, so
//     there is no separate recovery path.
//
// # Goroutines
//
// [Scheduler.Lead] owns all goroutines and returns only after they have exited. Only the claim loop's goroutine uses
// the planner. Each unfinished run has a goroutine for its controller, and another while a launch is being published. A
// launch that Salt executes without sp_wrapper has up to three goroutines of its own (see wrapperlessLaunch), which
// record its results and may outlive the run. One goroutine advances the activeTimeClock and checks the silence
// deadlines, and each ping has its own goroutine.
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
