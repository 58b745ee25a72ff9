package summary

import (
	"context"
	"runtime"
	"time"

	"github.com/syscollective/saltpeter"
)

// Limits on searches.
const (
	// maxConcurrentSearches is the number of output searches that a node runs at the same time.
	maxConcurrentSearches = 4
	// searchAdmitTimeout is how long a new search waits if the node is busy with other searches. Then it fails.
	searchAdmitTimeout = 2 * time.Second
)

// searchLimiter keeps output searches from slowing down the node. It admits at most maxConcurrentSearches at a time. An
// admitted search must also hold a worker slot while it works. There is one slot for every two CPU cores, so searches
// may have to take turns.
type searchLimiter struct{ admitted, workers chan struct{} }

func newSearchLimiter() searchLimiter {
	workerCount := max(runtime.GOMAXPROCS(0)/2, 1)
	return searchLimiter{
		admitted: make(chan struct{}, maxConcurrentSearches),
		workers:  make(chan struct{}, workerCount),
	}
}

// acquire blocks until the search is admitted and holds a worker slot. If it returns nil, the caller must call release.
func (l searchLimiter) acquire(ctx context.Context) error {
	select {
	case l.admitted <- struct{}{}:
		l.workers <- struct{}{}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(searchAdmitTimeout):
		err := saltpeter.Errorf(saltpeter.CodeTooMany,
			"this node is busy with %d other searches", maxConcurrentSearches)
		return err.WithHint("try again, or ask another node")
	}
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
