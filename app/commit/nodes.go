package commit

import "github.com/syscollective/saltpeter/fsm"

// NodeDirectory looks up a node's name, version and capabilities by its ID. Each node publishes such a record in the
// replicated state.
type NodeDirectory struct {
	ID, Name string // this node's own ID and name
	State    *fsm.Store
}

// Lookup returns the record of the node with the given ID, or the zero record if the node is unknown.
func (r NodeDirectory) Lookup(id string) fsm.NodeRecord {
	for _, n := range r.State.View().Nodes() {
		if n.ID == id {
			return n
		}
	}
	return fsm.NodeRecord{}
}

// NameOf returns the name of the node with the given ID, or "" if the node is unknown.
func (r NodeDirectory) NameOf(id string) string {
	if id == r.ID {
		return r.Name
	}
	return r.Lookup(id).Name
}
