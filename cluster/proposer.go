package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/syscollective/saltpeter/internal/storage/entry"
)

// Each log entry costs two disk syncs, whatever its size, so the leader combines many proposals into one entry.
// Proposals wait in one queue per priority. The run goroutine lingers briefly to collect a batch, and passes it to Raft
// as one entry. That entry is in flight until the deliverResults goroutine has returned its results to the callers.
// Only one goroutine submits entries, so the proposals of each priority commit in order.

// proposer combines queued proposals into log entries, passes the entries to Raft, and returns the results to the
// callers.
type proposer struct {
	node          *Node
	wake          chan struct{}                      // tells run that a proposal was queued
	entryDone     chan struct{}                      // tells run that an entry is no longer in flight
	submitted     chan *inFlightLogEntry             // passes entries from run to deliverResults
	capacity      [numPriorities]*semaphore.Weighted // free space in each queue, in bytes
	inFlight      atomic.Int32                       // number of entries in flight
	lastBatchSize atomic.Int32                       // number of proposals in the last completed entry

	committed atomic.Uint64 // number of entries that were committed and applied

	mu       sync.Mutex // guards the fields below
	queues   [numPriorities][]*proposal
	bytes    int // total size of the queued proposals
	commands int // total number of queued commands
	bulk     bulkWindow
	closed   bool
}

// inFlightLogEntry is an entry that was passed to Raft and whose result has not been delivered yet.
type inFlightLogEntry struct {
	future     raft.ApplyFuture
	items      []*proposal
	proposedAt time.Time
	size       int
	// bulkBytes is the size of the entry's proposals with Low priority. bulkInFlight adds those that were ahead of it.
	bulkBytes, bulkInFlight int
}

func newProposer(n *Node) *proposer {
	p := &proposer{
		node:      n,
		wake:      make(chan struct{}, 1),
		entryDone: make(chan struct{}, maxEntriesInFlight),
		submitted: make(chan *inFlightLogEntry, maxEntriesInFlight),
	}
	for i := range p.capacity {
		p.capacity[i] = semaphore.NewWeighted(maxQueuedBytes)
	}
	return p
}

// enqueueWhenSpaceFree waits until the queue for the proposal's priority has space, and then enqueues the proposal.
func (p *proposer) enqueueWhenSpaceFree(ctx context.Context, item *proposal) error {
	if err := p.capacity[item.prio].Acquire(ctx, item.sizeInQueue()); err != nil {
		return fmt.Errorf("propose: %w", err)
	}
	return p.enqueue(item)
}

// enqueue appends a proposal to the queue for its priority. The caller must already have reserved the proposal's space
// in p.capacity.
func (p *proposer) enqueue(item *proposal) error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		p.capacity[item.prio].Release(item.sizeInQueue())
		return ErrClosed
	}
	p.queues[item.prio] = append(p.queues[item.prio], item)
	p.bytes += item.size
	p.commands += len(item.cmds)
	p.mu.Unlock()
	trySend(p.wake)
	return nil
}

// tryAddEmptyProposal queues an empty proposal without blocking, so that the watchdog can test whether commits still
// work. It returns nil if the queue is full or the proposer is closed.
func (p *proposer) tryAddEmptyProposal() *proposal {
	item := &proposal{prio: High, done: make(chan struct{})}
	if !p.capacity[High].TryAcquire(item.sizeInQueue()) {
		return nil // the proposals that fill the queue serve as the test
	}
	if err := p.enqueue(item); err != nil {
		return nil
	}
	return item
}

// hasUncommitted reports whether any proposal is still queued or waiting for Raft.
func (p *proposer) hasUncommitted() bool { return p.inFlight.Load() > 0 || p.hasQueuedProposals() }

