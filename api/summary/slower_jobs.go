package summary

import (
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api/index"
)

// Job lists mark the jobs that have become slower. Checking one job reads up to a few hundred runs, which is too much
// to do for every job in every request. So the results are cached, and each request refreshes only some of them.

const (
	// slowdownLifetime is how long the result of checking a job for a slowdown stays valid.
	slowdownLifetime = 5 * time.Minute
	// maxSlowdownChecks limits how many jobs one request checks for a slowdown. Later requests check the rest.
	maxSlowdownChecks = 500
)

// jobSlowdownCache remembers which jobs have become slower.
type jobSlowdownCache struct {
	mu    sync.Mutex // guards the fields below
	epoch uint64     // the [View.Epoch] that byJob belongs to; it changes when the cluster is restored
	byJob map[string]jobSlowdownCheck
}

// jobSlowdownCheck is the result of checking whether a job has become slower.
type jobSlowdownCheck struct {
	slowerThan string // "week" or "month" if the job is slower than it was that long ago, otherwise ""
	checkedAt  time.Time
}

// findSlowerJobs checks which jobs have become slower. The result is keyed by name, and must not be modified.
func (s *Summarizer) findSlowerJobs(allJobs []*jobWithHistory) map[string]jobSlowdownCheck {
	cache := &s.service.slowdowns
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.epoch != s.View.Epoch() {
		cache.byJob = nil
		cache.epoch = s.View.Epoch()
	}

	// Build a new map, because earlier callers may still be reading the old one.
	current := make(map[string]jobSlowdownCheck, len(cache.byJob))
	var expired []string
	for _, j := range allJobs {
		if !slices.ContainsFunc(j.history.Recent, qualifiesForSlowdownCheck) {
			continue
		}
		name := j.Job.Name
		current[name] = cache.byJob[name]
		// A job that was never checked has the zero time, so it counts as expired. Abs allows for a clock set back.
		if s.Now.Sub(current[name].checkedAt).Abs() >= slowdownLifetime {
			expired = append(expired, name)
		}
	}

	// Refresh the oldest results first.
	slices.SortFunc(expired, func(a, b string) int { return current[a].checkedAt.Compare(current[b].checkedAt) })
	for _, name := range firstN(expired, maxSlowdownChecks) {
		current[name] = jobSlowdownCheck{slowerThan: s.jobDurationTrend(name).SlowerThan, checkedAt: s.Now}
	}
	cache.byJob = current
	return current
}

// qualifiesForSlowdownCheck reports whether the run succeeded and took at least minSlowdown. A shorter run can't
// indicate that its job has become slower.
func qualifiesForSlowdownCheck(r index.RecentRun) bool {
	return isRunOK(r.State) && r.DurationMillis >= minSlowdown.Milliseconds()
}
