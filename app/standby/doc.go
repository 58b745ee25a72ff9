// Package standby tracks which machines have a standby wrapper, and delivers launches to those wrappers.
//
// Every node has a [LocalRegistry] of the standby wrappers that are connected to it. The LocalRegistry sends its
// changes to the leader, whose [LeaderRegistry] maps each machine to the node that has its wrapper. None of this is
// replicated, and correctness does not depend on it. A wrong or missing entry only delays a launch, which then goes
// through the launcher.
//
// The caller runs [LocalRegistry.Run] and [LeaderRegistry.Lead] in its own goroutines. The package's methods wait for
// any goroutines that they start.
package standby
