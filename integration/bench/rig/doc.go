// Package rig provides the processes that the measurements in bench use: nodes, fleets of wrappers, and bare
// prototypes that serve as baselines. Each runs in its own process, because file descriptors are limited and because a
// node's CPU and memory must be measured separately.
//
// [Start] runs the current executable again in a role, and returns a [Proc] that controls the child process. The child
// reads one JSON request per line from its standard input and writes one response line for each. It exits when its
// input ends, so nothing is left running even if the parent dies. A Proc owns the goroutine that reads its child's
// output. In the child, the role owns its goroutines from setUp to tearDown.
//
// The node role assembles package app as cmd/saltpeter does. It uses app's hooks to record when claims were committed,
// how many bytes were written to the Raft log, and how long snapshots took.
//
// To measure an older commit, make builds this package in that commit's tree. So it may use only what d080422 has.
package rig
