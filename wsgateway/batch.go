package wsgateway

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// reporters is how many Report calls are in flight at most: one commits while the next is gathered.
const reporters = 2

// A target's share of one call, so that a chatty one leaves room for others.
const (
	targetUpdates = 64
	targetBytes   = wire.MaxOutput + 4<<10
)

// Pauses after a Report that failed: a new leader is there after one or two seconds, and two callers that ask it every
// 200 ms are no load.
const (
	pauseMin = 10 * time.Millisecond
	pauseMax = 200 * time.Millisecond
)

var errAnswers = errors.New("answers don't fit the reports")

// batcher gathers the updates of all sessions into Report calls. A target is in its queue, or in one call, or nowhere.
type batcher struct {
	leader  Leader
	lim     Limits
	log     *slog.Logger
	stats   *metrics
	release func(int64) // budget

	updates, bytes           atomic.Int64 // of updates that wait or fly
	readyUpdates, readyBytes atomic.Int64 // of those that the next call could take

	gathering chan struct{} // 1 deep: one reporter gathers at a time
	wake      chan struct{} // 1 deep: the queue is not empty
	brim      chan struct{} // 1 deep: a call is full, don't linger

	mu    sync.Mutex // guards queue
	queue list.List  // of *targetSession
}

func newBatcher(leader Leader, lim Limits, log *slog.Logger, stats *metrics, release func(int64)) *batcher {
	return &batcher{
		leader: leader, lim: lim, log: log, stats: stats, release: release,
		gathering: make(chan struct{}, 1), wake: make(chan struct{}, 1), brim: make(chan struct{}, 1),
	}
}

// add puts a target that has updates at the queue's end. Called with the session's mu held; queued was false.
func (b *batcher) add(l *targetSession) {
	l.queued = true
	b.mu.Lock()
	b.queue.PushBack(l)
	b.mu.Unlock()
	sleep.Wake(b.wake)
}

// came notes an update that was taken.
func (b *batcher) came(weight int64) {
	b.updates.Add(1)
	b.bytes.Add(weight)
}

// settled notes updates that are done with.
func (b *batcher) settled(updates int, weight int64) {
	b.updates.Add(int64(-updates))
	b.bytes.Add(-weight)
	b.release(weight)
}

// ready notes updates that entered or left the queue with their target.
func (b *batcher) ready(updates int, weight int64) {
	w, by := b.readyUpdates.Add(int64(updates)), b.readyBytes.Add(weight)
	if w >= int64(b.lim.BatchUpdates) || by >= b.lim.BatchBytes {
		sleep.Wake(b.brim)
	}
}

func (b *batcher) pop() *targetSession {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.queue.Len() == 0 {
		return nil
	}
	l, _ := b.queue.Remove(b.queue.Front()).(*targetSession)
	return l
}

// putBack puts a popped target in front again.
func (b *batcher) putBack(l *targetSession) {
	b.mu.Lock()
	b.queue.PushFront(l)
	b.mu.Unlock()
	sleep.Wake(b.wake)
}

// call is what one Report carries.
type call struct {
	targets []*targetSession
	reports []saltpeter.Report
	updates int
	bytes   int64
}

// run is one reporter.
func (b *batcher) run(ctx context.Context) {
	pause := pauseMin
	for {
		c, ok := b.gather(ctx)
		if !ok {
			return
		}
		if err := b.report(ctx, c); err == nil {
			pause = pauseMin
			continue
		} else if ctx.Err() == nil {
			b.log.Debug("report not taken", "updates", c.updates, "err", err)
		}
		if !sleep.For(ctx, pause/2+rand.N(pause/2)) {
			return
		}
		pause = min(2*pause, pauseMax)
	}
}

