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

	"github.com/syscollective/saltpeter/internal/entry"
)

// proposer makes entries of what waits. One goroutine (run) takes from the queues and gives entries to Raft one after
// the other, so that their order is the queues'; another (complete) hands out the outcomes.
type proposer struct {
	node     *Node
	wake     chan struct{}
	landed   chan struct{}
	flight   chan *flight
	capacity [priorities]*semaphore.Weighted
	inFlight atomic.Int32
	returned atomic.Int32 // proposals of the entry that landed last

	committed atomic.Uint64 // entries that were committed and applied

	mu     sync.Mutex // guards what follows
	queues [priorities][]*proposal
	bytes  int // of all queues
	count  int // commands of all queues
	closed bool
}

// flight is an entry that Raft was given.
type flight struct {
	future   raft.ApplyFuture
	items    []*proposal
	proposed time.Time
	size     int
}

func newProposer(n *Node) *proposer {
	p := &proposer{
		node:   n,
		wake:   make(chan struct{}, 1),
		landed: make(chan struct{}, maxFlight),
		flight: make(chan *flight, maxFlight),
	}
	for i := range p.capacity {
		p.capacity[i] = semaphore.NewWeighted(maxQueued)
	}
	return p
}

// put waits for capacity in the queue of its priority and adds the proposal.
func (p *proposer) put(ctx context.Context, item *proposal) error {
	if err := p.capacity[item.prio].Acquire(ctx, item.cost()); err != nil {
		return fmt.Errorf("propose: %w", err)
	}
	return p.enqueue(item)
}

// enqueue adds a proposal for which there is capacity.
func (p *proposer) enqueue(item *proposal) error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		p.capacity[item.prio].Release(item.cost())
		return ErrClosed
	}
	p.queues[item.prio] = append(p.queues[item.prio], item)
	p.bytes += item.size
	p.count += len(item.cmds)
	p.mu.Unlock()
	tryPut(p.wake)
	return nil
}

// tick adds the watchdog's entry without waiting for anything; nil if there is no capacity: then others are on their way.
func (p *proposer) tick() *proposal {
	item := &proposal{prio: High, done: make(chan struct{})}
	if !p.capacity[High].TryAcquire(item.cost()) || p.enqueue(item) != nil {
		return nil
	}
	return item
}

// waiting reports whether anything waits to be committed.
func (p *proposer) waiting() bool { return p.inFlight.Load() > 0 || p.waits() }

// run feeds Raft until ctx ends; then what still waits is refused, for good.
func (p *proposer) run(ctx context.Context) {
	defer close(p.flight)
	defer p.close()
	var timer <-chan time.Time
	overdue := false // what waits has waited for the linger time
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-p.landed:
		case <-timer:
			timer, overdue = nil, true
		}
		// send can block in Raft, and select doesn't prefer ctx.Done, so ctx may have ended by now.
		for ctx.Err() == nil && p.ready(overdue) {
			p.send()
			timer, overdue = nil, false
		}
		if timer == nil && !overdue && p.waits() {
			timer = time.After(p.patience())
		}
	}
}

// ready says whether an entry is to be sent now: when it is full or overdue, unless maxFlight are in flight. With none in flight
// also once as many proposals wait as the last entry answered, since callers that propose one command after the other come back
// together.
func (p *proposer) ready(overdue bool) bool {
	if !p.waits() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	full := p.count >= maxBatch || p.bytes >= maxEntry
	switch n := p.inFlight.Load(); {
	case n == 0:
		return overdue || full || p.itemsLocked() >= int(p.returned.Load())
	case n < maxFlight:
		return overdue || full
	default:
		return false
	}
}

// patience is how long an entry waits to fill. With another one in flight it is about the time of a sync, since a second entry
// for few commands makes everybody slower; else only what the callers that were just answered need to propose again.
func (p *proposer) patience() time.Duration {
	if p.inFlight.Load() == 0 {
		return p.node.cfg.Timings.Linger / 5
	}
	return p.node.cfg.Timings.Linger
}

func (p *proposer) itemsLocked() int {
	n := 0
	for _, q := range p.queues {
		n += len(q)
	}
	return n
}

