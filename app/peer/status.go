package peer

// NodeStatus is a node's response to a Status request.
type NodeStatus struct {
	_       struct{} `cbor:",toarray"`
	Version string
	Role    string
	Term    uint64
	Applied uint64
	Contact int64 // milliseconds since the last contact with the leader, or -1 for never
	Wall    int64 // the node's wall clock, in Unix nanoseconds
}
