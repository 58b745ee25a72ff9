// Package rig runs clusters of real processes for fault-injection tests, and checks the results. The checker compares
// the replicated state, read through the API, with the schedules that the rig generated and with execution logs that
// the jobs write and sync themselves. The package imports no product code, so that a mistake in the product can't be
// repeated in the checker. A test enforces this.
//
// A [Cluster] consists of one or three node processes, each with its own address, and of machines that are simulated on
// this host. Each [Job] has predictable ticks, output and exit codes. An [Operator] uses the cluster during the test.
// The [History] records the requests that the harness sent, their responses, and the injected faults. When all runs
// have finished, [Cluster.Collect] reads the replicated state and the execution logs into [Evidence], and [Check]
// returns the broken promises, which docs/promises.md lists.
//
// [Node.Start] starts the only long-lived goroutine, which waits for the node's process and ends with it.
package rig
