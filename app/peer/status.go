package peer

// NodeStatus is a node's response to a Status request.
type NodeStatus struct {
	_                struct{} `cbor:",toarray"`
	Version          string   // version of Saltpeter that the node runs
	Role             string   // "leader", "follower", "candidate" or "shutdown"
	Term             uint64   // the node's current Raft term
	Applied          uint64   // index of the last log entry that the node has applied
	ContactAgeMillis int64    // milliseconds since the last contact with the leader, or -1 for never
	WallNanos        int64    // the node's wall clock, in Unix nanoseconds
}
