package summary

import (
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api/index"
)

// Limits on the work that job lists do for trends. A trend reads up to a few hundred runs.
const (
	slowdownLifetime = 5 * time.Minute
	maxTrendsPerList = 500 // the remaining jobs are checked by the next requests
)

// jobSlowdownCache remembers which jobs have become slower.
type jobSlowdownCache struct {
	mu    sync.Mutex // guards the fields below
	epoch uint64
	byJob map[string]jobSlowdownCheck
}

type jobSlowdownCheck struct {
	slowerThan string // as in [api.Trend]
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
	current := make(map[string]jobSlowdownCheck, len(cache.byJob))
	var expired []string
	for _, j := range allJobs {
		if !slices.ContainsFunc(j.history.Recent, qualifiesForSlowdownCheck) {
			continue
		}
		name := j.Job.Name
		current[name] = cache.byJob[name]
		if s.Now.Sub(current[name].checkedAt).Abs() >= slowdownLifetime {
			expired = append(expired, name)
		}
	}
	slices.SortFunc(expired, func(a, b string) int { return current[a].checkedAt.Compare(current[b].checkedAt) })
	for _, name := range expired[:min(len(expired), maxTrendsPerList)] {
		current[name] = jobSlowdownCheck{slowerThan: s.jobDurationTrend(name).SlowerThan, checkedAt: s.Now}
	}
	cache.byJob = current
	return current
}

func qualifiesForSlowdownCheck(r index.RecentRun) bool {
	return isRunOK(r.State) && r.Took >= minSlowdown.Milliseconds()
}
