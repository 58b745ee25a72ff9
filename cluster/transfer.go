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

// TransferLeadership hands leadership to a voter that answers now and whose log is as long as this node's. It returns
// ErrNotLeader or ErrNoSuccessor, with nothing changed, or nil once this node no longer leads. A transfer that was begun
// and failed ends the node: it can leave Raft refusing every write for ever, in this leadership and in later ones.
func (n *Node) TransferLeadership(ctx context.Context) error { return n.TransferTo(ctx, "") }

// TransferTo hands leadership to one voter, or to any if id is empty, as TransferLeadership does.
func (n *Node) TransferTo(ctx context.Context, id string) error {
	if n.raft.State() != raft.Leader {
		return n.notLeader()
	}
	if len(n.otherVoters()) == 0 {
		return ErrNoSuccessor
	}
	to, err := n.successor(ctx, id)
	if err != nil {
		return err
	}
	if !n.transferring.CompareAndSwap(false, true) {
		return fmt.Errorf("%w: a transfer is under way", ErrNoSuccessor)
	}
	defer n.transferring.Store(false)
	n.stores.stored.notify() // for what is held back (see repeats)
	begun := time.Now()
	err = n.raft.LeadershipTransferToServer(raft.ServerID(to.ID), raft.ServerAddress(to.Addr)).Error()
	if errors.Is(err, raft.ErrNotLeader) {
		return n.notLeader()
	}
	if err != nil {
		err = fmt.Errorf("transfer leadership to %s: %w", to.ID, err)
		n.fail(err)
		return err
	}
	n.log.Info("leadership transferred", "leader", to.ID, "dur", time.Since(begun))
	return nil
}

func (n *Node) otherVoters() []Member {
	return slices.DeleteFunc(n.Members(), func(m Member) bool { return !m.Voter || m.Self })
}

// askAgain is how long to wait before a voter is asked again how far its log reaches.
const askAgain = 5 * time.Millisecond

// successor gives the first of the other voters, or the one with the id, whose log is found to reach as far as this node's does
// now. A follower that is in touch gets there within milliseconds. One that was dead may answer and yet not be sent anything
// for seconds, because Raft waits longer after every failure: a transfer to it would not end in time. Who doesn't get there
// within an election timeout is no successor.
func (n *Node) successor(ctx context.Context, id string) (Member, error) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timings.Election)
	defer cancel()
	last := n.raft.LastIndex()
	voters := slices.DeleteFunc(n.otherVoters(), func(m Member) bool { return id != "" && m.ID != id })
	to, found := firstOf(ctx, voters, func(ctx context.Context, m Member) (Member, bool) { return m, n.reaches(ctx, m, last) })
	if !found {
		return Member{}, ErrNoSuccessor
	}
	return to, nil
}

// reaches asks a voter until its log reaches an index, and reports whether it did before ctx ended.
func (n *Node) reaches(ctx context.Context, m Member, index uint64) bool {
	for {
		if last, err := n.lastIndexOf(ctx, m); err == nil && last >= index {
			return true
		}
		if !sleep.For(ctx, askAgain) {
			return false
		}
	}
}

// lastIndexOf asks a member how far its log reaches. The answer is the member's term and that index, eight bytes each.
func (n *Node) lastIndexOf(ctx context.Context, m Member) (uint64, error) {
	answer, err := n.links.do(ctx, m, &frame{typ: framePeer, prio: High})
	if err != nil {
		return 0, err
	}
	if len(answer) != 16 {
		return 0, fmt.Errorf("%w: peer state of %d bytes", errFrame, len(answer))
	}
	return binary.BigEndian.Uint64(answer[8:]), nil
}
