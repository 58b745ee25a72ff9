package member

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/uuid"
)

// identity is who a node is, for as long as its data directory lives: a lost directory means a new id.
type identity struct {
	NodeID    string `json:"node_id"`    // UUID
	ClusterID string `json:"cluster_id"` // UUID; empty = it waits to be admitted to a cluster

	Several bool   `json:"several,omitempty"` // part of a cluster that may have several nodes: its node port is open
	Found   bool   `json:"found,omitempty"`   // it is to write the first entry of its cluster's log
	Log     bool   `json:"log,omitempty"`     // it has a log; if that is gone the node may not go on under its id
	Removed string `json:"removed,omitempty"` // why it is no member any more

	Recovered bool   `json:"recovered,omitempty"` // it was made the only member by hand and begins a new epoch when it leads
	Epoch     uint64 `json:"epoch,omitempty"`     // that one, once it is known
}

// MemberState is what a node is to a cluster. Only a restart of the node changes it.
type MemberState int

// A node's standings.
const (
	Alone     MemberState = iota // a cluster by itself, whose node port is closed
	Undecided                    // alone, and told to join others: it does nothing, since they may run the same jobs
	Waiting                      // asks to be admitted; it never becomes a cluster by itself
	Several                      // a member of a cluster with an open node port
	Removed                      // was a member
)

func (id *identity) standing() MemberState {
	switch {
	case id.Removed != "":
		return Removed
	case id.ClusterID == "":
		return Waiting
	case id.Several:
		return Several
	default:
		return Alone
	}
}

func nodeFile(dir string) string { return filepath.Join(dir, "node.json") }

// save writes node.json.
func (id *identity) save(dir string) error {
	text, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("encode node identity: %w", err)
	}
	return fileutil.WriteAtomic(nodeFile(dir), append(text, '\n'))
}

// loadIdentity reads node.json of the data directory, or writes it: with the ids that are given, else with new ones. A
// node that is to join others has no cluster at first.
func loadIdentity(dir, nodeID, clusterID string, join bool) (identity, error) {
	id, known, err := readIdentity(dir)
	if err != nil {
		return id, err
	}
	if known {
		if nodeID != "" && id.NodeID != nodeID || clusterID != "" && id.ClusterID != clusterID {
			return id, fmt.Errorf("data directory %s belongs to node %s of cluster %s", dir, id.NodeID, id.ClusterID)
		}
		if id.ClusterID != "" || join {
			return id, nil
		}
	} else {
		id.NodeID = cmp.Or(nodeID, uuid.New())
	}
	if !join {
		id.ClusterID = cmp.Or(clusterID, uuid.New())
	}
	return id, id.save(dir)
}

// readIdentity reads node.json; known is false where there is none.
func readIdentity(dir string) (id identity, known bool, err error) {
	path := nodeFile(dir)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return id, false, nil
	case err != nil:
		return id, false, fmt.Errorf("read node identity: %w", err)
	}
	if err := json.Unmarshal(text, &id); err != nil || id.NodeID == "" {
		return id, false, fmt.Errorf("read %s: it does not name a node and a cluster", path)
	}
	return id, true, nil
}
