package config

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// retryKeys lists the valid keys of a job's retry mapping.
var retryKeys = []string{"times", "delay", "lost"}

const (
	maxRetries        = 100
	maxRetryDelay     = 7 * 24 * time.Hour
	defaultRetryDelay = time.Minute
)

// readRetry reads a job's "retry" key. Its value is either a number of retries, or a mapping such as
// {times: 3, delay: 5m}.
func (r jobReader) readRetry() {
	f, ok := r.lookUpKey("retry")
	if !ok {
		return
	}
	const minTimes, minDelay = 0, 0
	if f.val.kind != kindMap {
		const fallbackTimes = 0
		if n := r.readInt("retry", fallbackTimes, minTimes, maxRetries); n > 0 {
			r.job.Retry = model.Retry{Times: n, Delay: defaultRetryDelay}
		}
		return
	}

	const defaultTimes = 1
	sub := r.nestedMapReader(f, retryKeys)
	retry := model.Retry{
		Times:        sub.readInt("times", defaultTimes, minTimes, maxRetries),
		Delay:        sub.readDuration("delay", defaultRetryDelay, minDelay, maxRetryDelay),
		IncludesLost: sub.readBool("lost", false),
	}
	sub.rejectUnknownKeys("retry", retryKeys)
	sub.warnEmptyKeys()

	if retry.Times == 0 {
		return
	}
	r.job.Retry = retry
	if alwaysRecursWithin(&r.job.Schedule, retry.Delay) {
		r.warnIgnored(f, "make the delay shorter",
			"never happens: the job is due again after %s, and a new run replaces a pending retry",
			units.FormatDuration(longestUpcomingInterval(&r.job.Schedule)))
	}
}

// alwaysRecursWithin reports whether the gaps between a schedule's upcoming times are all at most d.
func alwaysRecursWithin(s *model.Schedule, d time.Duration) bool {
	interval := longestUpcomingInterval(s)
	return interval > 0 && interval <= d
}

// longestUpcomingInterval returns the longest gap between two consecutive times of a schedule. It looks at the next 100
// gaps, and returns 0 if the schedule ends before that.
func longestUpcomingInterval(s *model.Schedule) (longest time.Duration) {
	compiled := cronexpr.CompileCached(s)
	previous, ok := compiled.NextUnix(time.Now().Unix())
	if !ok {
		return 0
	}
	for range 100 {
		next, ok := compiled.NextUnix(previous)
		if !ok {
			return 0
		}
		longest = max(longest, time.Duration(next-previous)*time.Second)
		previous = next
	}
	return longest
}
