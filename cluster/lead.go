package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Some work runs only on the leader: handling calls, updating the membership, and the application's Config.Lead. This
// file starts and stops that work. A newly elected node first commits a barrier, which is an empty log entry. The
// commit proves that the node really is the leader, and that it has applied all entries of earlier leaders.

// activeLeaderTerm is one period in which this node serves as the leader. It starts once the newly elected node has
// committed its first entry.
type activeLeaderTerm struct {
	ctx  context.Context // canceled when the leadership ends
	term uint64
}

// leadershipLoop starts and stops the leader's work as this node gains and loses leadership, until ctx ends.
func (n *Node) leadershipLoop(ctx context.Context) error {
	var leaderWork sync.WaitGroup
	cancelWork := func() {}
	stopWork := func() {
		cancelWork()
		leaderWork.Wait()
	}
	defer stopWork()

	for {
		var isLeader bool
		select {
		case <-ctx.Done():
			return nil
		case isLeader = <-n.raft.LeaderCh():
		}

		// Stop the previous term's work even if this node is the leader. LeaderCh keeps only the latest signal, so the
		// node may have lost and regained leadership since the previous one.
		stopWork()
		if !isLeader {
			n.log.Info("leadership lost")
			continue
		}
		leadCtx, cancel := context.WithCancel(ctx)
		cancelWork = cancel
		leaderWork.Go(func() { n.runLeaderTerm(leadCtx) })
	}
}

// runLeaderTerm commits an empty entry to prove this node's leadership, and then runs the leader's work until ctx ends.
// If the work stops early, it hands leadership to another node.
func (n *Node) runLeaderTerm(ctx context.Context) {
	start := time.Now()
	barrier, err := n.proposeBarrier(ctx)
	if err == nil {
		n.log.Info("leadership gained", "term", barrier.term, "index", barrier.index, "dur", time.Since(start))
		err = n.serveAsLeader(ctx, barrier.term)
	}

	// There is nothing to hand over if the leadership has already ended. Raft reports that to leadershipLoop.
	if err == nil || ctx.Err() != nil || n.raft.State() != raft.Leader {
		return
	}
	n.transferLeadershipOrFail(ctx, err)
}

// serveAsLeader does the leader's work for one term. It starts accepting requests for Config.Handler, keeps the Raft
// membership up to date, and calls Config.Lead. It returns nil only if ctx has ended.
func (n *Node) serveAsLeader(ctx context.Context, term uint64) error {
	// Setting n.leading lets requests reach Config.Handler.
	n.leading.Store(&activeLeaderTerm{ctx: ctx, term: term})
	n.metrics.leading.Set(1)
	defer n.metrics.leading.Set(0)
	defer n.leading.Store(nil)
	n.leaderChange.notify() // wake the requests that wait for a leader

	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	group.Go(func() { n.reconcileMembersLoop(ctx) })

	if n.cfg.Lead == nil {
		<-ctx.Done()
		return nil
	}
	err := n.cfg.Lead(ctx, term)
	if ctx.Err() != nil {
		return nil
	}
	if err == nil {
		err = errors.New("stopped unexpectedly")
	}
	return fmt.Errorf("leader tasks: %w", err)
}

// transferLeadershipOrFail transfers leadership after the leader's work has stopped unexpectedly. If the transfer does
// not succeed, the node is marked as failed, because a leader that does no work is worse than no leader.
func (n *Node) transferLeadershipOrFail(ctx context.Context, cause error) {
	n.log.Error("leader tasks stopped, transferring leadership", "err", cause)
	err := n.TransferLeadership(ctx)
	steppedDown := err == nil || errors.Is(err, ErrNotLeader)
	if !steppedDown && ctx.Err() == nil {
		n.stopWithError(fmt.Errorf("%w; transfer leadership: %w", cause, err))
	}
}

// watchLeader reacts to leader changes until ctx ends. It records the election, closes the links to all nodes except
// the new leader, and wakes the callers that wait for a leader.
func (n *Node) watchLeader(ctx context.Context) {
	observations := make(chan raft.Observation, 16)
	const blockWhenFull = false
	observer := raft.NewObserver(observations, blockWhenFull, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	n.raft.RegisterObserver(observer)
	defer n.raft.DeregisterObserver(observer)

	lastLeader := ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-observations:
			// Observations may be dropped, so read the current leader from Raft below.
		}

		addr, id := n.raft.LeaderWithID()
		if id != "" {
			n.elections.record(n.raft.CurrentTerm())
		}
		if id != "" && string(id) != lastLeader {
			lastLeader = string(id)
			n.links.drainAllLinksExcept(lastLeader)
			n.log.Info("leader is known", "leader", lastLeader, "addr", string(addr), "term", n.raft.CurrentTerm())
		}
		n.leaderChange.notify()
	}
}
