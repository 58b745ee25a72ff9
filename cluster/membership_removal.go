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
	Hint   string
}

func (e *RefusedError) Error() string { return e.Reason }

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
	if err := n.raft.RemoveServer(raft.ServerID(id), anyConfigIndex, n.cfg.Timings.RPC).Error(); err != nil {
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
			Reason: fmt.Sprintf("there is no member %s", n.displayName(id)),
			Hint:   "see: spctl cluster members",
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
	quorum := voters/2 + 1
	return aliveVoters - quorum
}
