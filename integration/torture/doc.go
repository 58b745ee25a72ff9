// Command torture is a stress test. It runs three unmodified nodes, each with its own disk and network, injects one
// fault after another while jobs run, and checks the results with package rig. The faults are:
//
//   - SIGKILL, SIGTERM, and a SIGSTOP of four seconds
//   - a network partition in one or both directions
//   - a disk that is full, or frozen for less or more than the watchdog's timeout
//   - failing syncs
//   - a new address for one node, or for all nodes at once
//   - configuration files that differ between nodes
//
// A seed determines the order of the faults, their victims and their durations.
//
// Each node has its own network namespace, connected to a bridge in this program's namespace. It also has an ext4 file
// system on a loop device, mounted in this program's mount namespace. The namespaces are unnamed and belong to
// processes, so they can't collide with another run, and they disappear when those processes exit.
//
// The program runs as two processes. The inner process owns the namespaces. The outer process waits for it and cleans
// up, even if the inner process was killed.
//
// Goroutines belong to the function that starts them, which also waits for them.
package main
