package fsm

// BaseCode is the highest command code that every version of Saltpeter supports. A member is assumed to support only
// the codes up to this one until it reports otherwise.
const BaseCode = CodeBeginEpoch

// Capabilities describes the log entries and snapshots that a version of Saltpeter can read. A node reports its
// capabilities when it asks to join, and in its NodeRecord. A zero field means the level of the oldest version.
type Capabilities struct {
	Commands int `cbor:"1,keyasint,omitempty" json:"commands"` // highest command code
	Envelope int `cbor:"2,keyasint,omitempty" json:"envelope"` // version of the command envelope
	Snapshot int `cbor:"3,keyasint,omitempty" json:"snapshot"` // version of the snapshot format
}

// LocalCapabilities returns the capabilities of this binary.
func LocalCapabilities() Capabilities {
	return Capabilities{Commands: int(maxSupportedCode), Envelope: commandVersion, Snapshot: snapshotVersion}
}

// Supports reports whether a node with these capabilities can apply a log that uses commands up to code.
func (c Capabilities) Supports(code Code) bool {
	// A field that is 0 stands for what the oldest version supports.
	commands := max(c.Commands, int(BaseCode))
	envelope := max(c.Envelope, 1)
	snapshot := max(c.Snapshot, 1)
	return commands >= int(code) && envelope >= commandVersion && snapshot >= snapshotVersion
}

// Capabilities returns the capabilities that the node has reported.
func (n *NodeRecord) Capabilities() Capabilities {
	return Capabilities{Commands: n.Commands, Envelope: n.Envelope, Snapshot: n.Snapshot}
}

// commandFactory returns the function that creates an empty command for code, or nil if this binary doesn't support the
// code.
func commandFactory(code Code) func() Command {
	if code > maxSupportedCode {
		return nil
	}
	return commandFactories[code]
}
