package cluster

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/storage/entry"
)

// A proposal is one caller's request to commit something to the Raft log. It holds either a command, or nothing at all.
// An empty proposal is a barrier: once it is applied, so are all earlier entries. Proposals wait in a queue until the
// proposer combines several of them into one log entry (see proposer.go).

const (
	// MaxCommand is the maximum size of a command in bytes. It leaves room for the entry's header and the command's
	// length prefix.
	MaxCommand = maxEntryBytes - 16
	// maxEntryBytes and maxEntryCommands limit how much the proposer combines into one log entry.
	maxEntryBytes    = 256 << 10
	maxEntryCommands = 1024
	// entryHeaderBytes is the size of a log entry without commands, which holds only the format version.
	entryHeaderBytes = 1
	// maxEntriesInFlight limits how many log entries the leader may have passed to Raft without knowing their outcome.
	maxEntriesInFlight = 2
	// maxQueuedBytes limits the size of the queued proposals of each priority. Further proposals wait for space.
	maxQueuedBytes = 4 << 20
	// proposalOverhead is added to the size of each queued proposal, in bytes. Without it, empty proposals could queue
	// up without limit.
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

// proposeBarrier commits an empty proposal, and waits until this node has applied it. Success proves that this node is
// the leader. The proposal may share a log entry with other callers' commands.
func (n *Node) proposeBarrier(ctx context.Context) (commitResult, error) {
	return n.submitProposal(ctx, &proposal{prio: High})
}

// submitProposal queues a proposal and waits until it is committed and applied.
func (n *Node) submitProposal(ctx context.Context, p *proposal) (commitResult, error) {
	switch {
	// This check is only a shortcut. Nothing but a successful commit proves leadership.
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
	if onQueued, ok := ctx.Value(queuedCallbackKey{}).(func()); ok {
		onQueued()
	}
	return p.wait(ctx)
}

type queuedCallbackKey struct{}

// WithQueuedCallback returns a context with which Propose calls onQueued before it waits for the commit. A command of
// the same priority that is proposed from then on follows this one in the log.
func WithQueuedCallback(ctx context.Context, onQueued func()) context.Context {
	return context.WithValue(ctx, queuedCallbackKey{}, onQueued)
}

// commitResult is the outcome of a committed proposal: the position of its log entry, and the state machine's results.
type commitResult struct {
	index, term uint64
	results     []any
}

// proposal is one caller's request to commit a command, or an empty entry (a barrier). The caller can withdraw it as
// long as it is still queued.
type proposal struct {
	prio   Priority
	cmds   [][]byte      // one command, or none for a barrier
	size   int           // encoded size in the entry, in bytes
	state  atomic.Int32  // stateQueued, stateSent or stateAbandoned
	done   chan struct{} // closed once result and err are set
	result commitResult
	err    error
}

// The states of a proposal or pendingCall. The state changes only once, by compare-and-swap.
const (
	// stateQueued means that a proposal or call is waiting to be sent, and can still be withdrawn.
	stateQueued int32 = iota
	// stateSent means that a proposal or call has been sent, and can no longer be withdrawn.
	stateSent
	// stateAbandoned means that a proposal or call was canceled before it was sent.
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

	// Withdraw the proposal if it is still queued.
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
