package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/sleep"
)

// TransferLeadership transfers leadership to a reachable voter with an up-to-date log. It returns nil once this node is
// no longer the leader. ErrNotLeader and ErrNoSuccessor mean that nothing was changed.
//
// If the transfer starts and then fails, this node stops with an error.
func (n *Node) TransferLeadership(ctx context.Context) error { return n.TransferTo(ctx, anyNodeID) }

// TransferTo is like TransferLeadership, but transfers leadership to the voter with the given id. If id is empty, any
// voter may take over.
func (n *Node) TransferTo(ctx context.Context, id string) error {
	if n.raft.State() != raft.Leader {
		return n.notLeaderErr()
	}
	if len(n.otherVoters()) == 0 {
		return ErrNoSuccessor
	}
	successor, err := n.findSuccessor(ctx, id)
	if err != nil {
		return err
	}

	if !n.transferring.CompareAndSwap(false, true) {
		return fmt.Errorf("%w: a transfer is under way", ErrNoSuccessor)
	}
	defer n.transferring.Store(false)
	// Raft waits for its outstanding AppendEntries requests before it transfers, so wake any that are being delayed.
	n.store.appended.notify()

	start := time.Now()
	err = n.raft.LeadershipTransferToServer(raft.ServerID(successor.ID), raft.ServerAddress(successor.Addr)).Error()
	if errors.Is(err, raft.ErrNotLeader) {
		return n.notLeaderErr()
	}
	// A transfer that fails midway can leave Raft rejecting all writes forever, even in later terms. So stop the node.
	if err != nil {
		err = fmt.Errorf("transfer leadership to %s: %w", successor.ID, err)
		n.stopWithError(err)
		return err
	}
	n.log.Info("leadership transferred", "leader", successor.ID, "dur", time.Since(start))
	return nil
}

// catchUpPollInterval is how often the leader asks a possible successor whether its log has caught up.
const catchUpPollInterval = 5 * time.Millisecond

// findSuccessor returns the first voter whose log catches up with this node's. If id is not empty, it considers only
// that voter. It returns ErrNoSuccessor if none catches up within an election timeout.
func (n *Node) findSuccessor(ctx context.Context, id string) (Member, error) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timings.Election)
	defer cancel()
	lastIndex := n.raft.LastIndex()
	candidates := n.otherVoters()
	if id != anyNodeID {
		candidates = slices.DeleteFunc(candidates, func(m Member) bool { return m.ID != id })
	}

	// It is not enough that a follower responds. One that was recently down may receive no entries for seconds, because
	// Raft backs off after every failure, and a transfer to it would time out. A connected follower catches up within
	// milliseconds.
	successor, found := firstSuccessfulResponse(ctx, candidates, func(ctx context.Context, m Member) (Member, bool) {
		return m, n.waitForCatchUp(ctx, m, lastIndex)
	})
	if !found {
		return Member{}, ErrNoSuccessor
	}
	return successor, nil
}

// waitForCatchUp polls m until its log reaches index, and reports whether that happened before ctx ended.
func (n *Node) waitForCatchUp(ctx context.Context, m Member, index uint64) bool {
	for {
		lastIndex, err := n.fetchLastIndex(ctx, m)
		if err == nil && lastIndex >= index {
			return true
		}
		if !sleep.For(ctx, catchUpPollInterval) {
			return false
		}
	}
}

// fetchLastIndex asks m for the last index of its log.
func (n *Node) fetchLastIndex(ctx context.Context, m Member) (uint64, error) {
	resp, err := n.links.roundTrip(ctx, m, &frame{typ: frameLogPosition, prio: High})
	if err != nil {
		return 0, err
	}
	// The response holds m's term and then its last index, 8 bytes each.
	if len(resp) != 16 {
		return 0, fmt.Errorf("%w: peer state of %d bytes", errMalformedFrame, len(resp))
	}
	return binary.BigEndian.Uint64(resp[8:]), nil
}