// run passes entries to Raft until ctx ends. It then rejects all queued and future proposals.
func (p *proposer) run(ctx context.Context) {
	defer close(p.submitted)
	defer p.close()
	var lingerTimer <-chan time.Time
	overdue := false // whether the queued proposals have waited for the linger time
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-p.entryDone:
		case <-lingerTimer:
			lingerTimer, overdue = nil, true
		}

		// Check ctx again, because submitBatchToRaft can block and the select above doesn't prefer ctx.Done.
		for ctx.Err() == nil && p.shouldSubmitBatch(overdue) {
			batch := p.dequeueBatch()
			if len(batch.items) == 0 {
				break // the proposals were withdrawn, or must wait for the bulk window
			}
			p.submitBatchToRaft(batch)
			lingerTimer, overdue = nil, false
		}

		// Give the remaining proposals a short time to grow into a larger batch.
		if lingerTimer == nil && !overdue && p.hasQueuedProposals() {
			lingerTimer = time.After(p.batchLingerTime())
		}
	}
}

// shouldSubmitBatch reports whether to pass the queued proposals to Raft now, instead of waiting for more. The overdue
// argument is true if the proposals have already waited long enough (see batchLingerTime).
func (p *proposer) shouldSubmitBatch(overdue bool) bool {
	if !p.hasQueuedProposals() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	inFlight := p.inFlight.Load()
	if inFlight >= maxEntriesInFlight {
		return false
	}
	full := p.commands >= maxEntryCommands || p.bytes >= maxEntryBytes
	if overdue || full {
		return true
	}
	// If the batch is as large as the previous one, all active callers have probably proposed. With nothing in flight,
	// there is then no reason to wait.
	return inFlight == 0 && p.queueLenLocked() >= int(p.lastBatchSize.Load())
}

// batchLingerTime returns how long to collect proposals before submitting them as one log entry.
func (p *proposer) batchLingerTime() time.Duration {
	if p.inFlight.Load() == 0 {
		// Wait just long enough for recent callers to send their next proposals.
		return p.node.cfg.Timings.Linger / 5
	}
	// While an entry is being committed, a second small one would slow down all callers. Wait about one disk sync.
	return p.node.cfg.Timings.Linger
}

func (p *proposer) queueLenLocked() int {
	n := 0
	for _, q := range p.queues {
		n += len(q)
	}
	return n
}

// hasQueuedProposals reports whether any proposal is queued.
func (p *proposer) hasQueuedProposals() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queueLenLocked() > 0
}

// submitBatchToRaft builds one entry from the batch's proposals and passes it to Raft.
func (p *proposer) submitBatchToRaft(batch *inFlightLogEntry) {
	data := entry.AppendCommand(make([]byte, 0, batch.size), nil) // a nil command writes only the entry's header
	for _, item := range batch.items {
		for _, cmd := range item.cmds {
			data = entry.AppendCommand(data, cmd)
		}
	}

	p.inFlight.Add(1)
	if err := p.node.fatalError(); err != nil {
		batch.future = rejectedFuture{err}
	} else {
		const noTimeout = 0
		batch.future = p.node.raft.Apply(data, noTimeout)
	}
	p.submitted <- batch // never blocks, because the channel's capacity is maxEntriesInFlight
}

// dequeueBatch removes as many proposals from the queues as fit in one log entry, highest priority first.
func (p *proposer) dequeueBatch() *inFlightLogEntry {
	p.mu.Lock()
	defer p.mu.Unlock()
	batch := &inFlightLogEntry{proposedAt: time.Now(), size: entryHeaderBytes}
	commands := 0
	for prio := range p.queues {
		dequeued := 0
		for _, item := range p.queues[prio] {
			// Stop at the first proposal that does not fit. Otherwise small proposals could starve a large one of
			// higher priority. An entry without commands takes the next proposal, whatever its size.
			fits := batch.size+item.size <= maxEntryBytes && commands+len(item.cmds) <= maxEntryCommands
			isBulk := item.prio == Low && !p.closed
			if (commands > 0 && !fits) || (isBulk && !p.bulk.admits(item.size)) {
				p.removeFirstLocked(prio, dequeued)
				return batch
			}

			dequeued++
			if !item.state.CompareAndSwap(stateQueued, stateSent) {
				continue // the caller has withdrawn the proposal
			}
			batch.items = append(batch.items, item)
			batch.size += item.size
			commands += len(item.cmds)
			if isBulk {
				p.bulk.inFlight += item.size
				batch.bulkBytes += item.size
				batch.bulkInFlight = p.bulk.inFlight
			}
		}
		p.removeFirstLocked(prio, dequeued)
	}
	return batch
}

