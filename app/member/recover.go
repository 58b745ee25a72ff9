package member

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
)

// A cluster that has lost its majority for good can't elect a leader. To recover, a user stops one surviving node and
// calls Recover, which makes that node the only member. Committed entries that it never received are lost, so the
// replicated state must begin a new generation, called an epoch. FinishRecovery does that after the node has restarted
// and become the leader.

// RecoveryPreview describes what [Recover] would do to a stopped node.
type RecoveryPreview struct {
	NodeID, ClusterID   string
	cluster.DataDirInfo      // the node's last known members, and the end of its log
	Pending             bool // the node was already recovered, but has not started its new epoch yet
	WasClustered        bool // the node may have had peers, even if what is left of its log names none
	LeftBehind          bool // another node was recovered without this one
}

// InspectRecovery returns what [Recover] would do to the stopped node, without changing anything. Errors that are meant
// for users are of type *model.Error.
func InspectRecovery(n config.Node) (RecoveryPreview, error) {
	id, raftDir, err := loadRecoverableNode(n)
	if err != nil {
		return RecoveryPreview{}, err
	}
	raftState, err := cluster.InspectDataDir(raftDir, id.NodeID)
	preview := RecoveryPreview{
		NodeID: id.NodeID, ClusterID: id.ClusterID, DataDirInfo: raftState, WasClustered: id.Several,
		Pending: id.Recovered && !id.LeftBehind, LeftBehind: id.LeftBehind,
	}
	return preview, explainRecoveryError(n, err)
}

// FindMemberWithLeader returns the name of another member that has a leader or can elect one, or else "". An
// error means that no member could be asked.
func (r *RecoveryPreview) FindMemberWithLeader(ctx context.Context, n config.Node) (name string, err error) {
	if r.IsOnlyMember || len(r.Members) == 0 {
		return "", nil
	}
	keyring, err := keys.Load(KeyPath(&n))
	if err != nil {
		return "", fmt.Errorf("read the cluster's key: %w", err)
	}
	cfg := cluster.Config{ID: r.NodeID, ClusterID: r.ClusterID}
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	if cfg.TLS, err = keyring.NodeTLS(r.NodeID); err != nil {
		return "", err
	}
	if resp, found := cluster.FindMemberWithLeader(ctx, cfg, r.Members); found {
		return resp.Name, nil
	}
	return "", nil
}

// Recover makes a stopped node the only member of its cluster. Use it after the cluster has lost its majority for good,
// after all of its nodes were rolled back, or if its only node has a damaged log.
//
// A crash during Recover leaves the node either unchanged or recovered, and it is safe to call Recover again.
func Recover(n config.Node) error { return RecoverBefore(n, 0) }

// RecoverBefore is like [Recover], but keeps only the state before the log entry with the given index. The index 0
// keeps everything.
func RecoverBefore(n config.Node, index uint64) error {
	id, raftDir, err := loadRecoverableNode(n)
	if err != nil {
		return err
	}
	raftState, err := cluster.InspectDataDir(raftDir, id.NodeID)
	if err != nil {
		return explainRecoveryError(n, err)
	}
	if err := raftState.CheckErasable(index); err != nil {
		return err
	}

	// Set Recovered before removing the other members, because the only member must not continue in the old epoch. A
	// crash in between is harmless: a node that still has other members ignores the flag.
	id.Recovered = true
	if index != 0 || raftState.DamageErr != nil {
		id.Epoch = 0 // an earlier recovery's new epoch may be among the erased entries
	}
	if err := id.save(n.DataDir); err != nil {
		return err
	}
	if _, err := cluster.RecoverBefore(raftDir, id.NodeID, index); err != nil {
		return explainRecoveryError(n, err)
	}
	id.Removed = ""
	id.LeftBehind = false
	return id.save(n.DataDir)
}

// FinishRecovery completes the work of [Recover], by calling beginEpoch to start a new epoch (generation) of the
// replicated state. It does nothing if no recovery is pending. A new leader must call it before any other work.
func (m *Membership) FinishRecovery(currentEpoch uint64, beginEpoch func(epoch uint64) error) error {
	id := m.identity()
	if !id.Recovered {
		return nil
	}

	// If there are still other members, Recover was interrupted before it removed them, and no new epoch is needed.
	if len(m.node.Members()) == 1 {
		// Save the epoch's number first, so that a retry after a crash does not start a second epoch.
		newEpoch := id.Epoch // 0 unless an earlier attempt has saved it
		if newEpoch == 0 {
			newEpoch = currentEpoch + 1
			err := m.updateIdentity(func(id *nodeIdentity) error {
				id.Epoch = newEpoch
				return nil
			})
			if err != nil {
				return err
			}
		}
		if err := beginEpoch(newEpoch); err != nil {
			return err
		}
	}

	return m.updateIdentity(func(id *nodeIdentity) error {
		id.Recovered = false
		id.Epoch = 0
		return nil
	})
}

// loadRecoverableNode returns the node's identity and Raft directory, or an error if the node can't be recovered.
func loadRecoverableNode(n config.Node) (nodeIdentity, string, error) {
	id, exists, err := readIdentity(n.DataDir)
	switch {
	case err != nil:
		return id, "", err
	case !exists:
		return id, "", model.Errorf(model.CodeNotFound, "%s is not a node's data directory", n.DataDir).
			WithHint("name it with --data-dir")
	case id.state() == Removed && !id.LeftBehind:
		return id, "", model.Errorf(model.CodeConflict, "%w: %s", ErrRemoved, id.Removed).
			WithHint("recover a node that was not removed from the cluster")
	case id.state() == Joining:
		return id, "", model.Errorf(model.CodeConflict,
			"this node is not a member of a cluster: there is nothing to recover")
	}
	return id, raftDirOf(n.DataDir), nil
}

func explainRecoveryError(n config.Node, err error) error {
	switch {
	case errors.Is(err, cluster.ErrNothingToRecover):
		return model.Errorf(model.CodeNotFound, "%w", err).
			WithHint("recover a node that still has its data directory")
	case errors.Is(err, cluster.ErrStore):
		return model.Errorf(model.CodeConflict, "%w", err).
			WithHint("the node must be stopped, and its data directory %s readable", n.DataDir)
	}
	return err
}
