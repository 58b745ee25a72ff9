package member

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// leaderContactTimeout is how long a member waits to hear from a leader. After that, it asks the other nodes whether it
// was removed.
const leaderContactTimeout = 5 * time.Second

// watchMembership monitors this node's membership until ctx ends. It records when the node first has a Raft log, looks
// for other clusters with the same key, and detects whether the node was removed.
func (m *Membership) watchMembership(ctx context.Context) error {
	var lastScan time.Time
	for sleep.UntilNextPoll(ctx, joinInterval) {
		if !m.identity().Log {
			if err := m.checkAndRecordRaftLogExists(); err != nil {
				return err
			}
		}
		if time.Since(lastScan) > duplicateClusterScanInterval {
			m.scanForDuplicateClusters(ctx)
			lastScan = time.Now()
		}
		if !m.mayHaveBeenRemoved() {
			m.setProblem("")
			continue
		}
		wasUnconfirmed := m.node.Status().Silent != ""
		verdict, reason := m.sendJoinRequests(ctx)
		if verdict.Outcome == cluster.Removed {
			return m.restartWithUpdatedIdentity(func(id *nodeIdentity) error {
				id.Removed = verdict.Reason
				return nil
			})
		}
		if verdict.Outcome == outcomeKeyMismatch {
			m.setProblem(reason)
		}
		// A node whose address is unconfirmed is also rejected. Ignore that rejection, because the node already reports
		// a more precise reason.
		if verdict.Outcome == cluster.Refused && !wasUnconfirmed && m.node.Status().Silent == "" &&
			m.setProblem(reason) {
			m.opts.Log.Error("the cluster does not accept this node as a member", "reason", reason)
		}
	}
	return nil
}

// mayHaveBeenRemoved reports whether there are signs that this node is no longer a member.
func (m *Membership) mayHaveBeenRemoved() bool {
	status := m.node.Status()
	if len(status.Members) > 0 && !slices.ContainsFunc(status.Members, func(m cluster.Member) bool { return m.Self }) {
		return true
	}
	if status.Silent != "" {
		return true
	}
	lostContact := !status.ContactKnown || status.ContactAge > leaderContactTimeout
	return time.Since(m.startedAt) > leaderContactTimeout && lostContact
}
