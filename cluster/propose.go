package cluster

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/entry"
)

const (
	// MaxCommand is the largest command, in bytes.
	MaxCommand = maxEntry - 16
	maxEntry   = 256 << 10 // bytes of one entry
	maxBatch   = 1024      // commands of one entry
	maxFlight  = 2         // entries between Apply and their outcome
	maxQueued  = 4 << 20   // bytes waiting, per priority; who comes then waits for capacity
	// itemCost is what a waiting proposal counts beside its bytes, so that empty ones are bounded as well.
	itemCost = 128
)

// Result is the outcome of a committed command.
type Result struct {
	Index uint64 // of the entry that holds it
	Value any    // what the state machine returned for it
}

// Propose has one command committed and applied here, and returns what the state machine made of it. Commands of one
// priority are appended in the order of their calls. See the package comment for what errors mean.
func (n *Node) Propose(ctx context.Context, prio Priority, cmd []byte) (Result, error) {
	out, err := n.submit(ctx, &proposal{prio: prio, cmds: [][]byte{cmd}, size: len(cmd) + entry.Overhead(len(cmd))})
	if err != nil {
		return Result{}, err
	}
	return Result{Index: out.index, Value: out.results[0]}, nil
}

// proposeBarrier commits an entry, with or without others' commands, and returns its index and term.
func (n *Node) proposeBarrier(ctx context.Context) (outcome, error) {
	return n.submit(ctx, &proposal{prio: High})
}

// submit queues a proposal and waits for its outcome, if this node believes that it leads. Only the commit proves that it does.
func (n *Node) submit(ctx context.Context, p *proposal) (outcome, error) {
	switch {
	case n.raft.State() != raft.Leader:
		return outcome{}, n.notLeader()
	case p.prio >= priorities:
		return outcome{}, fmt.Errorf("propose: unknown priority %d", p.prio)
	case p.size > maxEntry-1:
		return outcome{}, fmt.Errorf("%w: command of %d bytes (allowed: %d)", ErrTooLarge, p.size, MaxCommand)
	}
	p.done = make(chan struct{})
	if err := n.proposer.put(ctx, p); err != nil {
		return outcome{}, err
	}
	return p.wait(ctx)
}

// outcome is where a proposal ended up.
type outcome struct {
	index, term uint64
	results     []any
}

// proposal is a command or a barrier that waits for its entry. The caller may abandon it until it is taken into one.
type proposal struct {
	prio  Priority
	cmds  [][]byte // the command; empty for a barrier
	size  int      // bytes in the entry
	state atomic.Int32
	done  chan struct{} // closed once out and err are set
	out   outcome
	err   error
}

const (
	waiting int32 = iota
	taken
	abandoned
)

func (p *proposal) cost() int64 { return int64(p.size + itemCost) }

func (p *proposal) finish(out outcome, err error) {
	p.out, p.err = out, err
	close(p.done)
}

func (p *proposal) finished() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// wait returns the outcome. If ctx ends first, the error says whether the commands can still be appended.
func (p *proposal) wait(ctx context.Context) (outcome, error) {
	select {
	case <-p.done:
		return p.out, p.err
	case <-ctx.Done():
	}
	if p.state.CompareAndSwap(waiting, abandoned) {
		return outcome{}, fmt.Errorf("propose: %w", ctx.Err())
	}
	select {
	case <-p.done: // both were ready
		return p.out, p.err
	default:
		return outcome{}, unknown(ctx.Err())
	}
}
