package server

import (
	"math"
	"strings"
	"time"
	"weak"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

func (c *apiCall) listJobs() error {
	limit, after := c.parsePagination(cursorJobs)
	group, hasGroup := c.params["group"]
	name, text := c.params["name"], c.params["q"]
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		page := preencodedListPage{index: view.Index()}
		var jobs []*saltpeter.JobStatus
		view.Jobs(after, func(job saltpeter.JobStatus) bool {
			matches := api.HasText(job.Job.Name, name) && api.JobHasText(job.Job.Name, job.Job.Description, text)
			if !matches || (hasGroup && job.Job.Group != group) {
				return true
			}
			if len(jobs) == limit {
				page.nextCursor = encodeCursor(cursorJobs, jobs[limit-1].Job.Name)
				return false
			}
			jobs = append(jobs, &job)
			return true
		})
		summarizer := c.srv.summaries.SummarizerFor(view)
		next, err := summarizer.NextStartTimes(c.r.Context(), jobs)
		if err != nil {
			return nil, err
		}
		for i, job := range jobs {
			nextPlanned := summarizer.NextPlannedStart(job.Job.Name)
			item, err := c.srv.encodeJob(view, job, summarizer.Now, next[i], nextPlanned)
			if err != nil {
				return nil, err
			}
			page.items = append(page.items, item)
		}
		page.notes = c.notesOnUnknownNames(view, &summary.RunQuery{Group: group}, len(jobs) == 0)
		return page, nil
	})
}

// jobFromPath returns the job that the request path names.
func (c *apiCall) jobFromPath(view summary.View) (saltpeter.JobStatus, error) {
	return summary.FindJob(view, c.r.PathValue("job"))
}

func (c *apiCall) getJob() error {
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		job, err := c.jobFromPath(view)
		if err != nil {
			return nil, err
		}
		summarizer := c.srv.summaries.SummarizerFor(view)
		next, err := summarizer.NextStartTimes(c.r.Context(), []*saltpeter.JobStatus{&job})
		if err != nil {
			return nil, err
		}
		out := summary.JobOf(&job, summarizer.Now, next[0])
		out.FailsElsewhere = summary.MachinesWithOlderFailures(view, &job)
		summarizer.AddPendingStarts(&out)
		out.Written = job.Job.Written
		out.Source = c.srv.cfg.Node.Source(job.Job.Name, job.Digest)
		return out, nil
	})
}

func (c *apiCall) listJobSkippedStarts() error {
	limit, after := c.parseNumericPagination(cursorSkips, 63)
	name := c.r.PathValue("job")
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		skips := view.Skips(name)
		if len(skips) == 0 && !summary.IsRemovedJob(view, name) {
			if _, err := summary.FindJob(view, name); err != nil {
				return nil, err
			}
		}
		page := etagListPage[api.Skip]{Items: []api.Skip{}, Index: view.Index()}
		var last int64
		for _, skip := range skips {
			if skip.First <= int64(after) {
				continue
			}
			// The cursor can't separate skips of the same second, which planned starts can cause.
			if len(page.Items) >= limit && skip.First != last {
				page.NextCursor = encodeNumericCursor(cursorSkips, uint64(last))
				break
			}
			last = skip.First
			page.Items = append(page.Items, summary.SkipOf(&skip))
		}
		return page, nil
	})
}

// listNextScheduledTimes lists a job's next scheduled times.
func (c *apiCall) listNextScheduledTimes() error {
	count := c.intParam("n", 10, 1, maxNextTicks)
	after := c.timeParam("after", c.srv.cfg.Now())
	return c.respondFromView(func(view summary.View) (any, error) {
		job, err := c.jobFromPath(view)
		if err != nil {
			return nil, err
		}
		return cronexpr.CompileCached(&job.Job.Schedule).Explain(after, int(count)), nil
	})
}

func (c *apiCall) pauseJob(body api.PauseBody) error {
	forever := body.For == 0 && body.Until == 0 // without an end, the pause lasts until the job is resumed
	window := saltpeter.Window{Scope: saltpeter.ScopeJob, Name: c.r.PathValue("job"), Pause: true}
	return c.respondOrError(c.startMaintenanceOrPause(window, api.MaintenanceBody{PauseBody: body, Forever: forever}))
}

func (c *apiCall) resumeJob() error {
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	if _, err := c.jobFromPath(view); err != nil {
		return err
	}
	return c.respondOrError(c.endMaintenanceOrPause(saltpeter.ScopeJob, c.r.PathValue("job"), true))
}

// jobCacheKey holds everything that a job's JSON depends on, except the current time.
//
// Comparing pointers is enough, because values from the replicated state are immutable. The run pointers are weak, so
// that the cache does not keep deleted runs in memory: a run can have 10,000 machines.
type jobCacheKey struct {
	job              *saltpeter.Job
	digest           saltpeter.Digest
	revision         uint64
	active           int
	skipped          uint64
	lastRun, lastEnd weak.Pointer[saltpeter.Run]
	failsOn          string
	afterMissing     string
	paused           *saltpeter.Window
	pauseActive      bool // the paused window is in effect now
	next             api.Time
	nextPlanned      api.Time
}

// encodeJob returns the JSON of a job, from the cache if possible. A cached entry expires when the job is next due.
func (s *Server) encodeJob(
	view summary.View, job *saltpeter.JobStatus, now time.Time, next, nextPlanned api.Time,
) (*preencodedListItem, error) {
	key := jobCacheKey{
		job: job.Job, digest: job.Digest, revision: job.Revision, active: job.Active, skipped: job.Skipped,
		lastRun: weak.Make(job.LastRun), lastEnd: weak.Make(job.LastEnd), failsOn: strings.Join(job.FailsOn, "\x00"),
		paused: job.Paused, pauseActive: job.Paused != nil && job.Paused.ActiveAt(now.UnixMilli()), next: next,
		afterMissing: strings.Join(job.AfterMissing, "\x00"), nextPlanned: nextPlanned,
	}
	return s.jobCache.get(job.Job.Name, key, now.Unix(), func() (any, int64) {
		until, due := cronexpr.CompileCached(&job.Job.Schedule).NextUnix(now.Unix())
		if !due {
			until = math.MaxInt64
		}
		out := summary.JobOf(job, now, next)
		out.NextPlanned = nextPlanned
		out.FailsElsewhere = summary.MachinesWithOlderFailures(view, job)
		return out, until
	})
}
