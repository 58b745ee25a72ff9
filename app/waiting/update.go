package waiting

import (
	"github.com/syscollective/saltpeter"
)

// The types of this file go between nodes of different versions: fields are only added.

// Update is what a node says of the wrappers that wait there. Changes are numbered from 1 in one life of a node.
type Update struct {
	Node string           `cbor:"1,keyasint"`
	Life uint64           `cbor:"2,keyasint"`
	From uint64           `cbor:"3,keyasint,omitempty"` // the last change before these
	To   uint64           `cbor:"4,keyasint,omitempty"` // the last of them
	All  bool             `cbor:"5,keyasint,omitempty"` // Came are all that wait, whatever was before
	Came []StandbyWrapper `cbor:"6,keyasint,omitempty"` // by ID
	Gone []uint64         `cbor:"7,keyasint,omitempty"`
}

// StandbyWrapper is one wrapper; its node tells it by ID from others.
type StandbyWrapper struct {
	ID    uint64                `cbor:"1,keyasint"`
	Sight saltpeter.StandbyInfo `cbor:"2,keyasint"`
}

// UpdateResponse is the leader's answer.
type UpdateResponse struct {
	Again bool `cbor:"1,keyasint,omitempty"` // it does not know what was before: tell all
	Stay  bool `cbor:"2,keyasint,omitempty"` // wrappers are to stay though nothing is launched: nothing could start others
}

// Dispatch is a launch for wrappers that wait at one node.
type Dispatch struct {
	Launch  saltpeter.LaunchID    `cbor:"1,keyasint"`
	Run     saltpeter.LaunchedRun `cbor:"2,keyasint"` // of all of them, but for the target
	IDs     []uint64              `cbor:"3,keyasint"`
	Targets []uint32              `cbor:"4,keyasint"`
}
