// Package member manages a node's membership in its cluster: its identity, joining and leaving, and recovery as the
// only remaining member.
//
// [Membership] holds this node's identity and [State]. The state changes only across a restart, so any change
// makes [Membership.Run] return [ErrRestart]. Run owns the Membership's background goroutines. [Admitter] handles
// membership changes on the leader, [Announcer] publishes this node's record, and [ClusterAdmin] serves the cluster
// API.
//
// A node that is configured to join others never forms a cluster on its own. A node that has lost its log never
// continues under the same ID, because it would vote without knowing what it has acknowledged.
package member
