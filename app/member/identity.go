package member

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"uuid"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// nodeIdentity is the contents of node.json. It lasts as long as the data directory, so a node that loses its directory
// gets a new ID.
type nodeIdentity struct {
	NodeID    string `json:"node_id"`    // UUID
	ClusterID string `json:"cluster_id"` // UUID; empty while the node waits to be admitted

	// Several is true if the node's cluster may have several nodes. The node then accepts connections from other nodes.
	Several bool `json:"several,omitempty"`
	// Found is true if the node is the founder of its cluster, and has yet to write the first log entry.
	Found bool `json:"found,omitempty"`
	// Log is set once the node has a Raft log. If that log is lost, the node must not continue under this ID.
	Log bool `json:"log,omitempty"`
	// Removed is the reason why the node was removed from its cluster, if it was.
	Removed string `json:"removed,omitempty"`
	// LeftBehind is true if the reason is another node's recovery. This node may be needed if that one dies too.
	LeftBehind bool `json:"left_behind,omitempty"`

	// Recovered is true if a manual recovery has made this node the only member. When the node becomes the leader, it
	// starts a new epoch (generation) of the replicated state.
	Recovered bool `json:"recovered,omitempty"`
	// Epoch is the number of the epoch that follows the recovery, or 0 if it has not been chosen yet.
	Epoch uint64 `json:"epoch,omitempty"`
}

// State is a node's relationship to a cluster. It changes only when the node restarts.
type State int

// The possible member states.
const (
	// Standalone means that the node forms a cluster by itself, and accepts no connections from other nodes.
	Standalone State = iota
	// Undecided means that a formerly standalone node is now configured to join other nodes. It starts no jobs, because
	// those nodes may already be running the same jobs.
	Undecided
	// Joining means that the node is asking to be admitted to a cluster. It never forms a cluster on its own.
	Joining
	// Clustered means that the node belongs to a cluster that may have several nodes, and accepts their connections.
	Clustered
	// Removed means that the node was removed from its cluster.
	Removed
)

// state returns the node's State, based only on its identity. It never returns Undecided, because that state also
// depends on the configuration.
func (id *nodeIdentity) state() State {
	switch {
	case id.Removed != "":
		return Removed
	case id.ClusterID == "":
		return Joining
	case id.Several:
		return Clustered
	default:
		return Standalone
	}
}

func identityPath(dir string) string { return filepath.Join(dir, "node.json") }

func raftDirOf(dataDir string) string { return filepath.Join(dataDir, "raft") }

// The Raft log is useless without the identity, and no other node can supply that. So node.json has a checksum, and a
// copy beside the log. Older versions write neither.

// save atomically writes the identity to node.json in dir and to its copy, unless they are up to date.
func (id *nodeIdentity) save(dir string) error {
	text, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("encode node identity: %w", err)
	}
	text = fileutil.AddJSONChecksum(append(text, '\n'))
	if err := os.MkdirAll(raftDirOf(dir), 0o700); err != nil {
		return err
	}
	for _, path := range []string{identityPath(raftDirOf(dir)), identityPath(dir)} {
		if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, text) {
			continue
		}
		if err := fileutil.WriteAtomic(path, text); err != nil {
			return err
		}
	}
	return nil
}

// loadOrCreateIdentity reads the node's identity from node.json in dir, and creates the file if it is missing.
//
// nodeID and clusterID are optional. If they are set, an existing identity must match them. If they are empty, a new
// identity gets random IDs. If isJoining is true, no cluster ID is assigned, because the node gets one when it is
// admitted.
func loadOrCreateIdentity(dir, nodeID, clusterID string, isJoining bool) (nodeIdentity, error) {
	id, exists, err := readIdentity(dir)
	if err != nil {
		return id, err
	}

	if exists {
		wrongNode := nodeID != "" && id.NodeID != nodeID
		wrongCluster := clusterID != "" && id.ClusterID != clusterID
		if wrongNode || wrongCluster {
			return id, fmt.Errorf("data directory %s belongs to node %s of cluster %s", dir, id.NodeID, id.ClusterID)
		}
	}

	if !exists {
		id.NodeID = cmp.Or(nodeID, uuid.NewV4().String())
	}
	// A node that has no cluster and isn't joining one forms a cluster by itself.
	if id.ClusterID == "" && !isJoining {
		id.ClusterID = cmp.Or(clusterID, uuid.NewV4().String())
	}
	return id, id.save(dir)
}

var errDamagedIdentity = errors.New("it is damaged")

// readIdentity reads node.json from the data directory, or else its copy. exists is false for a new node.
func readIdentity(dir string) (id nodeIdentity, exists bool, err error) {
	id, err = readIdentityFile(identityPath(dir))
	isAbsent := errors.Is(err, fs.ErrNotExist)
	if !isAbsent && !errors.Is(err, errDamagedIdentity) {
		return id, err == nil, err
	}
	if id, err := readIdentityFile(identityPath(raftDirOf(dir))); err == nil {
		return id, true, nil
	}
	if isAbsent && !cluster.HasLog(raftDirOf(dir)) {
		return id, false, nil
	}
	return id, false, model.Errorf(model.CodeConflict, "%w", err).
		WithHint("put the file back; or move %s aside, and replace this node or restore a backup", dir)
}

func readIdentityFile(path string) (id nodeIdentity, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return id, fmt.Errorf("read node identity: %w", err)
	}
	if fileutil.HasWrongJSONChecksum(text) || json.Unmarshal(text, &id) != nil || id.NodeID == "" {
		return nodeIdentity{}, fmt.Errorf("read %s: %w", path, errDamagedIdentity)
	}
	return id, nil
}
