package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// The leader keeps the Raft configuration in line with the running nodes. It promotes a new member from non-voter to
// voter once the member's log has caught up, and it records the new address of a member that has moved. The membership
// lock ensures that these changes, admissions and removals happen one at a time.

const (
	// reconcileInterval is how often the leader checks whether a member's address has changed.
	reconcileInterval = time.Second
	// promotionCheckInterval is how often the leader checks whether a non-voter is ready to become a voter.
	promotionCheckInterval = 250 * time.Millisecond
	// maxPromotionLag is how many entries a non-voter may be behind when it is promoted to voter. Some lag is allowed
	// because the leader keeps appending entries.
	maxPromotionLag = 64
)

// anyConfigIndex is the prevIndex argument that makes Raft apply a membership change unconditionally, whatever the
// index of its current configuration.
const anyConfigIndex = 0

// lockMembership acquires the lock that serializes membership changes.
func (n *Node) lockMembership(ctx context.Context) (unlock func(), err error) {
	select {
	case n.membershipLock <- struct{}{}:
		return func() { <-n.membershipLock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// HoldMembers calls f with the current members, and blocks this node from changing the membership until f returns. As
// long as this node is the leader, the list therefore stays accurate while f runs.
func (n *Node) HoldMembers(ctx context.Context, f func(members []Member) error) error {
	unlock, err := n.lockMembership(ctx)
	if err != nil {
		return fmt.Errorf("lock membership: %w", err)
	}
	defer unlock()
	return f(n.Members())
}

// wrapMembershipErr translates Raft's error for a failed membership change. The result wraps ErrNotLeader if the change
// certainly did not happen, and ErrUnknown otherwise.
func (n *Node) wrapMembershipErr(err error) error {
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress) ||
		errors.Is(err, raft.ErrEnqueueTimeout) {
		return n.notLeaderErr()
	}
	return wrapAsUnknownOutcome(fmt.Errorf("change members: %w", err))
}

// reconcileMembersLoop runs on the leader. It writes changed addresses to the Raft configuration, and promotes
// non-voters that have caught up.
func (n *Node) reconcileMembersLoop(ctx context.Context) {
	for {
		interval := reconcileInterval
		for _, m := range n.Members() {
			if !m.Voter {
				interval = promotionCheckInterval
			}
			if err := n.updateAddressOrPromote(ctx, m); err != nil && ctx.Err() == nil {
				n.log.Debug("failed to reconcile member", "node", m.ID, "err", err)
			}
		}

		select {
		case <-ctx.Done():
			return
		case <-n.memberAdmitted:
		case <-time.After(interval):
		}
	}
}

// updateAddressOrPromote makes at most one update for m. If m has moved, it writes the new address to the Raft
// configuration. Otherwise it promotes m if m is a non-voter whose log is nearly up to date.
func (n *Node) updateAddressOrPromote(ctx context.Context, m Member) error {
	if addr := n.actualAddr(m); addr != n.addrInRaftConfig(m.ID) {
		return n.updateMemberAddress(ctx, m, addr)
	}
	if m.Self || m.Voter {
		return nil
	}

	queryCtx, cancel := context.WithTimeout(ctx, n.cfg.Timings.Election)
	lastIndex, _, err := n.fetchLogStatus(queryCtx, m)
	cancel()
	if err != nil {
		return err
	}
	if lastIndex+maxPromotionLag < n.raft.CommitIndex() { // still too far behind
		return nil
	}
	return n.applyMemberChange(ctx, m, func() raft.Future {
		return n.raft.AddVoter(raft.ServerID(m.ID), raft.ServerAddress(m.Addr), anyConfigIndex, n.cfg.Timings.RPC)
	})
}

// actualAddr returns the address at which m is running, which the Raft configuration may not have yet.
func (n *Node) actualAddr(m Member) string {
	if m.Self {
		return n.cfg.Advertise
	}
	return m.Addr // from the address book, which overrides the Raft configuration
}

// updateMemberAddress changes m's address in the Raft configuration to addr.
func (n *Node) updateMemberAddress(ctx context.Context, m Member, addr string) error {
	// Raft requires unique addresses, but addr may still be listed for another member that has also moved.
	for _, other := range n.Members() {
		if other.ID == m.ID || n.addrInRaftConfig(other.ID) != addr {
			continue
		}
		otherAddr := n.actualAddr(other)
		if otherAddr == addr {
			return fmt.Errorf("%s and %s are both at %s", n.displayName(m.ID), n.displayName(other.ID), addr)
		}

		// Free addr by giving the other member a placeholder. The address book keeps that member's real address until a
		// later update writes it to the Raft configuration.
		placeholderAddr := other.ID
		if err := n.setAddrInRaftConfig(ctx, other, placeholderAddr); err != nil {
			return err
		}
		if err := n.addressBook.saveAddressOverride(other.ID, otherAddr); err != nil {
			return err
		}
	}
	return n.setAddrInRaftConfig(ctx, m, addr)
}

// setAddrInRaftConfig changes m's address in the Raft configuration, and leaves its right to vote unchanged.
func (n *Node) setAddrInRaftConfig(ctx context.Context, m Member, addr string) error {
	return n.applyMemberChange(ctx, m, func() raft.Future {
		// For an existing member, AddNonvoter only updates the address. It does not demote a voter.
		return n.raft.AddNonvoter(raft.ServerID(m.ID), raft.ServerAddress(addr), anyConfigIndex, n.cfg.Timings.RPC)
	})
}

// applyMemberChange runs one Raft configuration change for m under the membership lock, and waits for the result. It
// does nothing if m is no longer a member.
func (n *Node) applyMemberChange(ctx context.Context, m Member, change func() raft.Future) error {
	unlock, err := n.lockMembership(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if n.addrInRaftConfig(m.ID) == "" { // removed in the meantime
		return nil
	}
	if err := change().Error(); err != nil {
		return n.wrapMembershipErr(err)
	}
	n.log.Info("member updated", "node", m.ID, "addr", n.addrInRaftConfig(m.ID), "voter", m.Voter)
	return nil
}

// isLeaderAndHasMember reports whether this node is still the leader in the given term, and id is still a member.
func (n *Node) isLeaderAndHasMember(id string, term uint64) bool {
	return n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term && n.addrInRaftConfig(id) != ""
}
