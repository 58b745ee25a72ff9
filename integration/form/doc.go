// Package form tests cluster formation and operation with real processes. A typical test starts three empty nodes on
// loopback addresses and initializes the cluster on one of them. It then kills the leader, replaces a node, rotates
// keys, restores a backup or upgrades the nodes, while a job is due every second.
//
// The package contains only tests, which need the build tag system.
package form
