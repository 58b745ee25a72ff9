package statecheck

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// scrubPauseFactor keeps a scrub idle for 90% of the time.
const scrubPauseFactor = 9

// Scrubber reads a node's stored files after each checkpoint. Damage to a file that nobody reads is
// then found while the other copies are still intact. The files' owners report and repair it.
type Scrubber struct {
	wake chan struct{}

	mu        sync.Mutex // guards the fields below
	isPending bool
	lastErr   error
}

// NewScrubber returns an idle Scrubber.
func NewScrubber() *Scrubber { return &Scrubber{wake: make(chan struct{}, 1)} }

// Request asks Run for a scrub. It never waits for one.
func (s *Scrubber) Request() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isPending = true
	sleep.NotifyNonBlocking(s.wake)
}

// Status reports whether a scrub is unfinished. The error is that of a file which the last scrub couldn't read.
func (s *Scrubber) Status() (isPending bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isPending, s.lastErr
}

// Run does the requested scrubs until ctx is done.
func (s *Scrubber) Run(ctx context.Context, state *fsm.Store, verifyRaft func() error) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.wake:
		}
		err := cmp.Or(verifyRaft(), verifySegments(ctx, state.Feed().Store), verifySegments(ctx, state.Output()))

		s.mu.Lock()
		s.isPending = len(s.wake) > 0
		s.lastErr = err
		s.mu.Unlock()
	}
}

// verifySegments returns the first error that the store doesn't deal with itself, such as that of a failing disk.
func verifySegments(ctx context.Context, store *outlog.Store) (firstErr error) {
	for _, number := range store.SegmentNumbers() {
		start := time.Now()
		err := store.Verify(number)
		isAbsent := errors.Is(err, outlog.ErrSegmentsMissing) || errors.Is(err, outlog.ErrSegmentDropped) ||
			errors.Is(err, outlog.ErrStale)
		if !isAbsent && !outlog.IsDamage(err) {
			firstErr = cmp.Or(firstErr, err)
		}
		if !sleep.For(ctx, scrubPauseFactor*time.Since(start)) {
			break
		}
	}
	return firstErr
}