// waits says whether a queue holds anything.
func (p *proposer) waits() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.itemsLocked() > 0
}

// send makes one entry and gives it to Raft.
func (p *proposer) send() {
	items, size := p.take()
	if len(items) == 0 {
		return
	}
	data := entry.Append(make([]byte, 0, size), nil)
	for _, item := range items {
		for _, cmd := range item.cmds {
			data = entry.Append(data, cmd)
		}
	}
	f := &flight{items: items, proposed: time.Now(), size: len(data)}
	p.inFlight.Add(1)
	if err := p.node.failure(); err != nil {
		f.future = refused{err}
	} else {
		f.future = p.node.raft.Apply(data, 0)
	}
	p.flight <- f // never blocks: it holds as many as may be in flight
}

// take removes the next entry's proposals from the queues, the most urgent first, each queue in order. Where the next one
// of a queue does not fit, the entry is closed, so that a large urgent one is not overtaken for ever by small ones.
// size is that of the entry.
func (p *proposer) take() (items []*proposal, size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	size, count := 1, 0
	for prio := range p.queues {
		seen := 0
		for _, item := range p.queues[prio] {
			if count > 0 && (size+item.size > maxEntry || count+len(item.cmds) > maxBatch) {
				p.dropLocked(prio, seen)
				return items, size
			}
			seen++
			if !item.state.CompareAndSwap(waiting, taken) {
				continue
			}
			items = append(items, item)
			size += item.size
			count += len(item.cmds)
		}
		p.dropLocked(prio, seen)
	}
	return items, size
}

// dropLocked forgets the first n proposals of a queue.
func (p *proposer) dropLocked(prio, n int) {
	var cost int64
	for _, item := range p.queues[prio][:n] {
		p.bytes -= item.size
		p.count -= len(item.cmds)
		cost += item.cost()
	}
	p.queues[prio] = slices.Delete(p.queues[prio], 0, n)
	if cost > 0 {
		p.capacity[prio].Release(cost)
	}
}

// close refuses what waits and whatever comes later.
func (p *proposer) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	for items, _ := p.take(); len(items) > 0; items, _ = p.take() {
		for _, item := range items {
			item.finish(outcome{}, ErrClosed)
		}
	}
}

// complete hands out outcomes in the order of the entries. It ends when run has ended and Raft has answered.
func (p *proposer) complete() {
	for f := range p.flight {
		out, err := p.outcome(f)
		at := 0
		for _, item := range f.items {
			mine := out
			if err == nil {
				mine.results = out.results[at : at+len(item.cmds)]
				at += len(item.cmds)
			}
			item.finish(mine, err)
		}
		p.node.metrics.entry(f, err)
		p.returned.Store(int32(len(f.items)))
		p.inFlight.Add(-1)
		tryPut(p.landed)
	}
}

// outcome waits for Raft and says what became of the entry, by the rules of the package comment.
func (p *proposer) outcome(f *flight) (outcome, error) {
	switch err := f.future.Error(); {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return outcome{}, p.node.notLeader()
	case errors.Is(err, ErrClosed), errors.Is(err, raft.ErrEnqueueTimeout):
		return outcome{}, err
	default:
		return outcome{}, unknown(err)
	}
	if err := p.node.failure(); err != nil { // nothing is acknowledged by a node that has failed
		return outcome{}, unknown(err)
	}
	response, ok := f.future.Response().(applied)
	if !ok {
		return outcome{}, unknown(fmt.Errorf("unexpected response %T", f.future.Response()))
	}
	if response.err != nil {
		return outcome{}, unknown(response.err)
	}
	p.committed.Add(1)
	p.node.contact.note(f.proposed)
	return outcome{index: f.future.Index(), term: response.term, results: response.results}, nil
}

// refused is the future of an entry that Raft was never given.
type refused struct{ cause error }

func (r refused) Error() error  { return fmt.Errorf("%w: %w", ErrClosed, r.cause) }
func (r refused) Index() uint64 { return 0 }
func (r refused) Response() any { return nil }