// removeFirstLocked removes the first n proposals from the queue for prio, and frees their space.
func (p *proposer) removeFirstLocked(prio, n int) {
	var freedBytes int64
	for _, item := range p.queues[prio][:n] {
		p.bytes -= item.size
		p.commands -= len(item.cmds)
		freedBytes += item.sizeInQueue()
	}
	p.queues[prio] = slices.Delete(p.queues[prio], 0, n)
	if freedBytes > 0 {
		p.capacity[prio].Release(freedBytes)
	}
}

// close rejects all queued and future proposals with ErrClosed.
func (p *proposer) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	for p.hasQueuedProposals() {
		for _, item := range p.dequeueBatch().items {
			item.finish(commitResult{}, ErrClosed)
		}
	}
}

// deliverResults sends each proposal's result to its caller. It waits for the submitted log entries in order, and one
// entry may hold several proposals. It returns once proposer.run has exited and all entries are handled.
func (p *proposer) deliverResults() {
	for batch := range p.submitted {
		result, err := p.awaitEntry(batch)

		// The entry has one result per command. Give each proposal its part.
		offset := 0
		for _, item := range batch.items {
			itemResult := result
			if err == nil {
				itemResult.results = result.results[offset : offset+len(item.cmds)]
				offset += len(item.cmds)
			}
			item.finish(itemResult, err)
		}

		p.mu.Lock()
		p.bulk.release(batch, p.node.store.medianWriteTime)
		p.mu.Unlock()
		p.node.metrics.observeProposedEntry(batch, err)
		p.lastBatchSize.Store(int32(len(batch.items)))
		p.inFlight.Add(-1)
		trySend(p.entryDone)
	}
}

// awaitEntry waits until a log entry is committed and applied, and returns its result. If the error wraps ErrUnknown,
// the entry may be committed nevertheless. Any other error means that it never reached the log.
func (p *proposer) awaitEntry(batch *inFlightLogEntry) (commitResult, error) {
	if err := batch.future.Error(); err != nil {
		switch {
		case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
			return commitResult{}, p.node.notLeaderErr()
		case errors.Is(err, ErrClosed), errors.Is(err, raft.ErrEnqueueTimeout):
			return commitResult{}, err
		default:
			return commitResult{}, wrapAsUnknownOutcome(err)
		}
	}

	if err := p.node.fatalError(); err != nil { // a failed node must not acknowledge anything
		return commitResult{}, wrapAsUnknownOutcome(err)
	}
	response, ok := batch.future.Response().(applyResult)
	if !ok {
		return commitResult{}, wrapAsUnknownOutcome(fmt.Errorf("unexpected response %T", batch.future.Response()))
	}
	if response.err != nil {
		return commitResult{}, wrapAsUnknownOutcome(response.err)
	}

	p.committed.Add(1)
	// The commit proves that a majority still followed this leader when it proposed the entry.
	p.node.contact.record(batch.proposedAt)
	return commitResult{index: batch.future.Index(), term: response.term, results: response.results}, nil
}

// rejectedFuture is a raft.ApplyFuture that always fails. It stands in for Raft's answer once the node has failed and
// no longer passes entries to Raft.
type rejectedFuture struct{ cause error }

func (f rejectedFuture) Error() error  { return fmt.Errorf("%w: %w", ErrClosed, f.cause) }
func (f rejectedFuture) Index() uint64 { return 0 }
func (f rejectedFuture) Response() any { return nil }
