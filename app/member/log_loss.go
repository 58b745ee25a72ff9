package member

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Raft relies on a node to remember every log entry that it has acknowledged. A node that has forgotten entries must
// not vote, because it could elect a leader that lacks committed data. This file detects two ways of forgetting: the
// log was deleted, or the data directory was replaced by an older copy.

// checkAndRecordRaftLogExists returns an error if this node has lost its Raft log. The first time that it finds entries
// in the log, it notes this in node.json. Later calls use that note to detect the loss.
func (m *Membership) checkAndRecordRaftLogExists() error {
	if isAlone := m.IsStandalone() && !m.opts.Static; !isAlone && m.State != Clustered {
		return nil
	}

	hasLog := m.node.Status().LastIndex > 0
	hadLog := m.identity().Log // the note in node.json
	switch {
	case hadLog && !hasLog:
		return m.newDataLossError("the raft log of this node is gone from %s", m.opts.Node.DataDir)
	case hasLog && (!hadLog || m.IsFounder()):
		return m.updateIdentity(func(id *nodeIdentity) error {
			id.Log = true
			id.Found = false // Found marks a cluster's founder until it has written its first entry
			return nil
		})
	}
	return nil
}

// checkMayReturn returns an error if the other members report that this node runs on an old copy of its data
// directory, or that one of them was recovered without it.
func (m *Membership) checkMayReturn() error {
	timeout := peer.StatusTimeout * time.Duration(max(m.opts.Node.RaftMultiplier, 1)) // for about three round trips
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	// originalAddr is set if the node that the directory was copied from is still running.
	objection := m.node.CheckRejoin(ctx)
	reason, originalAddr := objection.Reason, objection.KnownAddr
	switch {
	case objection.Recovered:
		return cmp.Or(m.recordRemoval(objection), ErrRestart)
	case originalAddr != "":
		return model.Errorf(model.CodeConflict,
			"%s is an older copy of the data directory of the node that runs at %s: %s",
			m.opts.Node.DataDir, originalAddr, reason).
			WithHint("to add this node to the cluster, empty the directory and start with --join")
	case reason != "":
		return m.newDataLossError("%s is an older copy of this node's data directory: %s", m.opts.Node.DataDir, reason)
	}
	return nil
}

// HadLog reports whether this node has had a Raft log. It must then never begin a new one by itself.
func (m *Membership) HadLog() bool { return m.identity().Log }

// AddDamageHint adds a hint to an error from cluster.Open, if the error is about damage.
func (m *Membership) AddDamageHint(err error) error {
	if cluster.IsDamage(err) {
		return m.newDataLossError("%w", err)
	}
	return err
}

// newDataLossError returns an error saying that this node has lost acknowledged log entries. Its hint names the remedy.
func (m *Membership) newDataLossError(format string, args ...any) error {
	hint := "run saltpeter recover with this node's flags: it says what it can keep, and asks first"
	if m.State == Clustered || m.opts.Static {
		hint = fmt.Sprintf("on another node: %s; then empty this data directory, except a key, and start with --join\n"+
			"only if there is no other node, %s", plain.SpctlCommand("cluster remove", m.opts.Node.Name), hint)
	}
	return model.Errorf(model.CodeConflict, format, args...).WithHint("%s", hint)
}
