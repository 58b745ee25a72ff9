package fsm

// DiskLimit describes how much output fits on the nodes' disks. The leader computes it, and stores it in the replicated
// state with each Retain command.
type DiskLimit struct {
	// Bytes is the limit on stored output that is in effect.
	Bytes int64 `cbor:"1,keyasint,omitempty"`
	// Node names the node whose small disk keeps the limit below output_total. It is set only if that causes output to
	// be deleted.
	Node string `cbor:"2,keyasint,omitempty"`
	// NodeCapacityBytes is how many bytes fit on the disk of Node. It is set only if the stored output already exceeds
	// that. The limit in effect is then not lowered any further.
	NodeCapacityBytes int64 `cbor:"3,keyasint,omitempty"`
	// PendingBytes is a lower limit that is not in effect yet. It is set when the stored output no longer fits on the
	// disks of most nodes, and takes effect after history_delay.
	PendingBytes int64 `cbor:"4,keyasint,omitempty"`
	// PendingSinceMillis is when the delay for PendingBytes began.
	PendingSinceMillis int64 `cbor:"5,keyasint,omitempty"`
}

// differsSignificantlyFrom reports whether d differs enough from other to justify a log entry. Small differences are
// ignored, because free disk space changes constantly.
func (d DiskLimit) differsSignificantlyFrom(other DiskLimit) bool {
	if d.Node != other.Node || d.PendingSinceMillis != other.PendingSinceMillis {
		return true
	}
	return differByOverTenPercent(d.Bytes, other.Bytes) ||
		differByOverTenPercent(d.NodeCapacityBytes, other.NodeCapacityBytes) ||
		differByOverTenPercent(d.PendingBytes, other.PendingBytes)
}

func differByOverTenPercent(a, b int64) bool {
	larger, smaller := max(a, b), min(a, b)
	return larger-smaller > larger/10
}

// DiskLimit returns the disk-based limit on stored output, as recorded by the last Retain command.
func (v *View) DiskLimit() DiskLimit { return v.s.DiskLimit }
