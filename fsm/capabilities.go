package fsm

// BaseCode is the highest command code that every version of Saltpeter supports. Until a member reports its
// capabilities, the cluster assumes that it supports no higher code.
const BaseCode = CodeBeginEpoch

// Capabilities describes the log entries and snapshots that a version of Saltpeter can read. A node reports its
// capabilities when it asks to join, and in its NodeRecord. A field that is 0 stands for what the oldest version
// supports.
type Capabilities struct {
	// MaxCommandCode is the highest command code that the node can apply.
	MaxCommandCode int `cbor:"1,keyasint,omitempty" json:"commands"`
	// MaxEnvelopeVersion is the highest version of the command encoding that the node can read.
	MaxEnvelopeVersion int `cbor:"2,keyasint,omitempty" json:"envelope"`
	// MaxSnapshotVersion is the highest version of the snapshot format that the node can read.
	MaxSnapshotVersion int `cbor:"3,keyasint,omitempty" json:"snapshot"`
}

// LocalCapabilities returns the capabilities of this binary.
func LocalCapabilities() Capabilities {
	return Capabilities{
		MaxCommandCode: int(NewestCode), MaxEnvelopeVersion: commandVersion, MaxSnapshotVersion: snapshotVersion,
	}
}

// Supports reports whether a node with these capabilities can apply all Raft commands whose codes are at most the given
// code.
func (c Capabilities) Supports(code Code) bool {
	// A field that is 0 stands for what the oldest version supports.
	commands := max(c.MaxCommandCode, int(BaseCode))
	envelope := max(c.MaxEnvelopeVersion, 1)
	snapshot := max(c.MaxSnapshotVersion, 1)
	return commands >= int(code) && envelope >= commandVersion && snapshot >= snapshotVersion
}

// Capabilities returns the capabilities that the node has reported.
func (n *NodeRecord) Capabilities() Capabilities {
	return Capabilities{MaxCommandCode: n.MaxCommandCode, MaxEnvelopeVersion: n.MaxEnvelopeVersion,
		MaxSnapshotVersion: n.MaxSnapshotVersion}
}

// commandFactory returns the function that creates an empty command for code, or nil if this binary doesn't support the
// code.
func commandFactory(code Code) func() Command {
	if code > NewestCode {
		return nil
	}
	return commandFactories[code]
}
