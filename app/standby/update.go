package standby

import "github.com/syscollective/saltpeter/internal/model"

// Nodes of different versions exchange the types in this file, so fields may be added but never changed or removed.

// ListUpdate reports to the leader which standby wrappers have connected to one node, and which have disconnected.
type ListUpdate struct {
	// Node is the ID of the node that sends the update.
	Node string `cbor:"1,keyasint"`
	// Incarnation is a random number that the node picks at each start. It tells the leader when the node has
	// restarted, and is numbering its changes from 1 again.
	Incarnation uint64 `cbor:"2,keyasint"`

	// AfterChange is the number of the node's last change before this update.
	AfterChange uint64 `cbor:"3,keyasint,omitempty"`
	// LastChange is the number of the last change in this update.
	LastChange uint64 `cbor:"4,keyasint,omitempty"`

	// IsFull is true if Added lists all of the node's wrappers. The update then replaces all earlier ones.
	IsFull bool `cbor:"5,keyasint,omitempty"`
	// Added lists the wrappers that have connected, sorted by ID.
	Added []Wrapper `cbor:"6,keyasint,omitempty"`
	// Removed lists the IDs of the wrappers that have disconnected.
	Removed []uint64 `cbor:"7,keyasint,omitempty"`
	// HandshakesQueued is true if connections have had to wait on the node since its last update.
	HandshakesQueued bool `cbor:"8,keyasint,omitempty"`
}

// Wrapper describes a wrapper process that waits on a machine for a command to run. Its ID is unique within the
// node that it is connected to.
type Wrapper struct {
	ID   uint64            `cbor:"1,keyasint"`
	Info model.StandbyInfo `cbor:"2,keyasint"` // what the wrapper reported about itself
}

// UpdateResponse is the leader's response to a ListUpdate.
type UpdateResponse struct {
	// NeedsFullUpdate asks the node for a full update, because the leader lacks the earlier changes.
	NeedsFullUpdate bool `cbor:"1,keyasint,omitempty"`
	// KeepIdle asks standby wrappers to keep running even without launches, because no replacements could be started.
	KeepIdle bool `cbor:"2,keyasint,omitempty"`
}

// Dispatch asks one node to start a run's command through its standby wrappers. IDs and Targets are parallel lists:
// wrapper WrapperIDs[i] runs target Targets[i].
type Dispatch struct {
	Launch     model.LaunchID    `cbor:"1,keyasint"`
	Run        model.LaunchedRun `cbor:"2,keyasint"` // the same for all wrappers, except for Ref.Target
	WrapperIDs []uint64          `cbor:"3,keyasint"`
	Targets    []uint32          `cbor:"4,keyasint"`
	// RenewIDs lists wrappers that get no launch yet, but must restart their idle timeout.
	RenewIDs []uint64 `cbor:"5,keyasint,omitempty"`
}