// gather waits for updates, lingers for more, and takes what fits one call.
func (b *batcher) gather(ctx context.Context) (*call, bool) {
	select {
	case b.gathering <- struct{}{}:
	case <-ctx.Done():
		return nil, false
	}
	defer func() { <-b.gathering }()
	for {
		select {
		case <-b.wake:
		case <-ctx.Done():
			return nil, false
		}
		if !b.linger(ctx) {
			return nil, false
		}
		if c := b.take(); len(c.reports) > 0 {
			return c, true
		}
	}
}

// linger gives others time to join, unless there is enough for a whole call.
func (b *batcher) linger(ctx context.Context) bool {
	select {
	case <-b.brim: // of a call that has gone
	default:
	}
	if b.readyUpdates.Load() >= int64(b.lim.BatchUpdates) || b.readyBytes.Load() >= b.lim.BatchBytes {
		return true
	}
	select {
	case <-time.After(b.lim.BatchLinger):
	case <-b.brim:
	case <-ctx.Done():
		return false
	}
	return true
}

func (b *batcher) take() *call {
	c := &call{}
	for c.updates < b.lim.BatchUpdates {
		l := b.pop()
		if l == nil {
			return c
		}
		r, weight, fits := b.takeShare(l, b.lim.BatchUpdates-c.updates, b.lim.BatchBytes-c.bytes, len(c.reports) == 0)
		if !fits {
			b.putBack(l)
			return c
		}
		if len(r.Updates) == 0 {
			continue
		}
		c.targets = append(c.targets, l)
		c.reports = append(c.reports, r)
		c.updates += len(r.Updates)
		c.bytes += weight
	}
	sleep.Wake(b.wake) // the queue may hold more
	return c
}

// takeShare moves the target's share of a call from waiting to flying. fits is false if not even its first update has room;
// alone, a first update always has.
func (b *batcher) takeShare(l *targetSession, maxUpdates int, maxBytes int64, alone bool) (r saltpeter.Report, weight int64, fits bool) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if len(l.waiting) == 0 {
		l.queued = false
		return r, 0, true
	}
	maxUpdates, maxBytes = min(maxUpdates, targetUpdates), min(maxBytes, targetBytes)
	weight = reportOverhead
	n := 0
	ready, readyBytes := len(l.waiting), l.waitBytes
	for ; n < len(l.waiting) && n < maxUpdates; n++ {
		w := weigh(&l.waiting[n])
		if weight+w > maxBytes && (n > 0 || !alone) {
			break
		}
		weight += w
	}
	if n == 0 {
		return r, 0, false
	}
	b.ready(-ready, -readyBytes) // what stays waits for this call's end
	l.waitBytes -= weight - reportOverhead
	l.flying = l.waiting[:n:n]
	if l.waiting = l.waiting[n:]; len(l.waiting) == 0 {
		l.waiting = nil
	}
	return saltpeter.Report{Ref: l.ref, Nonce: l.nonce, Updates: l.flying}, weight, true
}

// report makes the call and hands the answers to the targets.
func (b *batcher) report(ctx context.Context, c *call) error {
	began := time.Now()
	answers, err := b.ask(ctx, c.reports)
	b.stats.reported(began, c, err)
	if err != nil {
		for _, l := range c.targets {
			l.s.failed(l)
		}
		return err
	}
	for i, l := range c.targets {
		l.s.answered(l, &answers[i])
	}
	return nil
}

func (b *batcher) ask(ctx context.Context, reports []saltpeter.Report) ([]saltpeter.ReportResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, b.lim.Report)
	defer cancel()
	answers, err := b.leader.Report(ctx, reports)
	if err != nil {
		return nil, fmt.Errorf("report updates: %w", err)
	}
	if len(answers) != len(reports) {
		return nil, fmt.Errorf("report updates: %w: %d for %d", errAnswers, len(answers), len(reports))
	}
	for i := range answers {
		if answers[i].Ref != reports[i].Ref {
			return nil, fmt.Errorf("report updates: %w: another target", errAnswers)
		}
	}
	return answers, nil
}
