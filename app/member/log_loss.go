package member

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/internal/plain"
)

// Raft relies on a node to remember every log entry that it has acknowledged. A node that has forgotten entries must
// not vote, because it could elect a leader that lacks committed data. This file detects two ways of forgetting: the
// log was deleted, or the data directory was replaced by an older copy.

// checkAndRecordRaftLogExists returns an error if this node has lost its Raft log. The first time that it finds entries
// in the log, it notes this in node.json. Later calls use that note to detect the loss.
func (m *Membership) checkAndRecordRaftLogExists() error {
	if m.Standing != Clustered {
		return nil
	}

	hasLog := m.node.Status().LastIndex > 0
	hadLog := m.identity().Log // the note in node.json
	switch {
	case hadLog && !hasLog:
		return m.newDataLossError("the raft log of this node is gone from %s", m.opts.Node.DataDir)
	case hasLog && !hadLog:
		return m.updateIdentity(func(id *nodeIdentity) error {
			id.Log = true
			id.Found = false // Found marks a cluster's founder until it has written its first entry
			return nil
		})
	}
	return nil
}

// checkLogNotOutdated returns an error if the other members report that this node runs on an old copy of its data
// directory.
func (m *Membership) checkLogNotOutdated() error {
	ctx, cancel := context.WithTimeout(context.Background(), peer.StatusTimeout)
	defer cancel()

	// originalAddr is set if the node that the directory was copied from is still running.
	reason, originalAddr := m.node.Outdated(ctx)
	switch {
	case originalAddr != "":
		return saltpeter.Errorf(saltpeter.CodeConflict,
			"%s is an older copy of the data directory of the node that runs at %s: %s",
			m.opts.Node.DataDir, originalAddr, reason).
			WithHint("to add this node to the cluster, empty the directory and start with --join")
	case reason != "":
		return m.newDataLossError("%s is an older copy of this node's data directory: %s", m.opts.Node.DataDir, reason)
	}
	return nil
}

// newDataLossError returns an error saying that this node has lost acknowledged log entries. The error's hint explains
// how to rejoin the cluster.
func (m *Membership) newDataLossError(format string, args ...any) error {
	return saltpeter.Errorf(saltpeter.CodeConflict, format, args...).
		WithHint("on another node: %s; then empty this data directory and start with --join",
			plain.SpctlCommand("cluster remove", m.opts.Node.Name))
}
