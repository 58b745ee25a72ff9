package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/cache"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// failedMachineCache caches the names of the failed machines for each large run. The machine list ranks machines
// by their failures, so without the cache every request for it would read a week of results from disk.
type failedMachineCache = cache.Map[runResultsCacheKey, []string]

// Limits on a failedMachineCache.
const (
	// maxCachedRuns limits how many runs a failedMachineCache holds. It is enough for a week of four jobs that run
	// every five minutes.
	maxCachedRuns = 8192
	// minCachedRunSize is how many machines a run must have to be worth caching.
	minCachedRunSize = 500
	// maxCachedFailures limits the size of one entry in a failedMachineCache. A run is not cached if it has more
	// unsuccessful machines than this.
	maxCachedFailures = 500
)

const (
	// prefetchInterval is how often new runs are read into the failedMachineCache.
	prefetchInterval = 20 * time.Second
	// prefetchOverlap is how much the time ranges of two consecutive prefetches overlap. The overlap lets the second
	// prefetch pick up runs that were unfinished during the first.
	prefetchOverlap = 15 * time.Minute
)

// prefetchFailedMachinesLoop fills the failedMachineCache until ctx ends. Without it, the first request for the list of
// machines would have to read a week of results.
func (s *Service) prefetchFailedMachinesLoop(ctx context.Context) {
	var prefetched model.Run // the newest run at the previous prefetch
	for sleep.UntilNextPoll(ctx, prefetchInterval) {
		view, err := s.Node.Read(ctx, allowStale)
		if err != nil {
			continue // requests will get the same error, and report it
		}

		newest := findNewestRun(view, model.RunFilter{})
		if newest == nil {
			continue
		}
		if newest.Num == prefetched.Num && prefetched.State.Final() {
			continue // there are no new runs
		}

		weekAgo := s.Now().Add(-week).UnixMilli()
		resumeAt := prefetched.ClaimedMillis - prefetchOverlap.Milliseconds()
		s.prefetchFailedMachines(view, max(weekAgo, resumeAt))
		prefetched = *newest
	}
}

// prefetchFailedMachines caches the names of the machines that failed in large runs. It works backward from the newest
// run to the time sinceMillis, and stops early if its work reaches maxRankingWork.
func (s *Service) prefetchFailedMachines(view View, sinceMillis int64) {
	budget := maxRankingWork // reading one machine's result costs 1
	maxRuns := budget / workPerRun
	q := RunQuery{SinceMillis: sinceMillis, TargetState: index.IsFailure}
	q.Walk(view, fromNewestRun, maxRuns, func(r *model.Run, _ *model.Target) bool {
		if shouldCacheFailedMachines(r) {
			loadFailedMachines(s.failedMachines, view, r) // fills the cache
		}
		budget -= workPerRun + r.Counts.Total()
		return budget > 0
	})
}

// shouldCacheFailedMachines reports whether the names of r's failed machines belong in a failedMachineCache.
func shouldCacheFailedMachines(r *model.Run) bool {
	// The results of an unfinished run still change. For a machine that never started the command, a ranking needs more
	// than the name.
	if !r.State.Final() || r.Counts[model.NotStarted] > 0 {
		return false
	}

	// A small run is cheap to read, and a long list of names would take too much memory.
	unsuccessful := r.Counts.Total() - int(r.Counts[model.OK])
	return r.Counts.Total() >= minCachedRunSize && unsuccessful <= maxCachedFailures
}

// loadFailedMachines returns the machines on which r failed. It takes them from the cache c, or else reads them from
// view and adds them to c.
func loadFailedMachines(c *failedMachineCache, view View, r *model.Run) []string {
	key := runResultsCacheKeyOf(r)
	if names, ok := c.Get(key); ok {
		return names
	}
	var names []string
	isFailure := func(s model.TargetState) bool { return isMachineFailure(r, s) }
	view.FindMachinesByState(r.Num, isFailure, func(machine string) { names = append(names, machine) })
	c.Add(key, names)
	return names
}
