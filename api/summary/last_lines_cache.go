package summary

import (
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/cache"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

const (
	// maxCacheEntries is the size limit of two caches in outputTailCache: the output summaries, and the first failed
	// machine of each run.
	maxCacheEntries = 50_000
	// maxCachedCauses is the maximum number of failure causes in an outputTailCache. The cache holds one cause per run.
	maxCachedCauses = 2 * maxFailureReads
	// maxCachedSuccesses is the number of successful outputs whose lines are cached.
	maxCachedSuccesses = 100
)

// outputTailCache caches a summary of the end of each machine's output. For each run, it also caches the first failed
// machine and the most frequent cause of failure.
type outputTailCache struct {
	byTarget      *cache.Map[outputTailKey, outputTail]
	firstFailures *cache.Map[runResultsCacheKey, uint32]        // the machine's position in the run
	usual         *cache.Map[outputTailKey, failure.UsualLines] // by the successful machine
	mainCauses    *cache.Map[runResultsCacheKey, mainFailureCause]
}

func newOutputTailCache() outputTailCache {
	return outputTailCache{
		byTarget:      cache.New[outputTailKey, outputTail](maxCacheEntries),
		firstFailures: cache.New[runResultsCacheKey, uint32](maxCacheEntries),
		usual:         cache.New[outputTailKey, failure.UsualLines](maxCachedSuccesses),
		mainCauses:    cache.New[runResultsCacheKey, mainFailureCause](maxCachedCauses),
	}
}

// outputTailKey identifies one machine's output in a run. It changes when the output grows or the machine's state
// changes.
type outputTailKey struct {
	ref    model.TargetRef
	stored uint64
	state  model.TargetState
}

// runResultsCacheKey is the cache key for data that is derived from a run's results. It includes the number of machines
// in each state, so the key changes when a new result arrives.
type runResultsCacheKey struct {
	run     uint64
	claimed int64 // distinguishes runs that have the same number before and after a restore
	counts  model.Counts
}

func runResultsCacheKeyOf(r *model.Run) runResultsCacheKey {
	return runResultsCacheKey{r.Num, r.ClaimedMillis, r.Counts}
}

// firstFailedTarget returns the result of the first machine on which r failed, or false if there is none.
func (c *outputTailCache) firstFailedTarget(v View, r *model.Run) (found model.Target, ok bool) {
	key := runResultsCacheKeyOf(r)

	// Begin at the cached position (Ref.Target). Without one, the position is 0 and all machines are searched.
	position, _ := c.firstFailures.Get(key)
	v.TargetsOf(r.Num, position, func(t model.Target) bool {
		ok = r.CountsAsFailure(t.State)
		if ok {
			found = t
		}
		return !ok // stop at the first failure
	})
	if ok {
		c.firstFailures.Add(key, found.Ref.Target)
	}
	return found, ok
}
