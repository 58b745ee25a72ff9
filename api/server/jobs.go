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

func (c *call) listJobs() error {
	limit, after := c.place(cursorJobs)
	group, filtered := c.params["group"]
	name := c.params["name"]
	return c.watch(func(v summary.View) (any, error) {
		page := textPage{index: v.Index()}
		var jobs []*saltpeter.JobStatus
		v.Jobs(after, func(j saltpeter.JobStatus) bool {
			if filtered && j.Job.Group != group || !api.HasText(j.Job.Name, name) {
				return true
			}
			if len(jobs) == limit {
				page.next = encodeCursor(cursorJobs, jobs[limit-1].Job.Name)
				return false
			}
			jobs = append(jobs, &j)
			return true
		})
		sc := c.s.summaries.At(v)
		next, err := sc.Next(c.r.Context(), jobs)
		if err != nil {
			return nil, err
		}
		for i, j := range jobs {
			item, err := c.s.jobText(j, sc.Now, next[i])
			if err != nil {
				return nil, err
			}
			page.items = append(page.items, item)
		}
		return page, nil
	})
}

// job reads the job that the path names.
func (c *call) job(v summary.View) (saltpeter.JobStatus, error) {
	return summary.FindJob(v, c.r.PathValue("job"))
}

func (c *call) getJob() error {
	return c.watch(func(v summary.View) (any, error) {
		j, err := c.job(v)
		if err != nil {
			return nil, err
		}
		sc := c.s.summaries.At(v)
		next, err := sc.Next(c.r.Context(), []*saltpeter.JobStatus{&j})
		if err != nil {
			return nil, err
		}
		shape := summary.JobOf(&j, sc.Now, next[0])
		shape.Written, shape.Source = j.Job.Written, c.s.cfg.Node.Source(j.Job.Name, j.Digest)
		return shape, nil
	})
}

func (c *call) listSkips() error {
	limit, after := c.numberedPlace(cursorSkips, 63)
	name := c.r.PathValue("job")
	return c.watch(func(v summary.View) (any, error) {
		skips := v.Skips(name)
		if _, err := summary.FindJob(v, name); err != nil && len(skips) == 0 {
			return nil, err
		}
		page := listing[api.Skip]{Items: []api.Skip{}, Index: v.Index()}
		var last int64
		for _, s := range skips {
			if s.First <= int64(after) {
				continue
			}
			if len(page.Items) == limit {
				page.NextCursor = numberCursor(cursorSkips, uint64(last))
				break
			}
			last = s.First
			page.Items = append(page.Items, summary.SkipOf(&s))
		}
		return page, nil
	})
}

// nextTicks lists when a job is due next.
func (c *call) nextTicks() error {
	n := c.number("n", 10, 1, maxNext)
	after := c.instant("after", c.s.cfg.Now())
	return c.once(func(v summary.View) (any, error) {
		j, err := c.job(v)
		if err != nil {
			return nil, err
		}
		return cronexpr.Of(&j.Job.Schedule).Explain(after, int(n)), nil
	})
}

func (c *call) pauseJob(body api.PauseBody) error {
	forever := body.For == 0 && body.Until == 0 // a pause may simply last until it is lifted
	return c.tell(c.begin(saltpeter.Window{Scope: saltpeter.ScopeJob, Name: c.r.PathValue("job"), Pause: true}, api.MaintenanceBody{PauseBody: body, Forever: forever}))
}

func (c *call) resumeJob() error {
	v, err := c.view()
	if err != nil {
		return err
	}
	if _, err := c.job(v); err != nil {
		return err
	}
	return c.tell(c.lift(saltpeter.ScopeJob, c.r.PathValue("job"), true))
}

// jobKey is what the JSON of a job is made of, beside the time. The replicated state never changes what it gave out, so the same
// pointer is the same content. Those to runs are weak: a run that the replicated state has forgotten holds up to 10,000 machines.
type jobKey struct {
	job              *saltpeter.Job
	digest           saltpeter.Digest
	revision         uint64
	active           int
	skipped          uint64
	lastRun, lastEnd weak.Pointer[saltpeter.Run]
	failsOn          string
	paused           *saltpeter.Window
	pausing          bool // the window is active
	next             api.Time
}

func (s *Server) jobText(j *saltpeter.JobStatus, now time.Time, next api.Time) (*text, error) {
	key := jobKey{
		job: j.Job, digest: j.Digest, revision: j.Revision, active: j.Active, skipped: j.Skipped,
		lastRun: weak.Make(j.LastRun), lastEnd: weak.Make(j.LastEnd), failsOn: strings.Join(j.FailsOn, "\x00"),
		paused: j.Paused, pausing: j.Paused != nil && j.Paused.ActiveAt(now.UnixMilli()), next: next,
	}
	return s.jobTexts.get(j.Job.Name, key, now.Unix(), func() (any, int64) {
		until, due := cronexpr.Of(&j.Job.Schedule).NextUnix(now.Unix())
		if !due {
			until = math.MaxInt64
		}
		return summary.JobOf(j, now, next), until
	})
}
