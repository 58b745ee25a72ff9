package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// reconcileInterval is how often the leader checks for changed member addresses. While a non-voter awaits
	// promotion, promotionCheckInterval applies instead.
	reconcileInterval      = time.Second
	promotionCheckInterval = 250 * time.Millisecond
	// maxPromotionLag is how many entries a non-voter may be behind when it is promoted to voter. Some lag is allowed
	// because the leader keeps appending entries.
	maxPromotionLag = 64
)

// RefusedError explains why a membership change was rejected. The membership is unchanged.
type RefusedError struct {
	Reason string
	Hint   string
}

func (e *RefusedError) Error() string { return e.Reason }

// lockMembership acquires the lock that serializes membership changes.
func (n *Node) lockMembership(ctx context.Context) (unlock func(), err error) {
	select {
	case n.membershipLock <- struct{}{}:
		return func() { <-n.membershipLock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// HoldMembers calls f with the current members, and prevents this node from admitting, removing or promoting any member
// until f returns. The list therefore stays complete during f, provided that this node remains the leader.
func (n *Node) HoldMembers(ctx context.Context, f func(members []Member) error) error {
	unlock, err := n.lockMembership(ctx)
	if err != nil {
		return fmt.Errorf("lock membership: %w", err)
	}
	defer unlock()
	return f(n.Members())
}

// wrapMembershipErr converts Raft's error for a failed membership change. It returns ErrNotLeader if the change was
// certainly not appended, and ErrUnknown otherwise.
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

func (n *Node) updateAddressOrPromote(ctx context.Context, m Member) error {
	wantAddr := m.Addr
	if m.Self {
		wantAddr = n.cfg.Advertise
	}
	if wantAddr != n.addrInRaftConfig(m.ID) {
		return n.updateMemberAddress(ctx, m, wantAddr)
	}
	if m.Self || m.Voter {
		return nil
	}
	queryCtx, cancel := context.WithTimeout(ctx, n.cfg.Timings.Election)
	last, err := n.fetchLastIndex(queryCtx, m)
	cancel()
	if err != nil || last+maxPromotionLag < n.raft.CommitIndex() {
		return err
	}
	return n.applyMemberChange(ctx, m, func() raft.Future {
		return n.raft.AddVoter(raft.ServerID(m.ID), raft.ServerAddress(m.Addr), 0, n.cfg.Timings.RPC)
	})
}

// updateMemberAddress changes m's address in the Raft configuration to addr.
//
// Addresses must be unique, but addr may still be listed as another member's old address. That member then gets a
// placeholder address (its ID) until a later update sets the real one.
func (n *Node) updateMemberAddress(ctx context.Context, m Member, addr string) error {
	for _, other := range n.Members() {
		if other.ID != m.ID && n.addrInRaftConfig(other.ID) == addr {
			otherAddr := other.Addr
			if other.Self {
				otherAddr = n.cfg.Advertise
			}
			if otherAddr == addr {
				return fmt.Errorf("%s and %s are both at %s", n.displayName(m.ID), n.displayName(other.ID), addr)
			}
			if err := n.setAddrInRaftConfig(ctx, other, other.ID); err != nil {
				return err
			}
			if err := n.addressBook.saveAddressOverride(other.ID, otherAddr); err != nil {
				return err
			}
		}
	}
	return n.setAddrInRaftConfig(ctx, m, addr)
}

// setAddrInRaftConfig changes only m's address in the Raft configuration. It uses AddNonvoter, which does not demote an
// existing voter.
func (n *Node) setAddrInRaftConfig(ctx context.Context, m Member, addr string) error {
	return n.applyMemberChange(ctx, m, func() raft.Future {
		return n.raft.AddNonvoter(raft.ServerID(m.ID), raft.ServerAddress(addr), 0, n.cfg.Timings.RPC)
	})
}

// applyMemberChange calls the given function, which changes m in the Raft configuration, and waits for the result while
// holding the membership lock. It does nothing if m is no longer a member.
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

// isLeaderOfMember reports whether this node is the leader in the given term, and the node with the given ID is
// a member.
func (n *Node) isLeaderOfMember(id string, term uint64) bool {
	return n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term && n.addrInRaftConfig(id) != ""
}

// Alive contacts every member, and returns a map from member ID to whether the member responded. The timeout is one
// second or Timings.RPC, whichever is shorter. This node always counts as alive.
func (n *Node) Alive(ctx context.Context) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, min(time.Second, n.cfg.Timings.RPC))
	defer cancel()
	var (
		group sync.WaitGroup
		mu    sync.Mutex // guards alive
		alive = map[string]bool{}
	)
	for _, m := range n.Members() {
		group.Go(func() {
			var err error
			if !m.Self {
				_, err = n.fetchLastIndex(ctx, m)
			}
			mu.Lock()
			defer mu.Unlock()
			alive[m.ID] = err == nil
		})
	}
	group.Wait()
	return alive
}

// FailureTolerance returns how many more voters can fail without the cluster losing its majority. The result is
// negative if the majority is already lost.
func FailureTolerance(members []Member, alive map[string]bool) int {
	voters, aliveVoters := 0, 0
	for _, m := range members {
		if m.Voter {
			voters++
			if alive[m.ID] {
				aliveVoters++
			}
		}
	}
	return aliveVoters - (voters/2 + 1)
}

// Remove removes a member from the Raft configuration. It must be called on the leader. If id is the leader's own ID,
// Remove only transfers leadership and returns ErrNotLeader, so that the request is retried on the next leader.
//
// Remove returns a *RefusedError if the removal is unsafe. Setting force allows a removal after which the cluster can't
// tolerate a failure. A removal that would leave no live majority is always refused.
func (n *Node) Remove(ctx context.Context, id string, force bool) error {
	unlock, err := n.lockMembership(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if n.raft.State() != raft.Leader {
		return n.notLeaderErr()
	}
	if err := n.checkMemberRemoval(ctx, id, force); err != nil {
		return err
	}
	if id == n.cfg.ID {
		if err := n.TransferLeadership(ctx); err != nil {
			return err
		}
		return n.notLeaderErr()
	}
	if err := n.raft.RemoveServer(raft.ServerID(id), 0, n.cfg.Timings.RPC).Error(); err != nil {
		return n.wrapMembershipErr(err)
	}
	// Release any messages that are blocked waiting for the removed node.
	n.leaderChange.notify()
	n.log.Info("node removed", "node", n.displayName(id), "id", id)
	return nil
}

func (n *Node) checkMemberRemoval(ctx context.Context, id string, force bool) error {
	members := n.Members()
	remaining := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.ID == id })
	if len(remaining) == len(members) {
		return &RefusedError{
			Reason: fmt.Sprintf("there is no member %s", n.displayName(id)), Hint: "see: spctl cluster members",
		}
	}
	alive := n.Alive(ctx)
	before := FailureTolerance(members, alive)
	after := FailureTolerance(remaining, alive)
	voters := 0
	for _, m := range remaining {
		if m.Voter {
			voters++
		}
	}
	switch {
	case voters == 0:
		return &RefusedError{
			Reason: fmt.Sprintf("%s is the last voter", n.displayName(id)),
			Hint:   "stop it and delete its data directory to end the cluster",
		}
	case after < 0:
		return &RefusedError{
			Reason: fmt.Sprintf("removing %s leaves %d voters of which fewer than a majority answer",
				n.displayName(id), voters),
			Hint: "bring the nodes that are down back first, or remove them first",
		}
	case after == 0 && before > 0 && !force:
		return &RefusedError{
			Reason: fmt.Sprintf("removing %s leaves %d voters (no node may fail)", n.displayName(id), voters),
			Hint:   "add a node first, or use --force",
		}
	}
	return nil
}
