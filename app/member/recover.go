package member

import (
	"errors"
	"path/filepath"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
)

// Recovery is what recovering a stopped node means.
type Recovery struct {
	NodeID, ClusterID string
	cluster.Lost
	Pending bool // it was done before, and the node has not begun its new epoch yet
}

// InspectLost says what recovering the stopped node would do. Errors that people may see are *saltpeter.Error.
func InspectLost(n config.Node) (Recovery, error) {
	id, dir, err := recoverable(n)
	if err != nil {
		return Recovery{}, err
	}
	lost, err := cluster.Inspect(dir, id.NodeID)
	return Recovery{NodeID: id.NodeID, ClusterID: id.ClusterID, Lost: lost, Pending: id.Recovered}, explainRecovery(n, err)
}

// Recover makes the stopped node the only member of its cluster. It begins a new epoch when it starts. A crash in between
// leaves a node that is as it was, or one that is recovered; doing it again does no harm.
func Recover(n config.Node) error {
	id, dir, err := recoverable(n)
	if err != nil {
		return err
	}
	lost, err := cluster.Inspect(dir, id.NodeID)
	if err != nil {
		return explainRecovery(n, err)
	}
	if lost.Alone && !id.Recovered {
		return saltpeter.Errorf(saltpeter.CodeConflict, "this node is the only member of its cluster already").WithHint("start it")
	}
	// The note comes first: a node that is alone must not go on in the old epoch. One that has others ignores it.
	id.Recovered = true
	if err := id.save(n.DataDir); err != nil {
		return err
	}
	_, err = cluster.Recover(dir, id.NodeID)
	return explainRecovery(n, err)
}

// recoverable reads who the node is, and refuses what can't be recovered.
func recoverable(n config.Node) (identity, string, error) {
	id, known, err := readIdentity(n.DataDir)
	switch {
	case err != nil:
		return id, "", err
	case !known:
		return id, "", saltpeter.Errorf(saltpeter.CodeNotFound, "%s is not a node's data directory", n.DataDir).WithHint("name it with --data-dir")
	case id.standing() == Removed:
		return id, "", saltpeter.Errorf(saltpeter.CodeConflict, "%w: %s", ErrRemoved, id.Removed).WithHint("recover a node that was a member to the end")
	case id.standing() != Several:
		return id, "", saltpeter.Errorf(saltpeter.CodeConflict, "this node is not a member of a cluster of several nodes: there is nothing to recover")
	}
	return id, filepath.Join(n.DataDir, "raft"), nil
}

func explainRecovery(n config.Node, err error) error {
	switch {
	case errors.Is(err, cluster.ErrNothingToRecover):
		return saltpeter.Errorf(saltpeter.CodeNotFound, "%w", err).WithHint("recover a node that still has its data directory")
	case errors.Is(err, cluster.ErrStore):
		return saltpeter.Errorf(saltpeter.CodeConflict, "%w", err).WithHint("the node must be stopped, and its data directory %s intact", n.DataDir)
	}
	return err
}

// FinishRecovery begins the epoch of a recovered node before it does anything else as a leader; begin does so. Which one is written down
// first, so that a crash on the way begins none twice. Epoch is the one that the replicated state is in.
func (m *Membership) FinishRecovery(epoch uint64, begin func(epoch uint64) error) error {
	id := m.identity()
	if !id.Recovered {
		return nil
	}
	if len(m.node.Members()) == 1 {
		if id.Epoch == 0 {
			id.Epoch = epoch + 1
			if err := m.change(func(now *identity) error {
				now.Epoch = id.Epoch
				return nil
			}); err != nil {
				return err
			}
		}
		if err := begin(id.Epoch); err != nil {
			return err
		}
	}
	return m.change(func(now *identity) error {
		now.Recovered, now.Epoch = false, 0
		return nil
	})
}
