package member

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// leaderContactTimeout is how long a member waits to hear from a leader. After that, it asks the other nodes whether it
// was removed.
const leaderContactTimeout = 5 * time.Second

// watchMembership monitors this node's membership until ctx ends. If the node was removed, it triggers a restart.
func (m *Membership) watchMembership(ctx context.Context) error {
	var lastScan time.Time
	for sleep.UntilNextPoll(ctx, joinInterval) {
		// A new member has no Raft log at first. Record when it gets one, so that a later loss can be detected.
		if raftLogRecorded := m.identity().Log; !raftLogRecorded {
			if err := m.checkAndRecordRaftLogExists(); err != nil {
				return err
			}
		}

		if time.Since(lastScan) > duplicateClusterScanInterval {
			m.scanForDuplicateClusters(ctx, m.node.LinkStats().UnreachedVoters)
			lastScan = time.Now()
		}

		if !m.mayHaveBeenRemoved() {
			m.setProblem("") // all is well
			continue
		}
		if verdict := m.askWhetherRemoved(ctx); verdict.Outcome == cluster.Removed {
			return m.recordRemoval(verdict)
		}
	}
	return nil
}

// leftBehindReason explains why a node stays out after another node's recovery. No node knows which side was meant.
const leftBehindReason = "the cluster was recovered without it, and this node's data may be the newer. " +
	"If that recovery was a mistake, keep this data, and see \"Undo a recovery\" in: spctl help recovery. " +
	"Otherwise empty its data and log directories, to let it join again"

// recordRemoval makes this node stay out of its cluster, and restarts it.
func (m *Membership) recordRemoval(verdict cluster.JoinResponse) error {
	return m.restartWithUpdatedIdentity(func(id *nodeIdentity) error {
		id.Removed = verdict.Reason
		id.LeftBehind = verdict.Recovered
		if verdict.Recovered {
			id.Removed = leftBehindReason
		}
		return nil
	})
}

// mayHaveBeenRemoved reports whether there are signs that this node is no longer a member.
func (m *Membership) mayHaveBeenRemoved() bool {
	status := m.node.Status()

	isListed := slices.ContainsFunc(status.Members, func(member cluster.Member) bool { return member.Self })
	if len(status.Members) > 0 && !isListed {
		return true
	}
	if isAddressUnconfirmed(status) {
		return true
	}

	justStarted := time.Since(m.startedAt) <= leaderContactTimeout
	lostContact := !status.ContactKnown || status.ContactAge > leaderContactTimeout
	return lostContact && !justStarted
}

// askWhetherRemoved asks the other nodes whether this node was removed from the cluster, and why. If they reject this
// node for some other reason, that reason is saved for [Membership.NotWorkingReason].
func (m *Membership) askWhetherRemoved(ctx context.Context) cluster.JoinResponse {
	wasUnconfirmed := isAddressUnconfirmed(m.node.Status())

	// The answer to a join request shows whether the cluster still accepts this node.
	verdict, problem := m.sendJoinRequests(ctx)
	switch verdict.Outcome {
	case outcomeKeyMismatch:
		m.setProblem(problem)
	case cluster.Refused:
		// A node with an unconfirmed address is refused too, but it already reports a more precise reason.
		if wasUnconfirmed || isAddressUnconfirmed(m.node.Status()) {
			return verdict
		}
		if changed := m.setProblem(problem); changed {
			m.opts.Log.Error("the cluster does not accept this node as a member", "reason", problem)
		}
	}
	return verdict
}

// isAddressUnconfirmed reports whether the other members have yet to confirm this node's address. Until they do,
// the node blocks its Raft traffic, and status.Silent says why.
func isAddressUnconfirmed(status cluster.Status) bool { return status.RaftBlockedReason != "" }
