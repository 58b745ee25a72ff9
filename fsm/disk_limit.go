package fsm

// DiskLimit describes how the nodes' disks limit the stored output. The leader computes it, and Retain records it.
type DiskLimit struct {
	Bytes int64 `cbor:"1,keyasint,omitempty" since:"-"` // the active limit
	// Node names the node whose small disk keeps the limit below output_total. It is only set if output is deleted as a
	// result.
	Node string `cbor:"2,keyasint,omitempty" since:"-"`
	// Allows is how many bytes fit on that node's disk. It is only set if more output than that is already stored. In
	// that case, the active limit is not lowered any further.
	Allows int64 `cbor:"3,keyasint,omitempty" since:"-"`
	// LowerTo is a pending lower limit, set when the stored output no longer fits on the disks of most nodes. It
	// becomes the active limit once history_delay has passed since SinceMillis.
	LowerTo     int64 `cbor:"4,keyasint,omitempty" since:"-"`
	SinceMillis int64 `cbor:"5,keyasint,omitempty" since:"-"`
}

// differsFrom reports whether d differs enough from other to justify a log entry. Small differences are ignored,
// because free disk space changes constantly.
func (d DiskLimit) differsFrom(other DiskLimit) bool {
	if d.Node != other.Node || d.SinceMillis != other.SinceMillis {
		return true
	}
	return differByOverTenPercent(d.Bytes, other.Bytes) ||
		differByOverTenPercent(d.Allows, other.Allows) ||
		differByOverTenPercent(d.LowerTo, other.LowerTo)
}

func differByOverTenPercent(a, b int64) bool {
	larger, smaller := max(a, b), min(a, b)
	return larger-smaller > larger/10
}

// DiskLimit returns the disk-based limit on stored output, as recorded by the last Retain command.
func (v *View) DiskLimit() DiskLimit { return v.s.DiskLimit }
