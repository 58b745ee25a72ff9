package server

import (
	"fmt"
	"math"
	"time"
	"weak"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// encodeJob returns a job as JSON, from the cache if possible. A cache entry expires when the job is next due.
func (b *roleBackend) encodeJob(
	summarizer *summary.Summarizer, job *model.JobStatus, nextStart api.Time,
) (*preencodedListItem, error) {
	context := summarizer.ContextOf(job, nextStart)
	now := summarizer.Now
	key := newJobCacheKey(job, &context, now)

	// On a miss, the callback returns the value to encode and its expiry time in Unix seconds.
	return b.jobCache.get(job.Job.Name, key, now.Unix(), func() (any, int64) {
		expiresUnix, hasNext := cronexpr.CompileCached(&job.Job.Schedule).NextUnix(now.Unix())
		if !hasNext {
			expiresUnix = math.MaxInt64
		}
		return summarizer.ListedJob(job, &context), expiresUnix
	})
}

// jobCacheKey holds everything that a job's JSON depends on, except the current time. The cached JSON is reused while
// the key stays equal. Comparing pointers is enough, because values from the replicated state are immutable.
type jobCacheKey struct {
	job                  *model.Job
	digest               model.Digest
	revision             uint64
	active               int
	skipped, skippedRuns uint64
	// lastRun and lastEnd are weak pointers, so that the cache does not keep deleted runs in memory. A run can have
	// 10,000 machines.
	lastRun, lastEnd weak.Pointer[model.Run]
	lastChange       *model.JobChange
	known            *model.KnownFailure
	paused           *model.Window
	isPaused         bool
	awaitsRetry      bool
	next             api.Time
	nextPlanned      api.Time
	maintenance      api.Window
	heldBackBy       string
	// lists holds the job's lists, formatted to be comparable. For most jobs, it is empty.
	lists string
}

func newJobCacheKey(job *model.JobStatus, context *summary.JobContext, now time.Time) jobCacheKey {
	key := jobCacheKey{
		job:         job.Job,
		digest:      job.Digest,
		revision:    job.Revision,
		active:      job.ActiveRuns,
		skipped:     job.Skipped,
		skippedRuns: job.SkippedRuns,
		lastRun:     weak.Make(job.LastRun),
		lastEnd:     weak.Make(job.StatusRun),
		lastChange:  job.LastChange,
		known:       job.Known,
		paused:      job.Paused,
		isPaused:    job.PausedAt(now.UnixMilli()),
		awaitsRetry: job.AwaitsRetry,
		next:        context.Next,
		nextPlanned: context.NextPlanned,
		heldBackBy:  context.HeldBackBy,
	}
	if context.Maintenance != nil {
		key.maintenance = *context.Maintenance
	}
	if len(job.FailsOn)+len(job.PendingPredecessors)+len(context.HoldsBack)+len(context.Problems) > 0 {
		key.lists = fmt.Sprintf("%q %q %q %#v", job.FailsOn, job.PendingPredecessors, context.HoldsBack,
			context.Problems)
	}
	return key
}
