package waiting

import (
	"github.com/syscollective/saltpeter"
)

// Nodes of different versions exchange the types in this file, so fields may be added but never changed or removed.

// StandbyListUpdate tells the leader which standby wrappers have connected to or disconnected from one node. The node
// numbers these changes, starting from 1 again after each restart. It also picks a new random value for Life at each
// start, so that the leader can tell the sequences apart.
type StandbyListUpdate struct {
	Node string           `cbor:"1,keyasint"`
	Life uint64           `cbor:"2,keyasint"`
	From uint64           `cbor:"3,keyasint,omitempty"` // number of the last change before this update
	To   uint64           `cbor:"4,keyasint,omitempty"` // number of the last change in this update
	All  bool             `cbor:"5,keyasint,omitempty"` // Came is the full list and replaces earlier updates
	Came []StandbyWrapper `cbor:"6,keyasint,omitempty"` // wrappers that connected, sorted by ID
	Gone []uint64         `cbor:"7,keyasint,omitempty"`
}

// StandbyWrapper describes a wrapper process that waits on a machine for a command to run. Its ID is unique within the
// node that it is connected to.
type StandbyWrapper struct {
	ID    uint64                `cbor:"1,keyasint"`
	Sight saltpeter.StandbyInfo `cbor:"2,keyasint"`
}

// UpdateResponse is the leader's response to an StandbyListUpdate.
type UpdateResponse struct {
	// Again asks the node for a full update, because the leader lacks the earlier changes.
	Again bool `cbor:"1,keyasint,omitempty"`
	// Stay asks standby wrappers to keep running even without launches, because no replacements could be started.
	Stay bool `cbor:"2,keyasint,omitempty"`
}

// Dispatch tells one node to start a run's command through its standby wrappers. IDs and Targets are parallel lists:
// wrapper IDs[i] runs target Targets[i].
type Dispatch struct {
	Launch  saltpeter.LaunchID    `cbor:"1,keyasint"`
	Run     saltpeter.LaunchedRun `cbor:"2,keyasint"` // the same for all wrappers, except for Ref.Target
	IDs     []uint64              `cbor:"3,keyasint"`
	Targets []uint32              `cbor:"4,keyasint"`
}
