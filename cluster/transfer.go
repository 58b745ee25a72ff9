package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// TransferLeadership transfers leadership to a reachable voter with an up-to-date log. It returns nil once this node is
// no longer the leader. ErrNotLeader and ErrNoSuccessor mean that nothing was changed.
//
// If a failed transfer leaves this node as a leader that can't commit, the node stops with an error.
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
	if err != nil {
		return n.checkAfterFailedTransfer(successor, err)
	}
	n.log.Info("leadership transferred", "leader", successor.ID, "dur", time.Since(start))
	return nil
}

// checkAfterFailedTransfer finds out what has become of a transfer that Raft has given up on. It may only have been
// slow. But it can also leave Raft rejecting all writes forever, and then the node must stop.
func (n *Node) checkAfterFailedTransfer(successor Member, cause error) error {
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Timings.RPC)
	defer cancel()
	for sleep.For(ctx, n.handoverTimeout()) {
		if n.raft.State() != raft.Leader {
			return nil
		}
		if _, err := n.proposeBarrier(ctx); err == nil || errors.Is(err, ErrClosed) {
			return fmt.Errorf("%w: %s did not take over in time, with a round trip of %d ms; see raft_multiplier",
				ErrNoSuccessor, successor.ID, n.transport.roundTrips.median(successor.ID).Milliseconds())
		}
	}
	if n.raft.State() != raft.Leader {
		return nil
	}
	err := fmt.Errorf("transfer leadership to %s: %w", successor.ID, cause)
	n.stopWithError(err)
	return err
}

// handoverTimeout returns the time that one step of a transfer may take, including the opening of a connection.
func (n *Node) handoverTimeout() time.Duration {
	const roundTripsWithDial = 4
	var slowest time.Duration
	for _, roundTrip := range n.LinkStats().RoundTrips {
		slowest = max(slowest, roundTrip)
	}
	return n.cfg.Timings.Election + roundTripsWithDial*slowest
}

// catchUpPollInterval is how often the leader asks a possible successor whether its log has caught up.
const catchUpPollInterval = 5 * time.Millisecond

// findSuccessor returns the first voter whose log catches up with this node's. If id is not empty, it considers only
// that voter. It returns ErrNoSuccessor if none catches up in time.
func (n *Node) findSuccessor(ctx context.Context, id string) (Member, error) {
	ctx, cancel := context.WithTimeout(ctx, n.handoverTimeout())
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
		lastIndex, _, err := n.fetchLogStatus(ctx, m)
		if err == nil && lastIndex >= index {
			return true
		}
		if !sleep.For(ctx, catchUpPollInterval) {
			return false
		}
	}
}

// fetchLogStatus asks m for the last index of its log, and for the time that a write takes.
func (n *Node) fetchLogStatus(ctx context.Context, m Member) (lastIndex uint64, writeTime time.Duration, err error) {
	resp, err := n.links.roundTrip(ctx, m, &frame{typ: frameLogPosition, prio: High, kind: kindWithWriteTime})
	if err != nil {
		return 0, 0, err
	}
	// The response holds m's term and then its last index, 8 bytes each.
	if len(resp) < 16 {
		return 0, 0, fmt.Errorf("%w: peer state of %d bytes", errMalformedFrame, len(resp))
	}
	nanoseconds, size := binary.Varint(resp[16:])
	if isShortOfCPU := size > 0 && len(resp) > 16+size && resp[16+size] == 1; isShortOfCPU {
		n.shortage.recordReport()
	}
	return binary.BigEndian.Uint64(resp[8:]), time.Duration(nanoseconds), nil
}
