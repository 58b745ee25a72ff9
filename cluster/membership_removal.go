package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// RefusedError explains why a membership change was rejected. The membership is unchanged.
type RefusedError struct {
	Reason string
	Hint   string // what the operator can do next
}

func (e *RefusedError) Error() string { return e.Reason }

// Remove removes a member from the cluster. It must be called on the leader. The leader can't remove itself, so it
// transfers leadership instead and returns ErrNotLeader. The caller then retries on the new leader.
//
// Remove returns a *RefusedError if the cluster would lose its majority. Unless force is set, it also refuses if the
// cluster would no longer tolerate the failure of a node.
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

	if err := n.raft.RemoveServer(raft.ServerID(id), anyConfigIndex, n.cfg.Timings.RPC).Error(); err != nil {
		return n.wrapMembershipErr(err)
	}
	// Wake the Raft requests that are waiting for the removed node to respond (see unreachableFollowerGate).
	n.leaderChange.notify()
	n.log.Info("node removed", "node", n.displayName(id), "id", id)
	return nil
}

// checkMemberRemoval returns a *RefusedError if id is not a member, or if removing it is unsafe.
func (n *Node) checkMemberRemoval(ctx context.Context, id string, force bool) error {
	members := n.Members()
	remaining := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.ID == id })
	if len(remaining) == len(members) {
		return &RefusedError{
			Reason: fmt.Sprintf("there is no member %s", n.displayName(id)),
			Hint:   "see: spctl cluster members",
		}
	}

	alive := n.Alive(ctx)
	toleranceBefore := FailureTolerance(members, alive)
	toleranceAfter := FailureTolerance(remaining, alive)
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
	case toleranceAfter < 0:
		return &RefusedError{
			Reason: fmt.Sprintf("removing %s leaves %d voters of which fewer than a majority answer",
				n.displayName(id), voters),
			Hint: "bring the nodes that are down back first, or remove them first",
		}
	case toleranceAfter == 0 && toleranceBefore > 0 && !force:
		return &RefusedError{
			Reason: fmt.Sprintf("removing %s leaves %d voters (no node may fail)", n.displayName(id), voters),
			Hint:   "add a node first, or use --force",
		}
	}
	return nil
}

// Alive contacts every member and reports, by member ID, which ones responded. It waits for one second or Timings.RPC,
// whichever is shorter. This node always counts as alive.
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
				_, _, err = n.fetchLogStatus(ctx, m)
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
	quorum := voters/2 + 1
	return aliveVoters - quorum
}
