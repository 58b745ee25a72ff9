package cluster

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/entry"
)

const (
	// MaxCommand is the maximum size of a command in bytes.
	MaxCommand       = maxEntryBytes - 16
	maxEntryBytes    = 256 << 10
	maxEntryCommands = 1024
	// entryHeaderBytes is the size of a log entry without commands, which holds only the format version.
	entryHeaderBytes   = 1
	maxEntriesInFlight = 2       // entries passed to Raft whose outcome is still pending
	maxQueuedBytes     = 4 << 20 // per priority; further proposals block until there is space
	// proposalOverhead is the number of extra bytes that each proposal counts toward maxQueuedBytes. Without it, empty
	// proposals could queue up without limit.
	proposalOverhead = 128
)

// ProposalResult is the outcome of a committed command.
type ProposalResult struct {
	Index uint64 // index of the entry that contains the command
	Value any    // the state machine's result for the command
}

// Propose commits cmd, waits until this node has applied it, and returns the state machine's result. Commands with the
// same priority are appended in call order. See the package comment for the meaning of errors.
func (n *Node) Propose(ctx context.Context, prio Priority, cmd []byte) (ProposalResult, error) {
	encodedSize := entry.LengthPrefixSize(len(cmd)) + len(cmd)
	result, err := n.submitProposal(ctx, &proposal{prio: prio, cmds: [][]byte{cmd}, size: encodedSize})
	if err != nil {
		return ProposalResult{}, err
	}
	return ProposalResult{Index: result.index, Value: result.results[0]}, nil
}

// proposeBarrier commits an entry and returns its index and term. The entry may also contain other callers' commands.
func (n *Node) proposeBarrier(ctx context.Context) (commitResult, error) {
	return n.submitProposal(ctx, &proposal{prio: High})
}

// submitProposal queues a proposal and waits for its result. It fails immediately if this node knows that it is not the
// leader. That check is only a shortcut: nothing but a successful commit proves leadership.
func (n *Node) submitProposal(ctx context.Context, p *proposal) (commitResult, error) {
	switch {
	case n.raft.State() != raft.Leader:
		return commitResult{}, n.notLeaderErr()
	case p.prio >= numPriorities:
		return commitResult{}, fmt.Errorf("propose: unknown priority %d", p.prio)
	case p.size > maxEntryBytes-entryHeaderBytes:
		return commitResult{}, fmt.Errorf("%w: command of %d bytes (allowed: %d)", ErrTooLarge, p.size, MaxCommand)
	}
	p.done = make(chan struct{})
	if err := n.proposer.enqueueWhenSpaceFree(ctx, p); err != nil {
		return commitResult{}, err
	}
	return p.wait(ctx)
}

// commitResult identifies the committed entry that contains a proposal, and holds the results of the proposal's
// commands.
type commitResult struct {
	index, term uint64
	results     []any
}

// proposal is a command or barrier that waits to be committed. Its caller can withdraw it until it is added to an
// entry.
type proposal struct {
	prio   Priority
	cmds   [][]byte // the command; empty for a barrier
	size   int      // encoded size in the entry, in bytes
	state  atomic.Int32
	done   chan struct{} // closed once result and err are set
	result commitResult
	err    error
}

// The states of a proposal or pendingCall. Each starts in stateQueued and changes state exactly once, by
// compare-and-swap. It becomes stateSent when it is passed to Raft or the connection, or stateAbandoned if it is
// canceled before that.
const (
	stateQueued int32 = iota
	stateSent
	stateAbandoned
)

func (p *proposal) sizeInQueue() int64 { return int64(p.size + proposalOverhead) }

func (p *proposal) finish(result commitResult, err error) {
	p.result, p.err = result, err
	close(p.done)
}

func (p *proposal) isFinished() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// wait returns the proposal's result, or an error if ctx ends first. That error wraps ErrUnknown if the proposal may
// still be committed.
func (p *proposal) wait(ctx context.Context) (commitResult, error) {
	select {
	case <-p.done:
		return p.result, p.err
	case <-ctx.Done():
	}
	if p.state.CompareAndSwap(stateQueued, stateAbandoned) {
		return commitResult{}, fmt.Errorf("propose: %w", ctx.Err())
	}
	select {
	case <-p.done: // the result arrived just as ctx ended
		return p.result, p.err
	default:
		return commitResult{}, wrapAsUnknownOutcome(ctx.Err())
	}
}
