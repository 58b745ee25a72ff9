package summary

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// Readers must leave the scheduler an idle core. So searches and previews share half of the cores (searchLimiter), and
// the other reads take turns (readLimiter).

const (
	// maxConcurrentSearches is the number of output searches that a node runs at the same time.
	maxConcurrentSearches = 4
	// searchAdmitTimeout is how long a new search waits if the node is busy with other searches. Then it fails.
	searchAdmitTimeout = 2 * time.Second
	// maxWaitingReads limits the reads that wait for Salt, and separately those that wait for other nodes.
	maxWaitingReads = 4
	// longReadTime is how long a read takes before it lets others pass.
	longReadTime = 100 * time.Millisecond
)

// newCoreSlots returns a semaphore with one slot for every two cores.
func newCoreSlots() chan struct{} { return make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)) }

// takeSlot fails if ctx ends first.
func takeSlot(ctx context.Context, slots chan struct{}) error {
	select {
	case slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return model.Errorf(model.CodeTooMany, "this node is busy with other readers").WithHint(busyHint)
		}
		return ctx.Err()
	}
}

const busyHint = "try again, or ask another node"

// readLimiter has separate slots for long reads, so that one of those delays no short ones. The reads that wait for
// Salt or for other nodes have their own too.
type readLimiter struct{ short, long, salt, nodes chan struct{} }

func newReadLimiter() readLimiter {
	return readLimiter{
		short: newCoreSlots(), long: newCoreSlots(),
		salt: make(chan struct{}, maxWaitingReads), nodes: make(chan struct{}, maxWaitingReads),
	}
}

// readerTurn is the place of one request in a readLimiter. Only that request's goroutine may use it.
type readerTurn struct {
	limiter readLimiter
	leave   func() // frees the request's slot; may be called again
}

type turnKey struct{}

// LimitRead waits for a reader's turn, and then calls read.
func (s *Service) LimitRead(ctx context.Context, read func(context.Context) error) error {
	limiter := s.readLimiter
	if err := takeSlot(ctx, limiter.short); err != nil {
		return err
	}
	computing, end := context.WithCancel(context.Background())
	leaveShort := sync.OnceFunc(func() { <-limiter.short })
	timer := time.AfterFunc(longReadTime, func() {
		if takeSlot(computing, limiter.long) == nil {
			leaveShort()
			<-computing.Done()
			<-limiter.long
		}
	})
	turn := &readerTurn{limiter, func() {
		timer.Stop()
		end()
		leaveShort()
	}}
	defer func() { turn.leave() }()
	return read(context.WithValue(ctx, turnKey{}, turn))
}

// EndTurn ends the turn of ctx early, if it has one.
func EndTurn(ctx context.Context) {
	if turn, ok := ctx.Value(turnKey{}).(*readerTurn); ok {
		turn.leave()
	}
}

// AwaitSaltTurn exchanges the turn of ctx, if it has one, for a turn to ask Salt. Runs need the same masters.
func AwaitSaltTurn(ctx context.Context) error {
	return exchangeTurn(ctx, func(l readLimiter) chan struct{} { return l.salt })
}

// AwaitNodesTurn is like [AwaitSaltTurn], for asking the other nodes.
func AwaitNodesTurn(ctx context.Context) error {
	return exchangeTurn(ctx, func(l readLimiter) chan struct{} { return l.nodes })
}

func exchangeTurn(ctx context.Context, choose func(readLimiter) chan struct{}) error {
	turn, ok := ctx.Value(turnKey{}).(*readerTurn)
	if !ok {
		return nil
	}
	turn.leave()
	slots := choose(turn.limiter)
	err := takeSlot(ctx, slots)
	if err == nil {
		turn.leave = sync.OnceFunc(func() { <-slots })
	}
	return err
}

// InSearchSlot calls work while the searches wait for it. The caller must limit how many do that at once.
func (s *Service) InSearchSlot(ctx context.Context, work func()) error {
	if err := takeSlot(ctx, s.searchLimiter.workers); err != nil {
		return err
	}
	defer func() { <-s.searchLimiter.workers }()
	work()
	return nil
}

// LimitSearch calls search as one of the node's searches. Meanwhile, pattern takes turns with the others, and it stops
// matching when ctx ends.
func (s *Summarizer) LimitSearch(ctx context.Context, pattern *grep.Pattern, search func() error) error {
	limiter := s.service.searchLimiter
	if err := limiter.acquire(ctx); err != nil {
		return err
	}
	defer limiter.release()
	if pattern != nil {
		pattern.ShouldContinue = func() bool {
			limiter.letOtherSearchesRun()
			return ctx.Err() == nil
		}
		defer func() { pattern.ShouldContinue = nil }()
	}
	return cmp.Or(search(), ctx.Err())
}

// searchLimiter admits at most maxConcurrentSearches at a time. An admitted search must also hold a worker slot while
// it works, so searches may have to take turns.
type searchLimiter struct{ admitted, workers chan struct{} }

func newSearchLimiter() searchLimiter {
	return searchLimiter{admitted: make(chan struct{}, maxConcurrentSearches), workers: newCoreSlots()}
}

// acquire blocks until the search is admitted and holds a worker slot. If it returns nil, the caller must call release.
func (l searchLimiter) acquire(ctx context.Context) error {
	EndTurn(ctx)
	select {
	case l.admitted <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(searchAdmitTimeout):
		return model.Errorf(model.CodeTooMany,
			"this node is busy with %d other searches", maxConcurrentSearches).WithHint(busyHint)
	}
	err := takeSlot(ctx, l.workers)
	if err != nil {
		<-l.admitted
	}
	return err
}

// release ends a search that acquire has admitted.
func (l searchLimiter) release() {
	<-l.workers
	<-l.admitted
}

// yieldWorkerSlotWhile gives up the caller's worker slot while f runs, so that other searches can work.
func (l searchLimiter) yieldWorkerSlotWhile(f func()) {
	<-l.workers
	defer func() { l.workers <- struct{}{} }()
	f()
}

// letOtherSearchesRun hands the caller's worker slot to a waiting search, if any, and blocks until it has a slot again.
func (l searchLimiter) letOtherSearchesRun() {
	l.yieldWorkerSlotWhile(func() {})
}
