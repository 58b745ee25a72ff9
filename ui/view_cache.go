package ui

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api/summary"
)

// Many browsers may refresh the same page every second, so rendered pages (views) are cached. The cache holds one
// snapshot of the cluster state, together with the views that were rendered from it. When the snapshot expires, its
// views are discarded too. If several requests need the same snapshot or view at once, the first one computes it and
// the others wait for its result.

// renderTimeout limits how long it may take to render a page.
const renderTimeout = 10 * time.Second

const (
	// minSnapshotLifetime is how long page requests normally share one snapshot of the cluster state.
	minSnapshotLifetime = time.Second
	// renderCostFactor extends the lifetime of a cached snapshot when pages are slow to render. The extended lifetime
	// is the slowest rendering time multiplied by this factor.
	renderCostFactor = 4
)

// maxCachedViews limits the number of rendered pages that a node caches.
const maxCachedViews = 500

// stateSnapshotCache holds the newest snapshot of the cluster state, which page requests share.
type stateSnapshotCache struct {
	mu      sync.Mutex
	current *stateSnapshot
}

// stateSnapshot is the cluster state at one moment, with a cache of the pages rendered from it. Requests share it, so
// that a page is rendered once for many users, and different pages can reuse expensive computations.
type stateSnapshot struct {
	createdAt time.Time
	// The future is the read of the state. It provides done, value and err.
	future[*summary.Summarizer]

	mu            sync.Mutex // guards the fields below
	views         map[string]*future[*renderedView]
	slowestRender time.Duration
}

// get returns a snapshot of the cluster state whose Raft index is at least minIndex. It calls readState if the cached
// snapshot is missing or expired.
func (c *stateSnapshotCache) get(
	ctx context.Context, minIndex uint64, readState func(context.Context) (*summary.Summarizer, error),
) (*stateSnapshot, error) {
	for {
		c.mu.Lock()
		snap := c.current
		if snap == nil || snap.isExpired(minIndex) {
			snap = &stateSnapshot{
				createdAt: time.Now(),
				done:      make(chan struct{}),
				views:     map[string]*future[*renderedView]{},
			}
			c.current = snap
			c.mu.Unlock()
			// Free the snapshot even if no later request replaces it. The delay exceeds its longest lifetime.
			time.AfterFunc(2*renderTimeout, func() { c.evict(snap) })
			_, err := snap.compute(context.WithoutCancel(ctx), readState) // other requests may be waiting
			return snap, err
		}
		c.mu.Unlock()

		// Another request may still be reading the state. If the result turns out to be too old, try again.
		state, err := snap.wait(ctx)
		if err != nil || state.View.Index() >= minIndex {
			return snap, err
		}
	}
}

// evict removes snap from the cache, unless a newer snapshot has replaced it. This lets the garbage collector free the
// outdated state that snap refers to.
func (c *stateSnapshotCache) evict(snap *stateSnapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == snap {
		c.current = nil
	}
}

// isExpired reports whether the snapshot must be replaced: reading it failed, it is too old, or its Raft index is below
// minIndex. A snapshot that is still being read is not expired.
func (s *stateSnapshot) isExpired(minIndex uint64) bool {
	select {
	case <-s.done:
	default:
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	// Slow pages extend the lifetime, so that rendering them can't use all of the node's CPU.
	extended := min(renderCostFactor*s.slowestRender, renderTimeout)
	lifetime := max(minSnapshotLifetime, extended)
	return s.err != nil || s.value.View.Index() < minIndex || time.Since(s.createdAt) >= lifetime
}

// getOrRenderView returns the page that is cached under key. If there is none, it calls render and caches the result.
func (s *stateSnapshot) getOrRenderView(
	ctx context.Context, key string, render func(context.Context) (*renderedView, error),
) (*renderedView, error) {
	s.mu.Lock()
	entry := s.views[key]
	for entry != nil && !entry.failed() {
		s.mu.Unlock()
		// If the request that renders the view ends, this one takes over.
		if view, err := entry.wait(ctx); !errors.Is(err, context.Canceled) || ctx.Err() != nil {
			return view, err
		}
		s.mu.Lock()
		entry = s.views[key]
	}

	if len(s.views) >= maxCachedViews {
		clear(s.views)
	}
	// Add an entry before rendering, so that other requests for this view wait for it.
	entry = &future[*renderedView]{done: make(chan struct{})}
	s.views[key] = entry
	s.mu.Unlock()

	start := time.Now()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if entry.value != nil && entry.value.status == http.StatusTooManyRequests {
			delete(s.views, key) // the node was only busy
			return
		}
		s.slowestRender = max(s.slowestRender, time.Since(start))
	}()
	return entry.compute(ctx, render)
}

// future is a value that the first caller computes while later callers wait for it.
type future[T any] struct {
	done  chan struct{}
	value T
	err   error
}

// compute calls build and stores the result.
func (f *future[T]) compute(ctx context.Context, build func(context.Context) (T, error)) (T, error) {
	defer close(f.done)
	ctx, cancel := context.WithTimeout(ctx, renderTimeout)
	defer cancel()
	f.err = errors.New("building the page failed unexpectedly") // waiting callers get this error if build panics
	f.value, f.err = build(ctx)
	return f.value, f.err
}

// wait blocks until the result has been computed, or until ctx is done.
func (f *future[T]) wait(ctx context.Context) (T, error) {
	select {
	case <-f.done:
		return f.value, f.err
	case <-ctx.Done():
		var zero T
		return zero, ctx.Err()
	}
}

// failed reports whether the computation has finished with an error, and must therefore be repeated.
func (f *future[T]) failed() bool {
	select {
	case <-f.done:
		return f.err != nil
	default:
		return false
	}
}
